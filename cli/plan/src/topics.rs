//! The effects of a change on topics.

use std::collections::{BTreeSet, HashMap};

use tidemill_cli_admin::{
    manifest::topics::planned_spec,
    topic::changes::{order_of_moved_keys, stored},
};
use tidemill_client::v1;
use tidemill_crd::{
    Cluster, ConsumerGroup, Topic,
    plan::{Claim, ClusterGate, TopicAction, TopicObject, TopicObserved, TopicPlan, plan_topic},
    wire,
};
use tidemill_topic_config::{Defaults, add_waiting_messages, deletions, predict};
use tidemill_types::{
    TopicConfig,
    protection::{DELETE_ON_ACK, TOPIC_KEY},
    setting::{Deletion, sentence},
    units::{Unit, format_millis},
};

use super::{
    adoption,
    finding::{Effect, Finding, Findings, Origin},
    manifests::Manifests,
    objects::Item,
    outages, protection,
    steps::{self, Step},
};

pub(super) fn plan(all: &Manifests<'_>, findings: &mut Findings) {
    for step in steps::of(all.topics, "topic", all.clusters, findings) {
        match step {
            Step::Apply { old, new } => apply(old, new, all, findings),
            Step::Remove(old) => remove(old, all, findings),
        }
    }
}

/// The default retention that a Cluster gives its brokers, in ms.
pub(super) fn given_retention_ms(cluster: Option<&Cluster>) -> Option<u64> {
    Unit::Millis.parse(cluster?.spec.config.get("broker.retention-ms")?).ok()
}

/// How long the brokers of a Cluster keep the records of a topic that has no retention of its own.
pub(super) fn default_retention_ms(cluster: Option<&Cluster>) -> u128 {
    given_retention_ms(cluster).map_or(tidemill_runtime::defaults::RETENTION.as_millis(), u128::from)
}

/// Runs the operator's planner against the topic `stored`.
fn run(
    topic: &Topic,
    cluster: Option<&Cluster>,
    gate: ClusterGate,
    stored: Option<&v1::TopicState>,
    deleted: bool,
) -> TopicPlan {
    let mut seen = wire::topic::observed(stored, &v1::ListTopicsResponse::default());
    seen.gate = gate;
    run_as(topic, cluster, &steps::claim(), &seen, deleted)
}

pub(super) fn run_as(
    topic: &Topic,
    cluster: Option<&Cluster>,
    claim: &Claim,
    seen: &TopicObserved,
    deleted: bool,
) -> TopicPlan {
    let defaults = cluster.and_then(|cluster| cluster.spec.topic_defaults.as_ref());
    let Claim { uid, owner } = claim;
    plan_topic(TopicObject { topic, uid, owner, deleted, was_ready: true, defaults }, seen)
}

/// What the operator asks for when it creates the topic of a valid Topic.
pub(super) fn desired(topic: &Topic, cluster: Option<&Cluster>) -> Option<v1::TopicWish> {
    planned_spec(&run(topic, cluster, ClusterGate::Open, None, false))
}

pub(super) fn is_on(settings: &HashMap<String, String>, key: &str) -> bool {
    settings.get(key).is_some_and(|value| value == "true")
}

fn claimed() -> v1::TopicState {
    let Claim { uid, owner } = steps::claim();
    v1::TopicState { claim: Some(v1::TopicClaim { uid, owner }), ..Default::default() }
}

/// The topic that exists once the object is applied. `None` if the object is invalid.
pub(super) fn applied(topic: &Topic, cluster: Option<&Cluster>) -> Option<v1::TopicState> {
    applied_with(topic, cluster, None)
}

/// [`applied`] for a topic that exists. A protected one has `former_default_ms`, the brokers' default retention before the change.
/// It keeps that and its protection, unless the object lifts it.
fn applied_with(
    topic: &Topic,
    cluster: Option<&Cluster>,
    former_default_ms: Option<u128>,
) -> Option<v1::TopicState> {
    let spec = desired(topic, cluster)?;
    let floor_ms = former_default_ms.filter(|_| !topic.spec.lifts_protection());
    let mut config = HashMap::from([
        ("cleanup.policy".to_owned(), "delete".to_owned()),
        ("retention.ms".to_owned(), default_retention_ms(cluster).max(floor_ms.unwrap_or(0)).to_string()),
    ]);
    config.extend(floor_ms.map(|_| (TOPIC_KEY.to_owned(), true.to_string())));
    let has_default_retention = !spec.config.contains_key("retention.ms");
    config.extend(spec.config);
    Some(v1::TopicState {
        name: spec.name,
        partitions: spec.partitions,
        config,
        has_default_retention,
        ..claimed()
    })
}

