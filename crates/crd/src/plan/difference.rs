//! What a Topic wishes against what the cluster has.

use std::collections::BTreeMap;

use tidemill_topic_config::{
    predict,
    roll::{roll_bytes, roll_ms},
};
use tidemill_types::{
    TopicConfig,
    protection::{RETENTION_FLOOR_KEY, TOPIC_KEY},
};

use super::{TopicObserved, TopicSeen};
use crate::topic::TopicConfigWish as TopicWish;

/// What a wish asks for that is not so, as `field: old -> new`.
pub(super) fn differences(wish: &TopicWish, topic: &TopicSeen, seen: &TopicObserved) -> Vec<String> {
    let mut out = Vec::new();
    if wish.partitions != topic.partitions {
        out.push(format!("partitions: {} -> {}", topic.partitions, wish.partitions));
    }
    let mut wanted = effective(wish, seen);
    wanted.extend(derived(wish, topic, &seen.defaults));
    // A topic that stays protected keeps the default retention that it had before the brokers lowered theirs.
    if let Some(floor) = topic.config.get(RETENTION_FLOOR_KEY)
        && wish.config.get(TOPIC_KEY).is_some_and(|on| on == "true")
        && !wish.config.contains_key("retention.ms")
    {
        wanted.extend([RETENTION_FLOOR_KEY, "retention.ms"].map(|key| (key.to_owned(), floor.clone())));
    }
    let mut keys: Vec<&String> = wanted.keys().chain(topic.config.keys()).collect();
    // Only a mirror sets these, and applying the topic again would not remove them.
    keys.retain(|key| !tidemill_types::mirror::MIRROR_KEYS.contains(&key.as_str()));
    keys.sort_unstable();
    keys.dedup();
    for key in keys {
        let (old, new) = (topic.config.get(key), wanted.get(key));
        let text =
            |v: Option<&String>| v.filter(|v| !v.is_empty()).map_or("(none)", String::as_str).to_owned();
        if text(old) != text(new) {
            out.push(format!("config.{key}: {} -> {}", text(old), text(new)));
        }
    }
    out
}

/// The values that brokers derive from the retention, whether or not the spec names them.
fn derived(
    wish: &TopicWish,
    topic: &TopicSeen,
    defaults: &BTreeMap<String, String>,
) -> Vec<(String, String)> {
    let number = |all: &BTreeMap<String, String>, key: &str| all.get(key)?.parse::<u64>().ok();
    let (config, mut all) = (predict(TopicConfig::default(), &wish.config), Vec::new());
    if let Some(default) = number(defaults, "roll.bytes") {
        all.push(("roll.bytes".to_owned(), roll_bytes(&config, default).to_string()));
    }
    if let Some((shown, retention)) = number(defaults, "roll.ms").zip(number(defaults, "retention.ms")) {
        // The default that brokers show is derived too. At one of its bounds, their own setting may be anywhere beyond it.
        let [lowest, highest] = [0, u64::MAX].map(|extreme| {
            let is_at_bound = roll_ms(&TopicConfig::default(), extreme, retention) == shown;
            roll_ms(&config, if is_at_bound { extreme } else { shown }, retention)
        });
        let stored = number(&topic.config, "roll.ms").unwrap_or(shown);
        all.push(("roll.ms".to_owned(), stored.max(lowest).min(highest).to_string()));
    }
    all
}

/// The wish with everything that it does not say, as the cluster will have it.
fn effective(wish: &TopicWish, seen: &TopicObserved) -> BTreeMap<String, String> {
    let mut all = seen.defaults.clone();
    all.extend(wish.config.iter().map(|(k, v)| (k.clone(), v.clone())));
    let number = |all: &BTreeMap<String, String>, key: &str| all.get(key).and_then(|v| v.parse::<u8>().ok());
    if let (Some(mut copies), Some(mut quorum)) = (number(&all, "copies"), number(&all, "ackQuorum")) {
        // Copies without a word on the quorum mean what they can mean; and a small cluster gives what it has.
        if !wish.config.contains_key("ackQuorum") {
            quorum = quorum.min(copies);
        }
        if let Some(max) = seen.max_copies {
            copies = copies.min(max);
            quorum = quorum.min(copies);
        }
        // The other way to say that there is no bound.
        all.entry("retention.bytes".to_owned()).and_modify(|v| {
            if v == "-1" {
                v.clear();
            }
        });
        all.insert("copies".to_owned(), copies.to_string());
        all.insert("ackQuorum".to_owned(), quorum.to_string());
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::ClusterGate;

    const HOUR_MS: u64 = 3_600_000;

    /// The differences of a topic that has the settings `stored`, on brokers with these two defaults.
    fn between(
        stored: &BTreeMap<String, String>,
        spec: &BTreeMap<String, String>,
        [roll, kept]: [u64; 2],
    ) -> Vec<String> {
        let shown = |own: &BTreeMap<String, String>| {
            let config = predict(TopicConfig::default(), own);
            let mut all = BTreeMap::from([("retention.ms".to_owned(), kept.to_string())]);
            all.extend(own.clone());
            all.insert("roll.ms".to_owned(), roll_ms(&config, roll, kept).to_string());
            all.insert("roll.bytes".to_owned(), roll_bytes(&config, 1 << 30).to_string());
            all
        };
        let topic = TopicSeen {
            id: 1,
            partitions: 1,
            config: shown(stored),
            claim: None,
            tombstone: None,
            without_owner: 0,
        };
        let seen = TopicObserved {
            gate: ClusterGate::Open,
            topic: None,
            defaults: shown(&BTreeMap::new()),
            max_copies: None,
        };
        let spec =
            TopicWish { name: "t".to_owned(), partitions: 1, config: spec.clone(), warnings: Vec::new() };
        differences(&spec, &topic, &seen)
    }

    #[test]
    fn what_brokers_derive_from_the_retention_is_no_difference() {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        for retention in ["-1", "60000", "86400000", "7776000000"] {
            let plain = BTreeMap::from([pair("retention.ms", retention)]);
            for more in [None, Some(pair("roll.ms", "1000")), Some(pair("retention.bytes", "8000000"))] {
                let spec = plain.clone().into_iter().chain(more).collect();
                for kept in [1, 168, 8_760] {
                    assert_eq!(
                        between(&spec, &spec, [24 * HOUR_MS, kept * HOUR_MS]),
                        [""; 0],
                        "{spec:?} {kept}"
                    );
                }
            }
            let own = plain.clone().into_iter().chain([pair("roll.ms", "999999999")]).collect();
            assert_eq!(between(&own, &plain, [24 * HOUR_MS, 168 * HOUR_MS]).len(), 1);
        }
    }
}
