//! Plans each Topic against the topic that the cluster really has.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_client::v1;
use tidemill_crd::{
    Topic,
    plan::{Claim, TopicAction},
};
use tidemill_topic_config::{Defaults, add_waiting_messages, deletions, described, predict};
use tidemill_types::{
    TopicConfig,
    protection::{QUEUE_KEY, TOPIC_KEY},
    setting::{Deletion, sentence},
    user::ResourceKind,
};

use super::{
    Comparison, clusters,
    counts::{Measure, Part},
    observation::{Observations, Role},
};
use crate::{
    finding::{Effect, ObjectId},
    objects::Item,
    steps,
    topics::{desired, is_on, run_as},
};

/// The settings that can come from a Cluster's `topicDefaults` and decide what is deleted.
const INHERITED: [&str; 3] = ["retention.ms", "retention.bytes", TOPIC_KEY];

/// Whether the base declares topics and the cluster has none of them. It is then probably another environment.
pub(super) fn is_foreign(comparison: &Comparison<'_>) -> bool {
    let state = &comparison.state;
    let base = comparison.manifests.topics.old.values().filter(|old| comparison.includes(&old.object));
    let mut names = base
        .map(|old| old.object.topic_name())
        .filter(|name| state.shows(ResourceKind::Topic, name))
        .peekable();
    names.peek().is_some() && !names.any(|name| state.topics.topics.contains_key(name))
}

pub(super) fn compare(comparison: &Comparison<'_>, seen: &mut Observations) {
    let change = comparison.manifests.topics;
    let is_foreign = is_foreign(comparison);
    let is_absent = |name: &str| !is_foreign && comparison.state.shows(ResourceKind::Topic, name);
    let mut base: BTreeMap<&str, Vec<&Item<Topic>>> = BTreeMap::new();
    for old in change.old.values().filter(|old| comparison.includes(&old.object)) {
        base.entry(old.object.topic_name()).or_default().push(old);
    }
    for new in change.new.values().filter(|new| comparison.applies(new, change)) {
        let name = new.object.topic_name();
        if let Some(live) = comparison.state.topics.topics.get(name) {
            let earlier = base.get(name).map_or(&[][..], Vec::as_slice);
            apply(comparison, earlier, new, live, seen);
        } else if is_absent(name) {
            seen.known.insert(new.origin.id.clone());
            absent(new, Effect::RecordsDeleted, seen);
        }
    }
    // An object that stays can be replaced, and an object that goes can have a successor. Its finding tells which it is.
    let kept: BTreeSet<_> =
        change.new.values().map(|new| (&new.origin.id, new.object.topic_name())).collect();
    for (name, items) in &base {
        for old in items.iter().filter(|old| !kept.contains(&(&old.origin.id, *name))) {
            match comparison.state.topics.topics.get(*name).filter(|live| live.tombstone.is_none()) {
                Some(live) => remove(comparison, old, live, seen),
                None if is_absent(name) => absent(old, Effect::TopicDeleted, seen),
                None => {}
            }
        }
    }
}

fn absent(item: &Item<Topic>, effect: Effect, seen: &mut Observations) {
    let observation = seen.add(&item.origin, effect, Role::Detail);
    observation.details.push(format!("The cluster has no topic {}.", item.object.topic_name()));
    observation.records = Some(0);
}

