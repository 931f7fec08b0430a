//! Adds, removes and applies bindings.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Declaration, Permission, RequestContext, Resource, Steps, authorize},
    error::RequestError,
    limits,
    routing::with_retry_deadline,
};
use tidemill_broker_queues::{NewOwner, OwnedRoute};
use tidemill_routing::{is_subscription, with_owner};
use tidemill_types::{
    Claim, ErrorCode,
    exchange::{Binding, BindingRecord, Destination, ExchangeKind},
    meta::{RoutingChange, RoutingDone},
};

use super::{
    Exchanges,
    changes::{check_unreserved, invalid},
};

fn admit_source(ctx: &RequestContext, binding: &Binding) -> Result<(), RequestError> {
    authorize(ctx, Permission::Read, Resource::Exchange(binding.source.as_str()))?;
    ctx.authorize_generated_destination(binding.source.as_str(), binding.destination.name())?;
    check_unreserved("arguments", &binding.arguments)?;
    binding.check().map_err(|e| invalid(&e))
}

impl Exchanges {
    /// Checks `write` or `manage` on a destination. With `adds`, it must be able to get a new binding, and a
    /// queue's first topic is returned.
    async fn admit_destination(
        &self,
        ctx: &RequestContext,
        destination: &Destination,
        adds: bool,
    ) -> Result<Option<String>, RequestError> {
        match destination {
            Destination::Queue(name) => self.sends.admit_binding(ctx, name, adds).await,
            Destination::Topic(name) => {
                ctx.authorize_destination(Resource::Topic(name.as_str())).map(|()| None)
            }
            Destination::Exchange(name) => {
                ctx.authorize_destination(Resource::Exchange(name.as_str())).map(|()| None)
            }
        }
    }

    /// The binding with the owner that it gets from a request. A working one keeps its owner, unless `claim` adopts it. Call it
    /// once the destination is admitted, so that the mirror has it.
    fn with_next_owner(
        &self,
        ctx: &RequestContext,
        caller: &NewOwner,
        binding: &Binding,
        claim: Option<&Claim>,
    ) -> Arc<Binding> {
        let stored = {
            let table = self.metadata.mirror().table();
            table.routing().exchange(binding.source.as_str()).and_then(|source| source.stored_form(binding))
        };
        let is_kept = |stored: &BindingRecord| {
            claim.is_none_or(|claim| stored.claim.as_ref().is_some_and(|held| held.uid == claim.uid))
                && !self.catalog.is_vacant(OwnedRoute::Binding(&stored.binding))
        };
        if let Some(stored) = stored.filter(is_kept) {
            return stored.binding;
        }
        let owner = caller.on(self.catalog.route_terms(ctx, OwnedRoute::Binding(binding)));
        Arc::new(with_owner(binding, owner.as_deref()))
    }

