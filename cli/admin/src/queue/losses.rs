//! Finds the changes of a queue's settings that can remove its messages, or the queue itself.

use tidemill_client::v1;

use super::numbers::total;
use crate::no_effect::Config;

/// What can be lost if `after` replaces all settings of a described queue.
pub(crate) fn of(queue: &v1::Queue, after: &Config<'_>) -> Option<String> {
    let (name, before) = (&queue.name, Config::new(&queue.settings));
    let messages = total(&queue.counts.unwrap_or_default());
    if let Some(cause) = deletes_queue(&before, after) {
        return Some(format!("{cause} deletes queue {name} when it is unused, with its {messages} messages"));
    }
    let cause = removes_messages(&queue.topics, &before, after).filter(|_| messages > 0)?;
    Some(format!("{cause} can remove some of the {messages} messages of queue {name}"))
}

fn limit(config: &Config<'_>, key: &str) -> u64 {
    config.get(key).and_then(|value| value.parse().ok()).unwrap_or(u64::MAX)
}

fn is_turned_on(before: &Config<'_>, after: &Config<'_>, key: &str) -> bool {
    after.get(key) == Some("true") && before.get(key) != Some("true")
}

fn has_dead_letters(config: &Config<'_>) -> bool {
    config.get("queue.dead.letter.topic").is_some() || config.get("queue.dead.letter.exchange").is_some()
}

fn drops_oldest(config: &Config<'_>) -> bool {
    let has_limit =
        config.get("queue.max.length").is_some() || config.get("queue.max.length.bytes").is_some();
    has_limit && config.get("queue.overflow").unwrap_or("drop-head") == "drop-head"
}

fn deletes_queue(before: &Config<'_>, after: &Config<'_>) -> Option<&'static str> {
    if limit(after, "queue.expires.ms") < limit(before, "queue.expires.ms") {
        Some("queue.expires.ms")
    } else {
        is_turned_on(before, after, "queue.auto.delete").then_some("queue.auto.delete")
    }
}

pub(crate) fn removes_messages(
    topics: &[String],
    before: &Config<'_>,
    after: &Config<'_>,
) -> Option<&'static str> {
    let is_lowered = |key: &str| limit(after, key) < limit(before, key);
    let filter = after.with_prefix("queue.filter.");
    let reads_less = after
        .get("queue.topics")
        .is_some_and(|list| topics.iter().any(|topic| !list.split(',').any(|kept| kept == topic.as_str())));
    [
        (is_lowered("queue.ttl.ms"), "a lower queue.ttl.ms"),
        (is_lowered("queue.max.length"), "a lower queue.max.length"),
        (is_lowered("queue.max.length.bytes"), "a lower queue.max.length.bytes"),
        (is_lowered("queue.max.deliveries") && !has_dead_letters(after), "a lower queue.max.deliveries"),
        (drops_oldest(after) && !drops_oldest(before), "queue.overflow=drop-head"),
        (has_dead_letters(before) && !has_dead_letters(after), "having no dead-letter topic or exchange"),
        (!filter.is_empty() && filter != before.with_prefix("queue.filter."), "a different filter"),
        (reads_less, "removing a topic from queue.topics"),
        (is_turned_on(before, after, "queue.allow.compacted"), "queue.allow.compacted"),
    ]
    .into_iter()
    .find_map(|(applies, cause)| applies.then_some(cause))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    fn settings(text: &str) -> HashMap<String, String> {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (format!("queue.{key}"), value.to_owned())).collect()
    }

    #[test]
    fn only_changes_that_can_lose_something_are_reported() {
        // The flags say whether an empty queue and one with a message are at risk.
        for (stored, given, expected) in [
            ("", "expires.ms=1000", [true, true]),
            ("", "auto.delete=true", [true, true]),
            ("expires.ms=1000", "expires.ms=", [false, false]),
            ("ttl.ms=5", "ttl.ms=6 lease.ms=1", [false, false]),
            ("ttl.ms=5", "ttl.ms=4", [false, true]),
            ("", "max.deliveries=1", [false, true]),
            ("dead.letter.topic=d", "max.deliveries=1", [false, false]),
            ("dead.letter.topic=d", "dead.letter.topic=", [false, true]),
            ("max.length=5 overflow=reject-publish", "overflow=", [false, true]),
            ("", "filter.header.a=1", [false, true]),
            ("filter.key=a", "filter.key=", [false, false]),
            ("topics=t", "topics=t,u", [false, false]),
            ("topics=t", "topics=u", [false, true]),
        ] {
            let (before, changes) = (settings(stored), settings(given));
            let after = Config::new(before.iter().chain(&changes));
            let reported = [0, 1].map(|available| {
                let queue = v1::Queue {
                    topics: vec!["t".to_owned()],
                    settings: before.clone(),
                    counts: Some(v1::QueueCounts { available, ..v1::QueueCounts::default() }),
                    ..v1::Queue::default()
                };
                of(&queue, &after).is_some()
            });
            assert_eq!(reported, expected, "{stored} -> {given}");
        }
    }
}
