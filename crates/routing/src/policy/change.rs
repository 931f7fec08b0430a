//! Applies a change to the record of a virtual host. The quorum runs this code, so its results must never change.

use std::sync::Arc;

use tidemill_types::{
    meta::{Rejection, RoutingDone},
    policy::{HostAction, HostChange, PolicyKind, PolicyRecord, VirtualHostConfig, VirtualHostRecord},
};

use crate::Owner;

fn check_manager(change: &HostChange, what: &str, manager: Option<&String>) -> Result<(), Rejection> {
    match manager.filter(|_| change.managed_by.is_none()) {
        Some(manager) => Err(Rejection::Claimed {
            holder: None,
            why: format!("{what} is managed by {manager:?}; change its manifest"),
        }),
        None => Ok(()),
    }
}

fn check_policy_manager(change: &HostChange, record: &PolicyRecord) -> Result<(), Rejection> {
    let what = format!("{} {:?}", record.policy.kind.as_str(), record.policy.name);
    check_manager(change, &what, record.managed_by.as_ref())
}

/// Whether setting the policy `old` again leaves its record as it is. Otherwise the requester takes it over.
fn keeps_record(change: &HostChange, old: &PolicyRecord) -> bool {
    let is_same_owner = change.owner.as_deref().is_none_or(|new| {
        old.owner.as_deref().is_some_and(|old| Owner::parse(old).is_same_user(Owner::parse(new)))
    });
    if old.managed_by == change.managed_by { is_same_owner } else { change.managed_by.is_none() }
}

fn delete(
    mut host: VirtualHostRecord,
    change: &HostChange,
    with_operator_policies: bool,
) -> Result<Option<VirtualHostRecord>, Rejection> {
    check_manager(change, "the virtual host", host.managed_by.as_ref())?;
    host.policies.iter().try_for_each(|record| check_policy_manager(change, record))?;
    let (deleted, kept): (Vec<_>, _) =
        host.policies.into_iter().partition(|record| record.managed_by == change.managed_by);
    if !with_operator_policies && deleted.iter().any(|record| record.policy.kind == PolicyKind::Operator) {
        let why = "it has operator policies, which only a user with manage:cluster can delete".to_owned();
        return Err(Rejection::Invalid { field: "virtual host".to_owned(), why });
    }
    host.policies = kept;
    if host.managed_by != change.managed_by {
        return Ok(Some(host));
    }
    (host.config, host.managed_by) = (VirtualHostConfig::default(), None);
    Ok(Some(host).filter(|host| !host.policies.is_empty()))
}

/// The record after `change`, and the effect. `old` is the record with the same [prefix](super::host_prefix).
///
/// # Errors
/// A field is invalid, or a manifest manages what would change.
pub fn changed_host(
    old: Option<&VirtualHostRecord>,
    change: &HostChange,
) -> Result<(Option<VirtualHostRecord>, RoutingDone), Rejection> {
    change
        .check()
        .map_err(|e| Rejection::Invalid { field: e.field, why: format!("expected {}", e.allowed) })?;
    let mut host = old
        .cloned()
        .unwrap_or_else(|| VirtualHostRecord { name: change.host.clone(), ..VirtualHostRecord::default() });
    if host.name != change.host {
        let why = format!("virtual host {:?} has the same prefix", host.name);
        return Err(Rejection::Invalid { field: "virtual host".to_owned(), why });
    }
    let find = |kind: PolicyKind, name: &str| {
        host.policies
            .binary_search_by(|record| (record.policy.kind, record.policy.name.as_str()).cmp(&(kind, name)))
    };
    let (new, done) = match &change.action {
        HostAction::Delete { .. } | HostAction::DeletePolicy(..) if old.is_none() => {
            (None, RoutingDone::Unchanged)
        }
        HostAction::Delete { with_operator_policies } => {
            (delete(host, change, *with_operator_policies)?, RoutingDone::Deleted)
        }
        HostAction::Configure(config) => {
            if host.config != *config || change.managed_by.is_some() {
                check_manager(change, "the virtual host", host.managed_by.as_ref())?;
                (host.config, host.managed_by) = (config.clone(), change.managed_by.clone());
            }
            (Some(host), if old.is_some() { RoutingDone::Changed } else { RoutingDone::Created })
        }
        HostAction::PutPolicy(policy) => {
            let (owner, managed_by) = (change.owner.clone(), change.managed_by.clone());
            let record = Arc::new(PolicyRecord { policy: policy.clone(), owner, managed_by });
            let found = find(policy.kind, &policy.name);
            match found {
                Ok(at) if host.policies[at].policy == *policy && keeps_record(change, &host.policies[at]) => {
                }
                Ok(at) => {
                    check_policy_manager(change, &host.policies[at])?;
                    host.policies[at] = record;
                }
                Err(at) => host.policies.insert(at, record),
            }
            (Some(host), if found.is_ok() { RoutingDone::Changed } else { RoutingDone::Created })
        }
        HostAction::PutPolicies(_) => {
            let mut new = old.cloned();
            for part in change.parts() {
                new = changed_host(new.as_ref(), &part)?.0;
            }
            (new, RoutingDone::Changed)
        }
        HostAction::DeletePolicy(kind, name) => {
            if let Ok(at) = find(*kind, name) {
                check_policy_manager(change, &host.policies.remove(at))?;
            }
            (Some(host), RoutingDone::Deleted)
        }
    };
    let done = if new.as_ref() == old { RoutingDone::Unchanged } else { done };
    Ok((new, done))
}
