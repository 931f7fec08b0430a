//! Stored virtual hosts, and the policies that apply to their queues and exchanges.
//!
//! An exchange looks its policy up when it routes. A queue stores the effect of its policies, so that its earlier messages can
//! keep their limits. `docs/protocol/exchanges.md` describes the rules.

mod follow;
mod grants;
mod owner;
mod sets;

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, Work, permits, require_caller},
    api::policies::{
        HostAction, HostChange, PROTECTED_TAG, Pattern, Policy, PolicyRecord, QueueType, VirtualHostRecord,
        is_protected,
    },
    error::RequestError,
    metadata::Metadata,
    node::Node,
    routing::with_retry_deadline,
};
use tidemill_broker_queues::{Queues, asks_for_protection};
use tidemill_proto::{
    policies::{policy, virtual_host},
    v1,
};
use tidemill_routing::policy::{VirtualHosts, changed_host, host_prefix};
use tidemill_types::{
    ErrorCode, GroupName,
    meta::{RoutingChange, RoutingDone},
    user::ResourceKind,
};

pub(crate) use self::follow::run;
use crate::exchanges::Exchanges;

/// One change logs the warnings of at most this many queues.
const MAX_LOGGED_QUEUES: usize = 10;

/// Manages virtual hosts and policies, and keeps the queues in step with them.
pub struct Policies {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    queues: Arc<Queues>,
    exchanges: Arc<Exchanges>,
}

/// The virtual host of a change, with only the policies that it adds, replaces or deletes.
fn touched_by(hosts: &VirtualHosts, change: &HostChange) -> VirtualHosts {
    let old = hosts.get(&change.host).cloned().unwrap_or_default();
    let policies = match &change.action {
        HostAction::Configure(_) => Vec::new(),
        HostAction::Delete { .. } => old.policies.clone(),
        HostAction::DeletePolicy(kind, name) => old.policy(*kind, name).cloned().into_iter().collect(),
        HostAction::PutPolicy(_) | HostAction::PutPolicies(_) => {
            let versions = |policy: &Policy| {
                let new = Arc::new(PolicyRecord { policy: policy.clone(), owner: None, managed_by: None });
                old.policy(policy.kind, &policy.name).cloned().into_iter().chain([new])
            };
            change.action.policies().iter().flat_map(versions).collect()
        }
    };
    let record = VirtualHostRecord { name: change.host.clone(), policies, ..VirtualHostRecord::default() };
    let mut touched = VirtualHosts::default();
    touched.set(&change.host, Some(Arc::new(record)));
    touched
}

/// Refuses to delete a protected virtual host. A manifest is exempt, because it deletes only what it has declared itself.
fn check_protection(hosts: &VirtualHosts, action: &str, change: &HostChange) -> Result<(), RequestError> {
    let is_deletion = matches!(change.action, HostAction::Delete { .. }) && change.managed_by.is_none();
    if is_deletion && hosts.get(&change.host).is_some_and(|host| is_protected(&host.config)) {
        let why = format!("{action}: it is protected from deletion; first remove its tag {PROTECTED_TAG}");
        return Err(RequestError::new(ErrorCode::WrongState, why));
    }
    Ok(())
}

/// Checks the fields of a change, and the caller's grants.
fn admit(ctx: &RequestContext, change: &HostChange) -> Result<(), RequestError> {
    require_caller(ctx)?;
    change.check()?;
    grants::authorize_change(ctx, change)?;
    for policy in change.action.policies() {
        Pattern::for_names(&policy.pattern).map_err(|why| {
            let allowed = "a regular expression in PCRE's syntax";
            RequestError::invalid_because("pattern", &why.to_string(), allowed)
        })?;
    }
    Ok(())
}

impl Policies {
    pub(crate) fn new(
        node: Arc<Node>,
        metadata: Arc<Metadata>,
        queues: Arc<Queues>,
        exchanges: Arc<Exchanges>,
    ) -> Self {
        Self { node, metadata, queues, exchanges }
    }

    /// The type of a durable queue that is declared without one in this virtual host.
    #[must_use]
    pub fn default_queue_type(&self, host: &str) -> QueueType {
        self.queues
            .catalog()
            .virtual_hosts()
            .get(host)
            .map(|host| host.config.default_queue_type)
            .unwrap_or_default()
    }