/// `earlier` has the objects of the base that declare the same topic.
fn apply(
    comparison: &Comparison<'_>,
    earlier: &[&Item<Topic>],
    new: &Item<Topic>,
    live: &v1::TopicState,
    seen: &mut Observations,
) {
    let clusters = comparison.manifests.clusters;
    let cluster = clusters.after(&new.object);
    let holder = earlier.iter().find(|old| claim_of(live, &old.origin.id).is_some());
    // The operator applies a successor's spec under the claim of the old object.
    let held = claim_of(live, holder.map_or(&new.origin.id, |old| &old.origin.id));
    let claim = held.unwrap_or_else(|| Claim { owner: new.origin.id.owner(), ..steps::claim() });
    let plan = run_as(&new.object, cluster, &claim, &comparison.state.topics.of(&live.name), false);
    if seen.add_if_rejected(&new.origin, &plan.verdict) {
        seen.known.insert(new.origin.id.clone());
        return;
    }
    let Some(mut settings) = desired(&new.object, cluster).map(|spec| spec.config) else { return };
    // A Cluster outside the manifests keeps its defaults, so what the topic has from them stays.
    let (mut knows_limits, mut inherits_default) = (true, false);
    if cluster.is_none()
        && let Some(before) = holder.and_then(|old| Some(desired(&old.object, None)?.config))
    {
        knows_limits = !before.contains_key("retention.bytes") || settings.contains_key("retention.bytes");
        for key in INHERITED.into_iter().filter(|key| !before.contains_key(*key)) {
            if key == "retention.ms" && live.has_default_retention {
                inherits_default = true;
            } else if let Some(value) = live.config.get(key) {
                settings.entry(key.to_owned()).or_insert_with(|| value.clone());
            }
        }
    }
    if earlier.is_empty() && new.spec["adoption"] == "Take" && claim_of(live, &new.origin.id).is_some() {
        let message = "the cluster already has this change, so it cannot show what the takeover has deleted";
        seen.add(&new.origin, Effect::NotChecked, Role::Separate(message.to_owned()));
    }
    if cluster.is_some() || (knows_limits && (settings.contains_key("retention.ms") || inherits_default)) {
        seen.known.insert(new.origin.id.clone());
    }
    if live.claim.is_none() {
        let verb = if live.tombstone.is_some() { "restores" } else { "adopts" };
        let line = format!("The cluster already has it, so the operator {verb} it with its records.");
        seen.add(&new.origin, Effect::Created, Role::Detail).details.push(line);
    }
    let is_protected = is_on(&live.config, TOPIC_KEY) && !new.object.spec.lifts_protection();
    let mut default_ms = clusters::retention_after(comparison);
    if is_protected {
        let floor_ms =
            comparison.state.retention_ms.map(|ms| described(&live.config).default_retention_ms(ms));
        default_ms = default_ms.max(floor_ms.and_then(|ms| i64::try_from(ms).ok()));
    }
    let own = predict(TopicConfig::default(), &settings);
    let after = TopicConfig { retention_ms: own.retention_ms.or(default_ms), ..own.clone() };
    let mut deleting = deleted(live, &after);
    if live.waits_for_queues {
        add_waiting_messages(&mut deleting, &own);
    }
    if deleting.is_empty() {
        // Counting every topic that does not change would cost a request for each.
        if holder.is_none_or(|old| old.spec != new.spec) {
            seen.add(&new.origin, Effect::RecordsDeleted, Role::Detail)
                .measures
                .push(Measure::topic(live, Part::Nothing));
        }
    } else if is_protected {
        let message =
            format!("DeletionProtected: {}, but the topic has deletion protection", sentence(&deleting));
        seen.add(&new.origin, Effect::Rejected, Role::Confirm(message));
    } else {
        let observation = seen.add(&new.origin, Effect::RecordsDeleted, Role::Confirm(sentence(&deleting)));
        observation.measures.push(Measure::topic(live, Part::of(&deleting, &after)));
        observation.details.extend(readers(comparison, live));
    }
}

/// The changes from a live topic's settings to `after` that delete records.
pub(super) fn deleted(live: &v1::TopicState, after: &TopicConfig) -> Vec<Deletion> {
    // With the effective retention, even if that is a floor, no default is needed.
    deletions(&predict(described(&live.config), &live.config), after, Defaults::UNKNOWN)
}

/// The topic's claim, if this object holds it.
fn claim_of(live: &v1::TopicState, id: &ObjectId) -> Option<Claim> {
    let v1::TopicClaim { uid, owner } = live.claim.clone()?;
    (owner == id.owner()).then_some(Claim { uid, owner })
}

fn readers(comparison: &Comparison<'_>, live: &v1::TopicState) -> Vec<String> {
    let line = |queue: &v1::Queue| {
        let protection = if is_on(&queue.settings, QUEUE_KEY) { ", and has deletion protection" } else { "" };
        format!("Queue {} reads it{protection}.", queue.name)
    };
    comparison.state.queues.values().filter(|queue| queue.topics.contains(&live.name)).map(line).collect()
}

fn remove(comparison: &Comparison<'_>, old: &Item<Topic>, live: &v1::TopicState, seen: &mut Observations) {
    let claim = claim_of(live, &old.origin.id).unwrap_or_else(steps::claim);
    // The same change may lift the protection before the object is removed, so the plan assumes that it does.
    let mut state = comparison.state.topics.of(&live.name);
    if let Some(topic) = &mut state.topic {
        topic.config.remove(TOPIC_KEY);
    }
    let plan = run_as(&old.object, None, &claim, &state, true);
    let observation = seen.add(&old.origin, Effect::TopicDeleted, Role::Detail);
    let part = match plan.actions.first() {
        Some(TopicAction::Delete { if_empty: false, .. }) => Part::All,
        Some(_) => Part::Nothing,
        None => {
            observation.details.push("In the cluster, this object does not manage the topic.".to_owned());
            Part::Nothing
        }
    };
    if is_on(&live.config, TOPIC_KEY) {
        observation.details.push("The topic is kept as long as it has its deletion protection.".to_owned());
    }
    observation.details.extend(readers(comparison, live));
    observation.measures.push(Measure::topic(live, part));
}
