//! What `topic alter` changed.

use std::collections::BTreeSet;

use tidemill_cli_common::error::CliError;
use tidemill_client::{Client, v1};
use tidemill_topic_config::{
    Defaults, add_waiting_messages, confirms, deleting_settings, deletions, described, predict,
};
use tidemill_types::{TopicConfig, growth::is_unordered, hold::RESTORE_HOLD, setting::sentence};

/// What cannot be undone in a requested change, if anything.
pub(super) async fn irreversible(
    client: &Client,
    name: &str,
    partitions: Option<u32>,
    requested: &[(String, String)],
) -> Result<Option<String>, CliError> {
    let request = v1::ListTopicsRequest { names: vec![name.to_owned()], ..v1::ListTopicsRequest::default() };
    let page = client.control().list_topics(request).await?;
    let Some(before) = page.topics.first() else { return Ok(None) };
    let old = described(&before.config);
    let after = predict(stored(before), requested.iter().map(|(key, value)| (key, value)));
    let named: Vec<&str> = requested.iter().map(|(key, _)| key.as_str()).collect();
    let limits = deleting_settings(&after);
    let release =
        (before.config.contains_key(RESTORE_HOLD) && !limits.is_empty() && confirms(&old, &after, &named))
            .then(|| format!("this releases the hold of topic {name}, so {}", sentence(&limits)));
    let change = consequence(before, partitions.unwrap_or(0), &after, Defaults::described(&page.defaults));
    Ok(change.into_iter().chain(release).reduce(|change, release| format!("{change}; {release}")))
}

/// A topic's effective settings, without its retention if that is the brokers' default.
pub fn stored(topic: &v1::TopicState) -> TopicConfig {
    let mut config = described(&topic.config);
    if topic.has_default_retention && topic.config.contains_key("retention.ms") {
        config.retention_ms = None;
    }
    config
}

/// What cannot be undone if a topic gets these partitions and the configuration `after`.
pub(crate) fn consequence(
    before: &v1::TopicState,
    partitions: u32,
    after: &TopicConfig,
    defaults: Defaults,
) -> Option<String> {
    let mut effects = Vec::new();
    if partitions > before.partitions {
        effects.push(format!(
            "the new partitions can never be removed, and keys move: {}",
            order_of_moved_keys(after, partitions)
        ));
    }
    let mut deleting = deletions(&described(&before.config), after, defaults);
    if before.waits_for_queues {
        add_waiting_messages(&mut deleting, after);
    }
    effects.extend((!deleting.is_empty()).then(|| sentence(&deleting)));
    (!effects.is_empty()).then(|| format!("in topic {}, {}", before.name, effects.join("; ")))
}

/// What happens to the keys that move when a topic with this configuration grows to `partitions`.
pub fn order_of_moved_keys(config: &TopicConfig, partitions: u32) -> &'static str {
    if is_unordered(config, partitions) {
        "the growth is unordered, so consumers can see a key's new records before its older ones"
    } else {
        "Tidemill's clients keep each key's order, but Kafka's clients and queues do not"
    }
}

/// One line for each change, and for each requested number that the cluster replaced.
pub(super) fn lines(before: &v1::Topic, after: &v1::Topic, requested: &[(String, String)]) -> Vec<String> {
    let mut lines = Vec::new();
    if before.partitions.len() != after.partitions.len() {
        lines.push(format!("partitions: {} -> {}", before.partitions.len(), after.partitions.len()));
    }
    for key in before.config.keys().chain(after.config.keys()).collect::<BTreeSet<_>>() {
        let [old, new] = [before, after]
            .map(|t| t.config.get(key).filter(|v| !v.is_empty()).map_or("unset", String::as_str));
        let wanted =
            requested.iter().rfind(|(name, _)| name == key).and_then(|(_, value)| value.parse::<u64>().ok());
        match wanted.filter(|wanted| new.parse::<u64>().is_ok_and(|new| new != *wanted)) {
            Some(wanted) => {
                lines
                    .push(format!("{key}: {old} -> {new} ({wanted} was clamped to what the cluster allows)"));
            }
            None if old != new => lines.push(format!("{key}: {old} -> {new}")),
            None => {}
        }
    }
    if lines.is_empty() {
        lines.push("nothing changed".to_owned());
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_retention_deletes_what_the_default_kept_for_a_queue() {
        let config = [("retention.ms".to_owned(), "100".to_owned())].into();
        let topic = v1::TopicState {
            config,
            has_default_retention: true,
            waits_for_queues: true,
            ..v1::TopicState::default()
        };
        let found = |retention_ms| {
            consequence(&topic, 0, &TopicConfig { retention_ms, ..stored(&topic) }, Defaults::new(100))
        };
        assert_eq!([found(None), found(Some(i64::MAX))], [None, None]);
        assert!(found(Some(200)).unwrap().ends_with("even if they still wait in a queue"));
    }

    #[test]
    fn only_more_partitions_and_deletions_are_irreversible() {
        let pair = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        let config =
            [("retention.ms", "100"), ("retention.bytes", ""), ("of.a.newer.broker", "1")].map(pair).into();
        let topic = v1::TopicState { config, partitions: 1, ..v1::TopicState::default() };
        for (partitions, setting, default_ms, expected) in [
            (2, ("roll.ms", "5"), 50, true),
            (1, ("retention.ms", "200"), 50, false),
            (0, ("retention.ms", "99"), 50, true),
            (0, ("retention.ms", ""), 50, true),
            (0, ("retention.ms", ""), 100, false),
        ] {
            let (key, value) = pair(setting);
            let after = predict(described(&topic.config), [(&key, &value)]);
            let found = consequence(&topic, partitions, &after, Defaults::new(default_ms));
            assert_eq!(found.is_some(), expected, "{setting:?}");
        }
    }
}
