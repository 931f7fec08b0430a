//! The changes that make the stored virtual hosts and policies match a Cluster.

use std::{cmp::Reverse, collections::BTreeSet};

use tidemill_proto::{policies::PolicyChange, v1};
use tidemill_types::policy::{ApplyTo, HostChange, InvalidPolicy, QueueType};

use crate::cluster::VirtualHost;

fn identity(policy: &v1::Policy) -> (&str, bool, &str) {
    (&policy.virtual_host, policy.operator_policy, &policy.name)
}

/// `at` is the field, and `is_new` whether no earlier entry has its name.
fn check(at: &str, is_new: bool, change: Result<HostChange, InvalidPolicy>) -> Result<(), String> {
    change.and_then(|change| change.check()).map_err(|error| format!("{at}: {error}"))?;
    if is_new { Ok(()) } else { Err(format!("{at}: an earlier entry has the same name")) }
}

fn desired(hosts: &[VirtualHost], manager: &str) -> Result<v1::ListPoliciesResponse, String> {
    let (mut all, mut names) = (v1::ListPoliciesResponse::default(), BTreeSet::new());
    for (index, host) in hosts.iter().enumerate() {
        let at = format!("spec.virtualHosts[{index}]");
        let wanted = v1::VirtualHost {
            name: host.name.clone(),
            description: host.description.clone().unwrap_or_default(),
            tags: host.tags.clone(),
            default_queue_type: host
                .default_queue_type
                .as_deref()
                .unwrap_or(QueueType::default().as_str())
                .to_owned(),
            managed_by: manager.to_owned(),
        };
        check(&at, names.insert(&host.name), wanted.clone().try_into())?;
        all.virtual_hosts.push(wanted);
        for (field, operator_policy, policies) in
            [("policies", false, &host.policies), ("operatorPolicies", true, &host.operator_policies)]
        {
            let mut names = BTreeSet::new();
            for (index, policy) in policies.iter().enumerate() {
                let wanted = v1::Policy {
                    virtual_host: host.name.clone(),
                    name: policy.name.clone(),
                    operator_policy,
                    pattern: policy.pattern.clone(),
                    apply_to: policy.apply_to.as_deref().unwrap_or(ApplyTo::default().as_str()).to_owned(),
                    priority: policy.priority.unwrap_or(0),
                    definition: policy.definition.pairs(),
                    managed_by: manager.to_owned(),
                    owner: None,
                };
                check(
                    &format!("{at}.{field}[{index}]"),
                    names.insert(&policy.name),
                    wanted.clone().try_into(),
                )?;
                all.policies.push(wanted);
            }
        }
    }
    Ok(all)
}

/// What to change, in order. The manifest `manager` takes over what it lists, and deletes only what it has managed.
///
/// # Errors
/// The first invalid field.
pub fn plan_policies(
    hosts: &[VirtualHost],
    manager: &str,
    stored: &v1::ListPoliciesResponse,
) -> Result<Vec<PolicyChange>, String> {
    // Policies are set from the strongest on and deleted from the weakest on, so that no hidden one applies for a moment.
    let precedence =
        |policy: &v1::Policy| (policy.operator_policy, Reverse(policy.priority), policy.name.clone());
    let (mut wanted, mut old) = (desired(hosts, manager)?, stored.policies.clone());
    wanted.policies.sort_by_key(precedence);
    old.retain(|policy| policy.managed_by == manager);
    old.sort_by_key(|policy| Reverse(precedence(policy)));
    // One that is stopped stays different, and so is set again.
    for policy in &mut old {
        policy.owner.take_if(|owner| owner.stopped.is_empty());
    }
    let new_hosts = wanted.virtual_hosts.iter().filter(|host| !stored.virtual_hosts.contains(host));
    let mut changes: Vec<_> = new_hosts.cloned().map(PolicyChange::SetHost).collect();
    changes.extend(
        wanted.policies.iter().filter(|policy| !old.contains(policy)).cloned().map(PolicyChange::Set),
    );
    let listed: BTreeSet<_> = wanted.policies.iter().map(identity).collect();
    changes.extend(
        old.iter().filter(|policy| !listed.contains(&identity(policy))).cloned().map(PolicyChange::Delete),
    );
    let is_obsolete =
        |old: &&v1::VirtualHost| old.managed_by == manager && hosts.iter().all(|host| host.name != old.name);
    changes.extend(stored.virtual_hosts.iter().filter(is_obsolete).cloned().map(PolicyChange::DeleteHost));
    Ok(changes)
}