fn apply(old: Option<&Item<Topic>>, new: &Item<Topic>, all: &Manifests<'_>, findings: &mut Findings) {
    let Manifests { clusters, readers, protected, .. } = all;
    let cluster = clusters.after(&new.object);
    let before = old.and_then(|old| applied(&old.object, clusters.before(&old.object)));
    let plan = run(&new.object, cluster, clusters.gate(new, &new.object.needs()), before.as_ref(), false);
    if findings.add_if_blocked(&new.origin, &plan.verdict) {
        return;
    }
    // Most Topics of a repository stay as they are, and planning one is costly.
    let is_same = old.is_some_and(|old| {
        old.origin.id == new.origin.id && old.spec == new.spec && clusters.is_unchanged(&new.object)
    });
    let is_protected = before.as_ref().is_some_and(|before| is_on(&before.config, TOPIC_KEY));
    let former_default_ms =
        old.filter(|_| is_protected).map(|old| default_retention_ms(clusters.before(&old.object)));
    let after = if is_same { before.clone() } else { applied_with(&new.object, cluster, former_default_ms) };
    let Some(after) = after else { return };
    let invalid = tidemill_topic_config::apply(TopicConfig::default(), &after.config).err();
    let refusal =
        invalid.map(|error| error.message).or_else(|| readers.refusal(&new.object, before.as_ref(), &after));
    if let Some(why) = refusal {
        findings.add(&new.origin, Effect::Rejected, format!("InvalidSpec: {why}"));
        return;
    }
    if before.as_ref() != Some(&after) {
        findings.add_each(&new.origin, Effect::Advice, plan.warnings);
    }
    outages::of_topic(new, before.as_ref(), &after, clusters, findings);
    adoption::of_topic(old, new, &after, findings);
    let Some(old) = old else { return };
    let Some(before) = before else {
        let message = "it is invalid in the base, so the change may delete records";
        findings.add(&new.origin, Effect::UnknownDeletion, message).is_guess = true;
        return;
    };
    let settings = differences(&before.config, &after.config);
    let mut deleting = deleted_records(&before, &after);
    let waited = before.has_default_retention && stored(&before).cleanup.policy.deletes();
    if waited && readers.existing_queues(&new.object).next().is_some() {
        add_waiting_messages(&mut deleting, &stored(&after));
    }
    if !deleting.is_empty() {
        let protector = protected.of_topic(new, &before, &after);
        protection::report(&new.origin, protector, sentence(&deleting), findings).detail(settings);
    } else if old.spec == new.spec && !settings.is_empty() {
        let message = format!("the Cluster's defaults change topic {}", after.name);
        findings.add(&new.origin, Effect::Updated, message).detail(settings);
    }
    let knows_defaults = [clusters.before(&old.object).is_some(), cluster.is_some()];
    if deleting.is_empty() && depends_on_unknown_default([old, new], knows_defaults) {
        let message = "its Cluster is not among the manifests, so the change may lower its retention from or to a \
                       default that is not known";
        findings.add(&new.origin, Effect::UnknownDeletion, message).is_guess = true;
    }
    if after.partitions > before.partitions {
        let finding = report_moved_keys(&new.origin, [&before, &after], findings);
        finding.detail(readers.of(&new.object).map(|group| format!("{} reads it.", group.origin.id)));
    }
    super::exchanges::report_bindings(old, new, Topic::desired_bindings, findings);
}

/// Whether a limit gives way to a default or replaces one, so that it depends on that default whether records are deleted.
fn depends_on_unknown_default([old, new]: [&Item<Topic>; 2], [knows_old, knows_new]: [bool; 2]) -> bool {
    let may_be_lower = |field: &&str| match [old, new].map(|item| item.spec["retention"][*field].as_str()) {
        [Some(_), None] => !knows_new,
        [None, Some(limit)] => !knows_old && limit != "Unlimited",
        [Some(_), Some(_)] | [None, None] => false,
    };
    new.spec["cleanupPolicy"] != "Compact" && ["time", "bytes"].iter().any(may_be_lower)
}

/// What the new `topicDefaults` of a Cluster delete in a topic without limits of its own.
pub(super) fn deleted_by_defaults(old: &Cluster, new: &Cluster) -> Vec<Deletion> {
    let [before, after] = [old, new].map(|cluster| {
        let defaults = cluster.spec.topic_defaults.clone().unwrap_or_default();
        let time = defaults.retention_time.and_then(|time| time.millis().ok()).map(u128::from);
        let ms = time.unwrap_or_else(|| default_retention_ms(Some(cluster)));
        let retention_bytes = defaults.retention_bytes.and_then(|size| size.bytes().ok());
        (
            time,
            TopicConfig { retention_ms: i64::try_from(ms).ok(), retention_bytes, ..TopicConfig::default() },
        )
    });
    let mut deleting = deletions(&before.1, &after.1, Defaults::UNKNOWN);
    // A change of the brokers' own default has its own finding.
    deleting.retain(|deletion| deletion.key != "retention.ms" || before.0.or(after.0).is_some());
    deleting
}

