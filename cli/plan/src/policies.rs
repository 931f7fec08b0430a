//! The effects of a Cluster's virtual hosts and policies.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_client::{PolicyChange, v1};
use tidemill_crd::{Cluster, plan::plan_policies};
use tidemill_queue::{
    Options, keys,
    policy::{QUORUM_DELIVERY_LIMIT, STRATEGY, asks_at_least_once, with_policy},
};
use tidemill_topic_config::Defaults;
use tidemill_types::{
    Settings, TopicConfig,
    policy::{HostChange, Policy, PolicyKind, QueueType, Target, max_age_ms},
};

use super::{
    finding::{Effect, Findings},
    objects::Item,
    policy_moves, steps,
};

/// The policies of each virtual host and kind, the strongest first.
type Policies = BTreeMap<(String, PolicyKind), Vec<Policy>>;

fn policies_of(cluster: &Cluster) -> Result<Policies, String> {
    let none = v1::ListPoliciesResponse::default();
    let mut all = Policies::new();
    for change in plan_policies(&cluster.spec.virtual_hosts, &steps::claim().owner, &none)? {
        let PolicyChange::Set(policy) = change else { continue };
        let change = HostChange::try_from(policy).map_err(|error| error.to_string())?;
        for policy in change.action.policies() {
            all.entry((change.host.clone(), policy.kind)).or_default().push(policy.clone());
        }
    }
    Ok(all)
}

pub(super) fn plan(old: Option<&Item<Cluster>>, new: &Item<Cluster>, findings: &mut Findings) {
    let Some(after) = findings.unless_invalid(&new.origin, policies_of(&new.object)) else { return };
    // A new Cluster has no queues, and the operator has applied none of the policies of an invalid one.
    let Some(before) = old.map(|old| policies_of(&old.object).unwrap_or_default()) else { return };
    // The types of queue often have the same effect, which is reported once.
    let mut found: BTreeMap<String, (Effect, BTreeSet<String>)> = BTreeMap::new();
    let groups: BTreeSet<_> = before.keys().chain(after.keys()).collect();
    for group in groups.into_iter().filter(|group| before.get(*group) != after.get(*group)) {
        for target in QueueType::ALL.into_iter().map(Target::Queue).chain([Target::Exchange]) {
            let [old_policies, new_policies]: [Vec<&Policy>; 2] = [&before, &after].map(|all| {
                all.get(group).into_iter().flatten().filter(|policy| policy.covers(target)).collect()
            });
            for policies in policy_moves::between(&old_policies, &new_policies) {
                let [old_keys, new_keys] =
                    policies.map(|policy| policy.map(|policy| policy.definition.clone()).unwrap_or_default());
                for (effect, consequence, key) in losses(target, &old_keys, &new_keys) {
                    let [from, to] = [&old_keys, &new_keys].map(|keys| keys.get(key).unwrap_or("(none)"));
                    let entry = found.entry(message(&group.0, policies, consequence));
                    entry.or_insert((effect, BTreeSet::new())).1.insert(format!("{key}: {from} -> {to}"));
                }
            }
        }
    }
    for (message, (effect, lines)) in found {
        findings.add(&new.origin, effect, message).detail(lines);
    }
}

fn message(host: &str, [old, new]: [Option<&Policy>; 2], consequence: &str) -> String {
    let (cause, policy) = match (old, new) {
        (Some(old), Some(new)) if old.name != new.name => (format!("in place of policy {}, ", old.name), new),
        (_, Some(new)) => (String::new(), new),
        (Some(old), None) => ("the loss of ".to_owned(), old),
        (None, None) => return consequence.to_owned(),
    };
    format!(
        "{cause}policy {} of virtual host {host} {consequence} that match {}",
        policy.name, policy.pattern
    )
}

/// Each key with which the definition `new` loses messages that `old` keeps, with its effect and a phrase for that.
fn losses(target: Target, old: &Settings, new: &Settings) -> Vec<(Effect, &'static str, &'static str)> {
    let is_dropped = |key: &&str| old.get(key).is_some() && new.get(key).is_none();
    let Target::Queue(queue_type) = target else {
        let consequence = "drops the messages without a binding in the exchanges";
        let dropped = Some("alternate-exchange").filter(is_dropped);
        return dropped.map(|key| (Effect::BindingsRemoved, consequence, key)).into_iter().collect();
    };
    let is_stream = queue_type == QueueType::Stream;
    let stricter =
        if is_stream { stricter_for_streams(old, new) } else { stricter_for_queues(queue_type, old, new) };
    let mut losses: Vec<_> = stricter
        .into_iter()
        .map(|key| (Effect::RecordsDeleted, "can remove messages from the queues", key))
        .collect();
    // A policy replaces a stream's own limit, even a lower one.
    let limits =
        tidemill_topic_config::TABLE.iter().filter(|_| is_stream).filter_map(|row| row.setting.policy);
    let consequence = "brings back the own limits, which may be lower, of the streams";
    losses.extend(limits.filter(is_dropped).map(|key| (Effect::UnknownDeletion, consequence, key)));
    losses
}

fn stricter_for_queues(queue_type: QueueType, old: &Settings, new: &Settings) -> Vec<&'static str> {
    // The queues are not known. This one lets every key take effect: it can expire, and it has a length that can overflow.
    let plain: Settings =
        [(keys::DECLARED_DURABLE, "true".to_owned()), (keys::MAX_LENGTH, i64::MAX.to_string())]
            .into_iter()
            .collect();
    // A policy can also lift the default delivery limit of a quorum queue.
    let mut limited = plain.clone();
    limited.set(keys::MAX_DELIVERIES, Some((QUORUM_DELIVERY_LIMIT + 1).to_string()));
    let mut stricter = Vec::new();
    for own in [Some(plain), (queue_type == QueueType::Quorum).then_some(limited)].into_iter().flatten() {
        let [before, after] =
            [old, new].map(|definition| Options::stored(&with_policy(&own, definition, "", None)));
        let deletions = tidemill_queue::deletions("queue", &before, &after);
        stricter.extend(
            deletions.iter().filter_map(|deletion| tidemill_queue::Row::find(deletion.key)?.setting.policy),
        );
    }
    let keeps_unrouted = |definition: &Settings| asks_at_least_once(&Settings::default(), definition);
    stricter.extend((keeps_unrouted(old) && !keeps_unrouted(new)).then_some(STRATEGY));
    stricter
}

fn stricter_for_streams(old: &Settings, new: &Settings) -> Vec<&'static str> {
    let [before, after] = [old, new].map(|definition| {
        let age = definition.get("max-age").and_then(max_age_ms).and_then(|ms| i64::try_from(ms).ok());
        let retention_bytes = definition.parse("max-length-bytes");
        TopicConfig { retention_ms: age.or(Some(i64::MAX)), retention_bytes, ..TopicConfig::default() }
    });
    let deletions = tidemill_topic_config::deletions(&before, &after, Defaults::UNKNOWN);
    deletions
        .iter()
        .filter_map(|deletion| tidemill_topic_config::Row::find(deletion.key)?.setting.policy)
        .collect()
}
