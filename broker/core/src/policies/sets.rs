//! Stores several policies of a virtual host together, and predicts their effect. Policies hide and complete each other, so a
//! part of a set can delete messages that the whole set keeps.

use std::{cmp::Reverse, sync::Arc};

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::{RequestContext, Work},
    api::policies::{HostAction, HostChange, Policy, PolicyEffect, VirtualHostRecord},
    error::RequestError,
    names::is_generated_queue_name,
    routing::with_retry_deadline,
};
use tidemill_routing::{
    policy::{VirtualHosts, changed_host, host_prefix},
    prefix_of,
};
use tidemill_types::GroupName;

use super::{Policies, admit, follow::CONCURRENCY, touched_by};

/// The record of a virtual host after a change that the caller may make.
fn after(
    ctx: &RequestContext,
    hosts: &VirtualHosts,
    change: &HostChange,
) -> Result<Option<VirtualHostRecord>, RequestError> {
    admit(ctx, change)?;
    let changed = changed_host(hosts.get(&change.host).map(AsRef::as_ref), change);
    Ok(changed.map_err(|rejection| RequestError::rejected(&change.to_string(), &rejection))?.0)
}

impl Policies {
    /// Checks one policy of a set, but not its effect on queues, which depends on the others.
    ///
    /// # Errors
    /// An invalid field, `PERMISSION_DENIED`, or `TOPIC_CLAIMED` if a manifest manages the policy.
    pub fn check_policy(
        &self,
        ctx: &RequestContext,
        host: &str,
        policy: &Policy,
    ) -> Result<(), RequestError> {
        let change = HostChange::new(host, HostAction::PutPolicy(policy.clone()));
        after(ctx, &self.queues.catalog().virtual_hosts(), &change).map(drop)
    }

    /// The queues and streams that could lose more messages if `policies` were stored. It leaves out generated names.
    ///
    /// # Errors
    /// As [`Self::check_policy`], or a queue does not respond.
    pub fn effects<'a>(
        &'a self,
        ctx: &'a RequestContext,
        host: &'a str,
        policies: Vec<Policy>,
    ) -> BoxFuture<'a, Result<Vec<PolicyEffect>, RequestError>> {
        Box::pin(async move {
            let ctx = &with_retry_deadline(ctx);
            self.metadata.refresh_metadata(ctx).await?;
            let change = HostChange::new(host, HostAction::PutPolicies(policies));
            let mut hosts = self.queues.catalog().virtual_hosts();
            let record = after(ctx, &hosts, &change)?;
            let prefix = host_prefix(host);
            let mut names = self.affected(&prefix, &touched_by(&hosts, &change));
            hosts.set(&change.host, record.map(Arc::new));
            names.extend(self.temporary_names(&prefix));
            ctx.principal.charge_work(Work::Items(names.len()));
            let system = ctx.elevated();
            let mut effects: Vec<PolicyEffect> = Vec::new();
            for chunk in names.chunks(CONCURRENCY) {
                effects.extend(
                    chunk.iter().filter_map(|name| self.queues.streams().policy_effect(name, &hosts)),
                );
                let steps: Vec<_> = chunk
                    .iter()
                    .map(|name| self.queues.configs().policy_effect(&system, name, &hosts))
                    .collect();
                for effect in join_all(steps).await {
                    effects.extend(effect?);
                }
                tokio::task::yield_now().await;
            }
            Ok(effects)
        })
    }

    fn temporary_names(&self, prefix: &str) -> Vec<GroupName> {
        let table = self.metadata.mirror().table();
        let names = table.temporary_queues().map(|queue| &queue.name);
        names
            .filter(|name| prefix_of(name.as_str()) == prefix && !is_generated_queue_name(name.as_str()))
            .cloned()
            .collect()
    }

    /// Creates or replaces `policies` in one step, as [`Self::change`] does for one.
    ///
    /// # Errors
    /// As [`Self::change`].
    pub fn put_all<'a>(
        &'a self,
        ctx: &'a RequestContext,
        host: &'a str,
        mut policies: Vec<Policy>,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            policies.sort_by_key(|policy| (policy.kind, Reverse(policy.priority), policy.name.clone()));
            let change = HostChange::new(host, HostAction::PutPolicies(policies));
            self.change(ctx, change, dry_run).await.map(drop)
        })
    }
}