    /// Authorizes and applies a change that can add bindings. `build` gets the result of [`Self::admit_destination`].
    fn add_bindings<'a>(
        &'a self,
        ctx: &'a RequestContext,
        (action, destination): (&'a str, &'a Destination),
        (adds, dry_run): (bool, bool),
        build: &'a (dyn Fn(Option<String>) -> RoutingChange + Sync),
    ) -> BoxFuture<'a, Result<RoutingDone, RequestError>> {
        Box::pin(async move {
            let topic = self.admit_destination(ctx, destination, adds).await?;
            let result = self.change(ctx, action, build(topic.clone()), dry_run).await;
            if topic.is_none() || !result.as_ref().is_err_and(|error| error.code() == ErrorCode::Conflict) {
                return result;
            }
            // The queue may have another first topic than this broker knew.
            self.metadata.refresh_metadata(ctx).await?;
            let current = self.admit_destination(ctx, destination, adds).await?;
            if current == topic { result } else { self.change(ctx, action, build(current), dry_run).await }
        })
    }

    /// Adds a binding unless it exists, and removes `replaces` in the same step. Every message that is published after the
    /// call returns, through any broker, is routed with the change. The caller becomes the owner of a new binding, and of an
    /// unclaimed one that is stopped or has none. It needs the grants of a [`Declaration`].
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `UNKNOWN_TOPIC`, the subcodes `UNKNOWN_EXCHANGE`, `QUEUE_LOCKED` and `EXCHANGE_CLAIMED`, an invalid field,
    /// or `CONFLICT` if neither binding exists. After `OUTCOME_UNKNOWN`, repeat the request.
    pub fn bind<'a>(
        &'a self,
        ctx: &'a RequestContext,
        binding: Binding,
        replaces: Option<Binding>,
    ) -> BoxFuture<'a, Result<RoutingDone, RequestError>> {
        Box::pin(async move {
            if replaces.as_ref().is_some_and(|old| *old != binding) {
                return self.store_binding(ctx, binding, replaces).await;
            }
            let may_change = self.catalog.may_set_up(ctx, OwnedRoute::Binding(&binding));
            let steps = Steps {
                change: self.store_binding(ctx, binding.clone(), replaces),
                confirm: Box::pin(self.confirm_binding(ctx, &binding)),
            };
            Declaration::run_binding(ctx, &binding, may_change, steps).await
        })
    }

    /// Waits until every broker routes with a binding that exists. Returns `None` for a stopped one, which needs a new owner.
    async fn confirm_binding(
        &self,
        ctx: &RequestContext,
        binding: &Binding,
    ) -> Result<Option<RoutingDone>, RequestError> {
        check_unreserved("arguments", &binding.arguments)?;
        let ctx = &with_retry_deadline(ctx);
        self.metadata.refresh_metadata(ctx).await?;
        let revision = {
            let table = self.metadata.mirror().table();
            let source = table.routing().exchange(binding.source.as_str());
            let Some(stored) = source.and_then(|source| source.stored_form(binding)) else { return Ok(None) };
            if self.catalog.check_route(&table, OwnedRoute::Binding(&stored.binding)).is_err() {
                return Ok(None);
            }
            table.routing_revision()
        };
        ctx.deadline.bound(self.wait_for_brokers(ctx, revision)).await??;
        Ok(Some(RoutingDone::Unchanged))
    }

    fn store_binding<'a>(
        &'a self,
        ctx: &'a RequestContext,
        binding: Binding,
        replaces: Option<Binding>,
    ) -> BoxFuture<'a, Result<RoutingDone, RequestError>> {
        Box::pin(async move {
            admit_source(ctx, &binding)?;
            if let Some(old) = &replaces {
                admit_source(ctx, old)?;
                self.admit_destination(ctx, &old.destination, false).await?;
            }
            let is_replaced = |old: &BindingRecord| replaces == Some(with_owner(&old.binding, None));
            self.check_patterns(ctx, vec![&binding], &is_replaced).await?;
            if let Err(full) = self.metadata.check_memory_for("bindings") {
                // Applications repeat their bindings whenever they connect.
                let table = self.metadata.mirror().table();
                let source = table.routing().exchange(binding.source.as_str());
                let exists = source.is_some_and(|source| source.has_binding(&binding));
                if replaces.is_none() && !exists {
                    return Err(full);
                }
            }
            let action = format!("bind {} to exchange {}", binding.destination, binding.source);
            let caller = self.catalog.new_owner(ctx);
            let replaces = replaces.map(Arc::new);
            let build = |topic: Option<String>| {
                let binding = self.with_next_owner(ctx, &caller, &binding, None);
                let replaces = replaces.clone();
                match topic {
                    Some(topic) => RoutingChange::BindQueue { binding, replaces, topic },
                    None => RoutingChange::Bind { binding, replaces },
                }
            };
            let result =
                self.add_bindings(ctx, (action.as_str(), &binding.destination), (true, false), &build).await;
            // A subscription that has outlived its queue can still be changed.
            let changes_subscription = is_subscription(&binding)
                && replaces.as_ref().is_some_and(|old| old.destination == binding.destination);
            if changes_subscription
                && result.as_ref().is_err_and(|error| error.code() == ErrorCode::UnknownQueue)
            {
                return self.change(ctx, &action, build(None), false).await;
            }
            result
        })
    }

    /// Checks the fields of a binding from an exchange of this kind, and the caller's grants. Its ends need not exist.
    ///
    /// # Errors
    /// An invalid field, or `PERMISSION_DENIED`.
    pub fn check_binding<'a>(
        &'a self,
        ctx: &'a RequestContext,
        binding: &'a Binding,
        kind: ExchangeKind,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            admit_source(ctx, binding)?;
            binding.check_for(kind).map_err(|e| invalid(&e))?;
            self.admit_destination(ctx, &binding.destination, false).await.map(drop)
        })
    }

    /// Removes a binding, and an auto-delete exchange with its last one. Returns `Unchanged` if it does not exist.
    ///
    /// # Errors
    /// The subcodes `EXCHANGE_CLAIMED` and `QUEUE_LOCKED`. After `OUTCOME_UNKNOWN`, repeat the request.
    pub fn unbind<'a>(
        &'a self,
        ctx: &'a RequestContext,
        binding: Binding,
    ) -> BoxFuture<'a, Result<RoutingDone, RequestError>> {
        Box::pin(async move {
            admit_source(ctx, &binding)?;
            self.admit_destination(ctx, &binding.destination, false).await?;
            let action = format!("unbind {} from exchange {}", binding.destination, binding.source);
            self.change(ctx, &action, RoutingChange::Unbind(Arc::new(binding)), false).await
        })
    }

    /// Makes these the bindings to `destination` that `claim` holds, in one step. It claims those that exist, and removes only
    /// bindings that it has claimed before. The caller becomes their owner, except for working ones that the claim held already.
    /// With `dry_run` it only returns what that would do.
    ///
    /// # Errors
    /// As [`Self::bind`], more than 1 000 bindings, or `STALE_OPERATOR_EPOCH`.
    pub fn apply_bindings<'a>(
        &'a self,
        ctx: &'a RequestContext,
        (destination, claim): (Destination, Claim),
        bindings: Vec<Binding>,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<RoutingDone, RequestError>> {
        Box::pin(async move {
            RequestError::check_count("bindings", bindings.len(), 0, limits::MAX_CONTROL_ITEMS)?;
            let bindings: BTreeSet<Binding> = bindings.into_iter().collect();
            bindings.iter().try_for_each(|binding| admit_source(ctx, binding))?;
            let is_replaced =
                |old: &BindingRecord| old.claim.as_ref().is_some_and(|held| held.uid == claim.uid);
            self.check_patterns(ctx, bindings.iter().collect(), &is_replaced).await?;
            let adds = !bindings.is_empty() && !dry_run;
            let action = format!("apply the bindings to {destination}");
            let caller = self.catalog.new_owner(ctx);
            let build = |topic: Option<String>| {
                let bindings: Vec<_> = bindings
                    .iter()
                    .map(|binding| self.with_next_owner(ctx, &caller, binding, Some(&claim)))
                    .collect();
                let (destination, claim) = (destination.clone(), claim.clone());
                match topic {
                    Some(topic) => RoutingChange::ApplyQueueBindings { destination, claim, bindings, topic },
                    None => RoutingChange::ApplyBindings { destination, claim, bindings },
                }
            };
            self.add_bindings(ctx, (action.as_str(), &destination), (adds, dry_run), &build).await
        })
    }

    /// Releases the claims that `uid` holds on the bindings to `destination`, which stay.
    ///
    /// # Errors
    /// `STALE_OPERATOR_EPOCH`, or the quorum is unavailable.
    pub fn release_bindings<'a>(
        &'a self,
        ctx: &'a RequestContext,
        destination: Destination,
        uid: String,
    ) -> BoxFuture<'a, Result<RoutingDone, RequestError>> {
        Box::pin(async move {
            self.admit_destination(ctx, &destination, false).await?;
            let action = format!("release the bindings to {destination}");
            self.change(ctx, &action, RoutingChange::ReleaseBindings { destination, uid }, false).await
        })
    }
}
