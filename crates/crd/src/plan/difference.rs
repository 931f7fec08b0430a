//! What a Topic wishes against what the cluster has.

use std::collections::BTreeMap;

use super::{TopicObserved, TopicSeen};
use crate::topic::TopicConfigWish as TopicWish;

/// What a wish asks for that is not so, as `field: old -> new`.
pub(super) fn differences(wish: &TopicWish, topic: &TopicSeen, seen: &TopicObserved) -> Vec<String> {
    let mut out = Vec::new();
    if wish.partitions != topic.partitions {
        out.push(format!("partitions: {} -> {}", topic.partitions, wish.partitions));
    }
    let wanted = effective(wish, seen);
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
