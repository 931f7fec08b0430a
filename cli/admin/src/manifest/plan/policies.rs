//! The effects of a Cluster's virtual hosts and policies.

use tidemill_client::{PolicyChange, v1};
use tidemill_crd::{Cluster, plan::plan_policies};

use super::{
    finding::{Effect, Findings},
    objects::Item,
    steps,
};

/// The keys of a definition that remove messages or queues once they are reached.
const LIMITS: [&str; 6] =
    ["message-ttl", "expires", "max-length", "max-length-bytes", "delivery-limit", "max-age"];

pub(super) fn plan(old: Option<&Item<Cluster>>, new: &Item<Cluster>, findings: &mut Findings) {
    let policies = |item: &Item<Cluster>| -> Result<Vec<v1::Policy>, String> {
        let none = v1::ListPoliciesResponse::default();
        let changes = plan_policies(&item.object.spec.virtual_hosts, &steps::claim().owner, &none)?;
        let set = |change| if let PolicyChange::Set(policy) = change { Some(policy) } else { None };
        Ok(changes.into_iter().filter_map(set).collect())
    };
    let after = match policies(new) {
        Ok(policies) => policies,
        Err(why) => {
            findings.add(&new.origin, Effect::Rejected, format!("InvalidSpec: {why}"));
            return;
        }
    };
    // A new Cluster has no queues, and the operator has applied none of the policies of an invalid one.
    let Some(before) = old.map(|old| policies(old).unwrap_or_default()) else { return };
    for policy in &after {
        let stricter = stricter_limits(before.iter().find(|old| has_same_scope(old, policy)), policy);
        if !stricter.is_empty() {
            let message = format!(
                "policy {} of virtual host {} can remove messages from the queues that match {}",
                policy.name, policy.virtual_host, policy.pattern
            );
            findings.add(&new.origin, Effect::RecordsDeleted, message).detail(stricter);
        }
    }
}

/// Whether both apply to the same queues, whatever their names are.
fn has_same_scope(old: &v1::Policy, new: &v1::Policy) -> bool {
    old.virtual_host == new.virtual_host
        && old.operator_policy == new.operator_policy
        && old.pattern == new.pattern
        && old.apply_to == new.apply_to
        && old.priority >= new.priority
}

fn stricter_limits(old: Option<&v1::Policy>, new: &v1::Policy) -> Vec<String> {
    let rejects =
        |policy: &v1::Policy| policy.definition.get("overflow").is_some_and(|way| way != "drop-head");
    let mut lines = Vec::new();
    for key in LIMITS {
        let Some(value) = new.definition.get(key).filter(|value| *value != "-1") else { continue };
        let is_length = key.starts_with("max-length");
        if is_length && rejects(new) {
            continue;
        }
        let before = old.filter(|old| !(is_length && rejects(old))).and_then(|old| old.definition.get(key));
        let is_stricter = match (before.map(|before| before.parse::<u64>()), value.parse::<u64>()) {
            (Some(Ok(before)), Ok(value)) => value < before,
            _ => before != Some(value),
        };
        if is_stricter {
            lines.push(format!("{key}: {} -> {value}", before.map_or("(none)", String::as_str)));
        }
    }
    lines
}
