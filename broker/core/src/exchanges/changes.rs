//! Sends a change to the quorum, and waits until no broker routes without it.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    audit::{self, Outcome, outcome_of},
    error::RequestError,
    metadata::{dead_letter_routes::Removed, gate},
    names::is_generated_queue_name,
    quorum::Batchable,
    routing::with_retry_deadline,
};
use tidemill_routing::can_remove_routes;
use tidemill_types::{
    Claim, ErrorCode, Revision, Settings, Subcode,
    exchange::{Destination, InvalidRouting},
    gate::{Cause, Guard, Permit},
    meta::{
        Command, ControlAction, ControlCommand, ControlReply, Rejection, Reply, RoutingChange, RoutingDone,
    },
    policy::Policy,
};

use super::Exchanges;

/// The largest change, which keeps a command far below the limit of the quorum.
const MAX_CHANGE_BYTES: usize = 1 << 20;

/// The control action `ChangeRouting`, without an operator epoch.
pub(super) struct RoutingChanges;

impl Batchable for RoutingChanges {
    type Item = RoutingChange;
    type Output = (RoutingDone, Revision);
    const TASK: &'static str = "routing changes";

    fn command(items: Vec<RoutingChange>) -> Command {
        Command::Control(ControlCommand { epoch: None, action: ControlAction::ChangeRouting(items) })
    }

    fn results(reply: Reply) -> Option<Vec<Result<Self::Output, Rejection>>> {
        let Reply::Control(ControlReply::Routing { revision, results }) = reply else { return None };
        Some(results.into_iter().map(|result| result.map(|done| (done, revision))).collect())
    }

    fn size(item: &RoutingChange) -> usize {
        let claim_size = |claim: &Claim| claim.uid.len() + claim.owner.len();
        // Two names: that of an exchange or a destination, and that of a topic.
        600 + match item {
            RoutingChange::DeclareExchange { config, .. } => config.size(),
            RoutingChange::ApplyExchange { config, claim, .. } => {
                config.size() + claim.as_ref().map_or(0, claim_size)
            }
            RoutingChange::DeleteExchange { uid, .. } => uid.as_ref().map_or(0, String::len),
            RoutingChange::ReleaseExchange { uid, .. } | RoutingChange::ReleaseBindings { uid, .. } => {
                uid.len()
            }
            RoutingChange::Bind { binding, replaces }
            | RoutingChange::BindQueue { binding, replaces, .. } => {
                binding.size() + replaces.as_ref().map_or(0, |old| old.size())
            }
            RoutingChange::Unbind(binding) => binding.size(),
            // The limits of its other fields keep them below this.
            RoutingChange::VirtualHost(change) => {
                (16 << 10) + change.action.policies().iter().map(policy_size).sum::<usize>()
            }
            RoutingChange::ApplyBindings { claim, bindings, .. }
            | RoutingChange::ApplyQueueBindings { claim, bindings, .. } => {
                claim_size(claim) + bindings.iter().map(|binding| binding.size()).sum::<usize>()
            }
        }
    }
}

fn policy_size(policy: &Policy) -> usize {
    let pairs: usize = policy.definition.iter().map(|(key, value)| 4 + key.len() + value.len()).sum();
    16 + policy.name.len() + policy.pattern.len() + pairs
}

pub(super) fn invalid(error: &InvalidRouting) -> RequestError {
    RequestError::new(ErrorCode::InvalidArgument, error.to_string()).with_field(error.field, &error.allowed)
}

/// Refuses a client's arguments or settings if they have a key that only brokers set.
pub(super) fn check_unreserved(field: &str, settings: &Settings) -> Result<(), RequestError> {
    if !tidemill_routing::has_reserved_key(settings) {
        return Ok(());
    }
    let allowed = "keys that do not begin with the character U+10FFFF";
    Err(RequestError::invalid_because(field, "a key is reserved", allowed))
}

fn rejected(action: &str, rejection: &Rejection) -> RequestError {
    let with_code = |code: ErrorCode, why: &str| RequestError::new(code, format!("{action}: {why}"));
    match rejection {
        Rejection::NotFound { what } if what.starts_with("queue ") => {
            with_code(ErrorCode::UnknownQueue, &rejection.to_string())
        }
        Rejection::NotFound { what } if what.starts_with("exchange ") => {
            RequestError::rejected(action, rejection).with_subcode(Subcode::UNKNOWN_EXCHANGE)
        }
        Rejection::NotAvailable { why } => {
            with_code(ErrorCode::WrongState, why).with_subcode(Subcode::EXCHANGE_IN_USE)
        }
        Rejection::Claimed { .. } => {
            RequestError::rejected(action, rejection).with_subcode(Subcode::EXCHANGE_CLAIMED)
        }
        _ => RequestError::rejected(action, rejection),
    }
}