/// The changes of the settings that delete records. Both topics name their retention, so no default is needed.
pub(super) fn deleted_records(before: &v1::TopicState, after: &v1::TopicState) -> Vec<Deletion> {
    let [old, new] = [before, after].map(|topic| predict(TopicConfig::default(), &topic.config));
    deletions(&old, &new, Defaults::UNKNOWN)
}

/// One line for each setting that differs, with durations and sizes in their units.
fn differences(before: &HashMap<String, String>, after: &HashMap<String, String>) -> Vec<String> {
    let shown = |key: &str, value: Option<&String>| match (value, Unit::of_key(key)) {
        (None, _) => "(default)".to_owned(),
        (Some(value), Some(_)) if value == "-1" => "unlimited".to_owned(),
        (Some(value), Some(unit)) => {
            value.parse().map_or_else(|_| value.clone(), |number| unit.format(number))
        }
        (Some(value), None) => value.clone(),
    };
    let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let changed = keys.into_iter().filter(|key| before.get(*key) != after.get(*key));
    changed
        .map(|key| format!("{key}: {} -> {}", shown(key, before.get(key)), shown(key, after.get(key))))
        .collect()
}

/// The share of keys whose hash has another remainder after a topic has grown, in percent.
fn moved_percent(before: u32, after: u32) -> u32 {
    fn gcd(a: u32, b: u32) -> u32 {
        if b == 0 { a } else { gcd(b, a % b) }
    }
    100 - 100 * gcd(after, before) / after
}

fn report_moved_keys<'a>(
    origin: &Origin,
    [before, after]: [&v1::TopicState; 2],
    findings: &'a mut Findings,
) -> &'a mut Finding {
    let message = format!(
        "topic {} grows from {} to {} partitions, which cannot be undone; about {}% of its keys move to \
         another partition: {}",
        after.name,
        before.partitions,
        after.partitions,
        moved_percent(before.partitions, after.partitions),
        order_of_moved_keys(&stored(after), after.partitions)
    );
    let finding = findings.add(origin, Effect::KeysMove, message);
    if [before, after].into_iter().any(|topic| stored(topic).cleanup.policy.compacts()) {
        let refusal = "It is compacted, so the change is refused if it has records. Then fill a new topic with `tidemill copy`.";
        finding.detail([refusal]);
    }
    finding
}

fn remove(old: &Item<Topic>, all: &Manifests<'_>, findings: &mut Findings) {
    let Manifests { clusters, readers, protected, .. } = all;
    let name = old.object.topic_name();
    if let Some(queue) = protected.reader_of(&old.object) {
        let message =
            format!("topic {name} is kept and no longer managed, because {queue} has deletion protection");
        findings.add(&old.origin, Effect::Retained, message);
        return;
    }
    // The topic keeps the protection that it has from the Cluster's default, even if the same change removes that.
    let cluster = clusters.before(&old.object).or_else(|| clusters.after(&old.object));
    let plan = run(&old.object, cluster, ClusterGate::Open, Some(&claimed()), true);
    let Some(TopicAction::Delete { purge_after_ms, if_empty, .. }) = plan.actions.first() else {
        findings.add(&old.origin, Effect::Retained, format!("topic {name} is kept, and no longer managed"));
        return;
    };
    let has_storage = |queue: &Item<ConsumerGroup>| queue.object.spec.storage.is_some();
    // Without `deleteOnAck`, nothing holds the deletion back until the queue's new spec is applied.
    let is_own = applied(&old.object, cluster).is_some_and(|t| is_on(&t.config, DELETE_ON_ACK));
    let heir = readers.of(&old.object).find(|queue| {
        let before = all.groups.old.get(&queue.origin.id);
        has_storage(queue)
            && queue.origin.id.namespace == old.origin.id.namespace
            && before.is_some_and(|before| is_own || has_storage(before))
    });
    let keeper = heir.map(|queue| format!("it is the storage of {}", queue.origin.id));
    if let Some(why) = keeper.or_else(|| all.keeps_topic(&old.object)) {
        findings.add(&old.origin, Effect::Retained, format!("topic {name} is kept, because {why}"));
        return;
    }
    let message = match purge_after_ms.unsigned_abs() {
        _ if *if_empty => format!("topic {name} is deleted as soon as it has no records"),
        0 => format!("topic {name} is deleted, and its records are purged at once"),
        ms => format!("topic {name} is deleted, and its records are purged after {}", format_millis(ms)),
    };
    let remaining = readers.of(&old.object).map(|group| format!("{} still reads it.", group.origin.id));
    findings.add(&old.origin, Effect::TopicDeleted, message).detail(remaining);
}
