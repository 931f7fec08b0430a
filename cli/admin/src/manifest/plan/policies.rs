//! The effects of a Cluster's virtual hosts and policies.

use tidemill_client::{PolicyChange, v1};
use tidemill_crd::{Cluster, plan::plan_policies};
use tidemill_queue::{Options, keys, policy::with_policy};
use tidemill_topic_config::Defaults;
use tidemill_types::{Settings, TopicConfig, policy::max_age_ms};

use super::{
    finding::{Effect, Findings},
    objects::Item,
    steps,
};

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
    let changed =
        after.iter().map(|new| (new, before.iter().find(|old| has_same_scope(old, new)), Some(new)));
    let is_kept =
        |old: &v1::Policy| after.iter().any(|new| has_same_scope(old, new) || has_same_name(old, new));
    let removed = before.iter().filter(|old| !is_kept(old)).map(|old| (old, Some(old), None));
    for (policy, old_policy, new_policy) in changed.chain(removed) {
        let [old_keys, new_keys] = [old_policy, new_policy]
            .map(|policy| policy.iter().flat_map(|policy| &policy.definition).collect::<Settings>());
        let stricter = stricter_keys(&old_keys, &new_keys);
        if !stricter.is_empty() {
            let message = format!(
                "{}policy {} of virtual host {} can remove messages from the queues that match {}",
                if new_policy.is_some() { "" } else { "the removal of " },
                policy.name,
                policy.virtual_host,
                policy.pattern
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

fn has_same_name(old: &v1::Policy, new: &v1::Policy) -> bool {
    old.virtual_host == new.virtual_host && old.operator_policy == new.operator_policy && old.name == new.name
}

/// One line for each key with which the definition `new` removes messages of a queue or stream that `old` keeps.
fn stricter_keys(old: &Settings, new: &Settings) -> Vec<String> {
    // The queues are not known. This one lets every key take effect: it can expire, and it has a length that can overflow.
    let own: Settings =
        [(keys::DECLARED_DURABLE, "true".to_owned()), (keys::MAX_LENGTH, i64::MAX.to_string())]
            .into_iter()
            .collect();
    let queue = |definition| Options::stored(&with_policy(&own, definition, "", None));
    let stream = |definition: &Settings| {
        let age = definition.get("max-age").and_then(max_age_ms).and_then(|ms| i64::try_from(ms).ok());
        TopicConfig { retention_ms: age.or(Some(i64::MAX)), ..TopicConfig::default() }
    };
    let of_queue = tidemill_queue::deletions("queue", &queue(old), &queue(new))
        .into_iter()
        .filter_map(|deletion| tidemill_queue::Row::find(deletion.key)?.setting.policy);
    let of_stream = tidemill_topic_config::deletions(&stream(old), &stream(new), Defaults::UNKNOWN)
        .into_iter()
        .filter_map(|deletion| tidemill_topic_config::Row::find(deletion.key)?.setting.policy);
    let line =
        |key| format!("{key}: {} -> {}", old.get(key).unwrap_or("(none)"), new.get(key).unwrap_or("(none)"));
    of_queue.chain(of_stream).map(line).collect()
}
