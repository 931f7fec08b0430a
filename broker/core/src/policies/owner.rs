//! The owner of the routes that a policy sets up.

use std::sync::Arc;

use tidemill_broker_base::{
    access::{Need, Needs, RequestContext, Resource, Stop},
    api::OwnerInfo,
};
use tidemill_routing::{
    Terms,
    policy::{host_namespace, host_prefix},
    scoped_name,
};
use tidemill_types::policy::{HostAction, HostChange, Policy, PolicyRecord};

use super::Policies;
use crate::exchanges::StoppedRoutes;

/// The terms on which the caller sets up the routes of a change, which can start anywhere in the virtual host.
fn terms(ctx: &RequestContext, change: &HostChange) -> Terms {
    let all = format!("{}*", host_prefix(&change.host));
    let mut sources = Vec::new();
    let mut destinations = Vec::new();
    let mut exchanges = Vec::new();
    for Policy { definition, .. } in change.action.policies() {
        let alternate = definition.get("alternate-exchange").filter(|name| !name.is_empty());
        let dead_letters = definition.get("dead-letter-exchange");
        sources.extend(alternate.map(|_| Need::read(Resource::Exchange(&all))));
        sources.extend(dead_letters.map(|_| Need::read(Resource::Topic(&all))));
        for name in alternate.into_iter().chain(dead_letters) {
            match name {
                "" => destinations.push(Need::write(Resource::Topic(&all))),
                name => exchanges.push(scoped_name(host_namespace(&change.host), name)),
            }
        }
    }
    destinations.extend(exchanges.iter().map(|name| Need::write(Resource::Exchange(name))));
    ctx.terms(Needs { sources: &sources, destinations: &destinations, others: &[] })
}

impl Policies {
    /// What the caller may know about the owner of a policy. The policy counts as stopped while one of its routes is.
    #[must_use]
    pub fn owner_of(&self, ctx: &RequestContext, record: &PolicyRecord) -> Option<OwnerInfo> {
        let checked = self.check_owner(record, &self.exchanges.known_stopped_routes());
        self.queues.catalog().describe_owner(ctx, record.owner.as_deref(), checked)
    }

    fn check_owner(&self, record: &PolicyRecord, stopped: &StoppedRoutes) -> Result<(), Stop> {
        let Some((owner, owners)) = record.owner.as_deref().zip(self.queues.catalog().access().owners())
        else {
            return Ok(());
        };
        owners.check(owner, Needs::default(), &mut |_, _, _| false)?;
        stopped.of_policy(record).cloned().map_or(Ok(()), Err)
    }

    /// Makes the caller the owner of the policies that a change sets, except for working ones that it only repeats. The mirror
    /// must be current.
    pub(super) async fn choose_owner(&self, ctx: &RequestContext, change: &mut HostChange) {
        let catalog = self.queues.catalog();
        change.owner = catalog.new_owner(ctx).on(terms(ctx, change));
        let Some(host) = catalog.virtual_hosts().get(&change.host).cloned() else { return };
        let stopped = self.exchanges.stopped_routes().await;
        let manager = &change.managed_by;
        let repeated = |policy: &Policy| -> Option<Arc<PolicyRecord>> {
            let record = host.policy(policy.kind, &policy.name)?;
            let is_kept = record.policy == *policy
                && record.managed_by == *manager
                && !catalog.lacks_working_owner(record.owner.as_deref(), &self.check_owner(record, &stopped));
            is_kept.then(|| record.clone())
        };
        match &mut change.action {
            HostAction::PutPolicy(policy) => {
                if let Some(record) = repeated(policy) {
                    change.owner.clone_from(&record.owner);
                }
            }
            HostAction::PutPolicies(policies) => policies.retain(|policy| repeated(policy).is_none()),
            HostAction::Configure(_) | HostAction::Delete { .. } | HostAction::DeletePolicy(..) => {}
        }
    }
}
