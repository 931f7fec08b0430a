//! What `topic alter` changed.

use std::collections::{BTreeSet, HashMap};

use tidemill_client::v1;

/// What cannot be undone in a requested change, if anything.
pub(super) fn irreversible(
    before: &v1::Topic,
    partitions: Option<u32>,
    requested: &[(String, String)],
) -> Option<String> {
    let grows = partitions.is_some_and(|n| n as usize > before.partitions.len());
    consequence(&before.name, &before.config, grows, requested)
}

/// As [`irreversible`], for a topic with `config`. With `grows`, the change adds partitions.
pub(crate) fn consequence(
    topic: &str,
    config: &HashMap<String, String>,
    grows: bool,
    requested: &[(String, String)],
) -> Option<String> {
    let wanted = |key: &str| requested.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.as_str());
    let stored = |key: &str| config.get(key).map_or("", String::as_str);
    let limit = |value: &str| value.parse::<u64>().unwrap_or(u64::MAX);
    let is_lowered = |key: &str| wanted(key).is_some_and(|value| limit(value) < limit(stored(key)));
    let old = stored("cleanup.policy");
    let new = wanted("cleanup.policy").map_or(old, |value| if value.is_empty() { "delete" } else { value });
    let rejects = wanted("retention.overflow").unwrap_or(stored("retention.overflow")) == "reject";
    let keeps_less =
        !old.contains("delete") || is_lowered("retention.ms") || is_lowered("retention.bytes") && !rejects;
    let effects: Vec<&str> = [
        (grows, "adds partitions that can never be removed"),
        (new.contains("delete") && keeps_less, "permanently deletes the records beyond the retention"),
        (
            new.contains("compact") && !old.contains("compact"),
            "permanently deletes all but the last record of each key",
        ),
    ]
    .into_iter()
    .filter_map(|(applies, effect)| applies.then_some(effect))
    .collect();
    (!effects.is_empty()).then(|| format!("this change of topic {topic} {}", effects.join(", and ")))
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
    fn only_more_partitions_and_deletions_are_irreversible() {
        let pair = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        let config =
            [("cleanup.policy", "delete"), ("retention.ms", "100"), ("retention.bytes", "")].map(pair).into();
        let topic = v1::Topic { config, partitions: vec![v1::Partition::default()], ..v1::Topic::default() };
        for (partitions, setting, expected) in [
            (Some(2), ("roll.ms", "5"), true),
            (Some(1), ("retention.ms", "200"), false),
            (None, ("retention.ms", "-1"), false),
            (None, ("retention.ms", "99"), true),
            (None, ("retention.bytes", "1024"), true),
            (None, ("cleanup.policy", "compact"), true),
        ] {
            assert_eq!(irreversible(&topic, partitions, &[pair(setting)]).is_some(), expected, "{setting:?}");
        }
    }
}
