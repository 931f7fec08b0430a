//! What a change of the Cluster does to the topics that no manifest here declares.

use std::collections::BTreeSet;

use serde_json::json;
use tidemill_crd::{Cluster, GROUP, Topic, VERSION, cluster::WhenDeleted, validation};
use tidemill_topic_config::{add_waiting_messages, described, predict};
use tidemill_types::{TopicConfig, protection::TOPIC_KEY, setting::sentence};

use super::{
    Comparison,
    counts::{Measure, Part},
    observation::{Observations, Role},
    topics,
};
use crate::{
    finding::Effect,
    objects::Item,
    topics::{desired, given_retention_ms, is_on},
};

/// The retention that a topic without one of its own has after the change, in ms.
pub(super) fn retention_after(comparison: &Comparison<'_>) -> Option<i64> {
    let [old, new] = comparison.clusters().map(|item| given_retention_ms(Some(&item?.object)));
    let built_in = u64::try_from(tidemill_runtime::defaults::RETENTION.as_millis()).ok();
    let ms = if old == new { comparison.state.retention_ms } else { new.or(built_in) };
    ms.map(|ms| i64::try_from(ms).unwrap_or(i64::MAX))
}

/// The settings of a Topic that sets nothing, on brokers with the default retention `retention_ms`.
fn defaults(cluster: Option<&Cluster>, retention_ms: Option<i64>) -> TopicConfig {
    let bare = validation::stored(&json!({
        "apiVersion": format!("{GROUP}/{VERSION}"), "kind": "Topic", "metadata": {"name": "any", "namespace": "any"},
        "spec": {"clusterRef": {"name": "any"}},
    }));
    let spec = serde_json::from_value::<Topic>(bare).ok().and_then(|topic| desired(&topic, cluster));
    predict(TopicConfig { retention_ms, ..TopicConfig::default() }, &spec.unwrap_or_default().config)
}

pub(super) fn compare(comparison: &Comparison<'_>, seen: &mut Observations) {
    match comparison.clusters() {
        [Some(old), Some(new)] if !comparison.refused.contains(&new.origin.id) => {
            follow_defaults(comparison, old, new, seen);
        }
        [Some(old), None] if comparison.state.is_complete() => {
            let part = match old.object.spec.storage_policy.when_deleted {
                WhenDeleted::Delete => Part::All,
                WhenDeleted::Retain => Part::Nothing,
            };
            let all = comparison.state.existing().into_iter().map(|topic| Measure::topic(topic, part));
            let observation = seen.add(&old.origin, Effect::ClusterDeleted, Role::Detail);
            observation.measures.extend(all);
            observation.records = Some(0);
        }
        _ => {}
    }
}

/// A broker shows only effective values, so a topic whose limit equals the old default is taken to follow that default.
fn follow_defaults(
    comparison: &Comparison<'_>,
    old: &Item<Cluster>,
    new: &Item<Cluster>,
    seen: &mut Observations,
) {
    let retention = comparison.state.retention_ms.map(|ms| i64::try_from(ms).unwrap_or(i64::MAX));
    let sides = [(old, retention), (new, retention_after(comparison))];
    // `topicDefaults` apply only to Topic objects, and the brokers' default applies to all topics.
    let of_objects = sides.map(|(cluster, retention)| defaults(Some(&cluster.object), retention));
    let of_others = sides.map(|(_, retention)| defaults(None, retention));
    let own_after = defaults(Some(&new.object), None);
    let declared = comparison.manifests.topics.new.values().filter(|item| comparison.includes(&item.object));
    let declared: BTreeSet<&str> = declared.map(|item| item.object.topic_name()).collect();
    let (mut measures, mut reasons) = (Vec::new(), BTreeSet::new());
    for live in comparison.state.existing().into_iter().filter(|live| !declared.contains(live.name.as_str()))
    {
        // It keeps the brokers' default, and refuses a lower one from `topicDefaults`.
        if is_on(&live.config, TOPIC_KEY) {
            continue;
        }
        let mut after = described(&live.config);
        for [before, default] in std::iter::once(&of_others).chain(live.claim.as_ref().map(|_| &of_objects)) {
            let now = described(&live.config);
            if now.retention_ms == before.retention_ms {
                after.retention_ms = default.retention_ms;
            }
            if now.retention_bytes == before.retention_bytes {
                after.retention_bytes = default.retention_bytes;
            }
        }
        let mut deleting = topics::deleted(live, &after);
        if live.waits_for_queues && live.claim.is_some() {
            add_waiting_messages(&mut deleting, &own_after);
        }
        if !deleting.is_empty() {
            measures.push(Measure::topic(live, Part::of(&deleting, &after)));
            reasons.insert(sentence(&deleting));
        }
    }
    if !measures.is_empty() {
        let message = format!(
            "in these topics, which no manifest here declares, {}, unless a topic sets the old default itself",
            reasons.into_iter().collect::<Vec<_>>().join("; ")
        );
        seen.add(&new.origin, Effect::RecordsDeleted, Role::Separate(message)).measures = measures;
    }
}