    /// The stored virtual hosts in which the caller has a grant, in order of name. One has its policies only if the caller may
    /// describe all of its queues.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn virtual_hosts<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<VirtualHostRecord>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            self.metadata.refresh_metadata(ctx).await?;
            let mut visible = Vec::new();
            for host in self.queues.catalog().virtual_hosts().iter() {
                let (prefix, host) = (host_prefix(&host.name), VirtualHostRecord::clone(host));
                if ctx.permits_all(Permission::Describe, ResourceKind::Group, &prefix) {
                    visible.push(host);
                } else if ctx.permits_any(&prefix) {
                    visible.push(VirtualHostRecord { policies: Vec::new(), ..host });
                }
            }
            ctx.principal.charge_work(Work::Items(visible.iter().map(|host| 1 + host.policies.len()).sum()));
            visible.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(visible)
        })
    }

    /// As [`Self::virtual_hosts`], with the owners of the policies.
    pub fn list_policies<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<v1::ListPoliciesResponse, RequestError>> {
        Box::pin(async move {
            let mut list = v1::ListPoliciesResponse::default();
            for host in self.virtual_hosts(ctx).await? {
                list.virtual_hosts.push(virtual_host(&host.name, &host.config, host.managed_by.as_deref()));
                list.policies.extend(host.policies.iter().map(|record| v1::Policy {
                    owner: self.owner_of(ctx, record).map(Into::into),
                    ..policy(&host.name, &record.policy, record.managed_by.as_deref())
                }));
            }
            Ok(list)
        })
    }

    /// Changes a virtual host or a policy, and returns once that is in effect on every broker. With `dry_run` it only returns what
    /// it would do. The caller becomes the owner of a policy that it sets, unless it repeats one that works.
    ///
    /// # Errors
    /// An invalid field, a length limit that would drop messages, `WRONG_STATE` for a protected virtual
    /// host, or `TOPIC_CLAIMED` if a manifest manages the object. If the change is stored despite `OUTCOME_UNKNOWN`, the brokers
    /// complete it.
    pub fn change<'a>(
        &'a self,
        ctx: &'a RequestContext,
        mut change: HostChange,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<RoutingDone, RequestError>> {
        Box::pin(async move {
            admit(ctx, &change)?;
            let (ctx, action, prefix) =
                (&with_retry_deadline(ctx), change.to_string(), host_prefix(&change.host));
            if let HostAction::Delete { with_operator_policies } = &mut change.action {
                *with_operator_policies = permits(ctx, Permission::Manage, Resource::Cluster);
            }
            let touched = self.check_effect(ctx, &action, &change).await?;
            self.choose_owner(ctx, &mut change).await;
            let affects_queues = !dry_run && !matches!(change.action, HostAction::Configure(_));
            let may_warn =
                change.action.policies().iter().any(|policy| asks_for_protection(&policy.definition));
            let done = self
                .exchanges
                .change(ctx, &action, RoutingChange::VirtualHost(Box::new(change)), dry_run)
                .await?;
            if affects_queues {
                self.complete(&ctx.elevated(), &prefix, &touched).await.map_err(|error| {
                    RequestError::outcome_unknown(format!(
                        "{action}: the change is stored, and the brokers go on applying it: {error}"
                    ))
                })?;
                if may_warn {
                    self.log_warnings(&ctx.elevated(), &self.affected(&prefix, &touched));
                }
            }
            Ok(done)
        })
    }

    /// Refuses a change that would drop the messages of a stored queue. Returns the policies that it touches.
    async fn check_effect(
        &self,
        ctx: &RequestContext,
        action: &str,
        change: &HostChange,
    ) -> Result<VirtualHosts, RequestError> {
        self.metadata.refresh_metadata(ctx).await?;
        let mut hosts = self.queues.catalog().virtual_hosts();
        let changed = changed_host(hosts.get(&change.host).map(AsRef::as_ref), change);
        let (record, _) = changed.map_err(|rejection| RequestError::rejected(action, &rejection))?;
        check_protection(&hosts, action, change)?;
        let touched = touched_by(&hosts, change);
        hosts.set(&change.host, record.map(Arc::new));
        let (names, system) = (self.affected(&host_prefix(&change.host), &touched), &ctx.elevated());
        ctx.principal.charge_work(Work::Items(names.len()));
        follow::for_each(&names, &|name| self.queues.streams().check_policies(system, name, &hosts)).await?;
        follow::for_each(&names, &|name| self.queues.configs().check_policies(system, name, &hosts)).await?;
        Ok(touched)
    }

    /// Leaves out the queues that none of the `touched` policies matches, so that they are not matched against all others.
    fn affected(&self, prefix: &str, touched: &VirtualHosts) -> Vec<GroupName> {
        let mut names = self.queue_names(Some(prefix));
        names.retain(|name| !self.queues.catalog().is_unmatched(touched, name));
        names
    }

    /// Logs the first of these queues and streams that lack a protection which they ask for.
    fn log_warnings(&self, ctx: &RequestContext, names: &[GroupName]) {
        let (catalog, streams) = (self.queues.catalog(), self.queues.streams());
        let queues = names.iter().filter_map(|name| {
            catalog.known_queue(ctx, name.as_str()).or_else(|| streams.known_stream(ctx, name.as_str()))
        });
        for queue in queues.filter(|queue| !catalog.warnings(queue).is_empty()).take(MAX_LOGGED_QUEUES) {
            catalog.log_warnings(&queue, None);
        }
    }

    async fn complete(
        &self,
        ctx: &RequestContext,
        prefix: &str,
        touched: &VirtualHosts,
    ) -> Result<(), RequestError> {
        self.queues.temporary().follow_policies();
        self.apply_to(ctx, &self.affected(prefix, touched)).await?;
        // Senders read length limits from their own broker's mirror.
        self.queues.calls().wait_for_brokers(ctx.deadline).await
    }
}