impl Exchanges {
    /// Applies an authorized change, and returns once every broker that can route has it. `action` names it in errors.
    pub(crate) fn change<'a>(
        &'a self,
        ctx: &'a RequestContext,
        action: &'a str,
        change: RoutingChange,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<RoutingDone, RequestError>> {
        Box::pin(async move {
            let ctx = &with_retry_deadline(ctx);
            // A broker that does not know an exchange refreshes its mirror, and these changes affect no message.
            let is_local = matches!(
                change,
                RoutingChange::DeclareExchange { .. }
                    | RoutingChange::ReleaseExchange { .. }
                    | RoutingChange::ReleaseBindings { .. }
            );
            let permit = if can_remove_routes(&change) && !self.binds_temporary_queue(&change) {
                self.metadata.refresh_metadata(ctx).await?;
                self.metadata.permit_removal(ctx, action, Removed::Routes(&change))?
            } else {
                gate::permit(action, &Guard::default(), Cause::Change)?
            };
            let (done, revision) = self.propose(ctx, action, change, dry_run, permit).await?;
            if dry_run {
                return Ok(done);
            }
            let in_effect = async {
                self.metadata.mirror().at_least(revision).await;
                // Also after `Unchanged`: the request that made the change may still be waiting, or may have given up.
                if is_local { Ok(()) } else { self.wait_for_brokers(ctx, revision).await }
            };
            match ctx.deadline.bound(in_effect).await {
                Ok(Ok(())) => Ok(done),
                _ => Err(RequestError::outcome_unknown(format!(
                    "{action}: the change is stored, but not every broker has applied it yet; repeat the request"
                ))),
            }
        })
    }

    async fn propose(
        &self,
        ctx: &RequestContext,
        action: &str,
        change: RoutingChange,
        dry_run: bool,
        _: Permit,
    ) -> Result<(RoutingDone, Revision), RequestError> {
        let size = RoutingChanges::size(&change);
        if size > MAX_CHANGE_BYTES {
            let why =
                format!("{action}: the change has {size} bytes, and at most {MAX_CHANGE_BYTES} are allowed");
            return Err(RequestError::new(ErrorCode::InvalidArgument, why));
        }
        let changes = if dry_run {
            Vec::new()
        } else {
            audit::routing::describe(self.metadata.mirror().table().routing(), &change)
        };
        let audit = if self.binds_temporary_queue(&change) {
            ctx.audit_temporary(self.node.temporary_lines(), changes)
        } else {
            ctx.audit_each(changes.into_iter().map(Some)).await
        };
        let decided = audit
            .finish_each(self.send(ctx, action, change, dry_run).await, |decision, _, _| {
                outcome_of(decision, |(done, _)| Outcome::changed_if(*done != RoutingDone::Unchanged))
            })
            .await;
        decided?.map_err(|rejection| rejected(action, &rejection))
    }

    /// Whether `change` adds or removes a binding to a temporary queue, and does nothing else.
    fn binds_temporary_queue(&self, change: &RoutingChange) -> bool {
        let (RoutingChange::Bind { binding, replaces: None }
        | RoutingChange::BindQueue { binding, replaces: None, .. }
        | RoutingChange::Unbind(binding)) = change
        else {
            return false;
        };
        let Destination::Queue(queue) = &binding.destination else { return false };
        is_generated_queue_name(queue.as_str())
            || self.metadata.mirror().table().temporary_queue(queue).is_some()
    }

    async fn send(
        &self,
        ctx: &RequestContext,
        action: &str,
        change: RoutingChange,
        dry_run: bool,
    ) -> Result<Result<(RoutingDone, Revision), Rejection>, RequestError> {
        Ok(if dry_run || ctx.operator_epoch.is_some() {
            let command = ControlAction::ChangeRouting(vec![change]);
            let reply = self.metadata.control_or_dry_run(ctx, action, command, dry_run).await?;
            let ControlReply::Routing { revision, mut results } = reply else {
                return Err(RequestError::unexpected_response(action));
            };
            results
                .pop()
                .ok_or_else(|| RequestError::unexpected_response(action))?
                .map(|done| (done, revision))
        } else {
            self.changes.propose(ctx, action, change).await?
        })
    }

    /// One round of requests serves all changes that the mirror has when it begins.
    pub(super) async fn wait_for_brokers(
        &self,
        ctx: &RequestContext,
        revision: Revision,
    ) -> Result<(), RequestError> {
        let mut settled = self.settled.lock().await;
        if *settled < revision {
            let latest = self.metadata.mirror().table().routing_revision().max(revision);
            self.queue_calls.wait_for_brokers(ctx.deadline).await?;
            *settled = latest;
        }
        Ok(())
    }
}
