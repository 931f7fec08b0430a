//! Finds the changes of a topic's settings that delete records sooner. The table names the function for each setting.

use tidemill_types::{
    TopicConfig,
    cleanup::{
        DELETE_HORIZON, MAX_COMPACTION_LAG, MIN_COMPACTION_LAG, MIN_DIRTY_PERMILLE, OVERFLOW_REJECT,
        RETENTION_OVERFLOW,
    },
    setting::{Deletion, is_lower, size_in_words},
    units::format_millis,
};

use crate::{TABLE, settings::DELETE_ON_ACK};

/// The defaults that the brokers' configuration chooses, as far as they decide what is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Defaults {
    /// The retention of a topic that has none of its own, in ms. If it is `None`, it may be anything.
    pub retention_ms: Option<u64>,
}

impl Defaults {
    /// For a caller that cannot know them. Every change that might delete records then counts as one that does.
    pub const UNKNOWN: Self = Self { retention_ms: None };

    /// Those of brokers with this `retention-ms`.
    #[must_use]
    pub const fn new(retention_ms: u64) -> Self {
        Self { retention_ms: Some(retention_ms) }
    }

    /// Those of a broker that describes a topic without settings with these effective values.
    pub fn described<'a>(values: impl IntoIterator<Item = (&'a String, &'a String)>) -> Self {
        let config = crate::predict(TopicConfig::default(), values);
        Self { retention_ms: config.retention_ms.map(i64::unsigned_abs) }
    }
}

/// A topic's configuration with the defaults that complete it.
#[derive(Clone, Debug)]
pub struct Effective {
    config: TopicConfig,
    defaults: Defaults,
}

impl Effective {
    /// Whether records are deleted at some age.
    fn expires(&self) -> bool {
        self.config.cleanup.policy.deletes() && self.config.retention_ms != Some(i64::MAX)
    }

    /// The retention time, unless it is a default that is not known.
    fn retention_ms(&self) -> Option<u64> {
        self.config.retention_ms.map(i64::unsigned_abs).or(self.defaults.retention_ms)
    }

    fn rejects(&self) -> bool {
        self.config.settings.get(RETENTION_OVERFLOW) == Some(OVERFLOW_REJECT)
    }

    /// The size beyond which a partition deletes its oldest records.
    fn kept_bytes(&self) -> Option<u64> {
        self.config.retention_bytes.filter(|_| self.config.cleanup.policy.deletes() && !self.rejects())
    }

    fn expiry(&self) -> String {
        let age = self.retention_ms().map_or_else(|| "the default retention".to_owned(), format_millis);
        format!("the records that are older than {age}")
    }

    fn number(&self, key: &str) -> Option<u64> {
        self.config.settings.parse(key)
    }
}

/// The changes from `old` to `new` that delete records sooner.
#[must_use]
pub fn deletions(old: &TopicConfig, new: &TopicConfig, defaults: Defaults) -> Vec<Deletion> {
    // The floor of `old` lasts for as long as the topic stays protected.
    let with_floor = Defaults { retention_ms: defaults.retention_ms.map(|ms| old.default_retention_ms(ms)) };
    let new =
        Effective { config: new.clone(), defaults: if new.is_protected() { with_floor } else { defaults } };
    let old = Effective { config: old.clone(), defaults: with_floor };
    TABLE.iter().filter_map(|row| row.deletes.between(row.setting.key, &old, &new)).collect()
}

/// Completes the `deletions` of a topic whose default retention has waited for its queues, and that gets the settings `new`. A
/// retention of its own does not wait, so it deletes sooner even if it is longer.
pub fn add_waiting_messages(deletions: &mut Vec<Deletion>, new: &TopicConfig) {
    let new = Effective { config: new.clone(), defaults: Defaults::UNKNOWN };
    if new.config.retention_ms.is_some() && new.expires() {
        let key = "retention.ms";
        deletions.retain(|deletion| deletion.key != key);
        let reason = format!("permanently deletes {}, even if they still wait in a queue", new.expiry());
        deletions.insert(0, Deletion { key, reason });
    }
}

/// Resets every setting that can delete records, and makes the retention unlimited, because its default is not.
pub fn keep_everything(config: &mut TopicConfig) {
    for row in TABLE.iter().filter(|row| row.deletes.change().is_some()) {
        row.store(config, None);
    }
    config.retention_ms = Some(i64::MAX);
}

/// What `config` deletes, now or later.
#[must_use]
pub fn deleting_settings(config: &TopicConfig) -> Vec<Deletion> {
    let mut keeping = config.clone();
    keep_everything(&mut keeping);
    let mut found = deletions(&keeping, config, Defaults::UNKNOWN);
    // The settings of compaction count only between two configurations that compact.
    keeping.cleanup.policy = config.cleanup.policy;
    for deletion in deletions(&keeping, config, Defaults::UNKNOWN) {
        if found.iter().all(|known| known.key != deletion.key) {
            found.push(deletion);
        }
    }
    found
}

/// Whether a request that names these keys, and changes `old` to `new`, confirms the settings of a held topic. It must name each
/// one that deletes. Those of `old` count too, because a later change could bring them back into effect.
#[must_use]
pub fn confirms(old: &TopicConfig, new: &TopicConfig, named: &[&str]) -> bool {
    // A rebuild has only guessed how long such a topic keeps its records.
    let is_decided =
        !old.is_unknown() || named.contains(&"retention.ms") || named.contains(&"cleanup.policy");
    is_decided
        && named.iter().any(|key| crate::Row::find(key).is_some())
        && [old, new].into_iter().flat_map(deleting_settings).all(|limit| named.contains(&limit.key))
}

fn excess(bytes: u64) -> String {
    format!("the oldest records of a partition that has more than {}", size_in_words(bytes))
}

pub(crate) fn cleanup_policy(old: &Effective, new: &Effective) -> Option<String> {
    let (before, after) = (old.config.cleanup.policy, new.config.cleanup.policy);
    let mut lost = Vec::new();
    if after.compacts() && !before.compacts() {
        lost.push("all but the last record of each key".to_owned());
    }
    if !before.deletes() {
        lost.extend(new.expires().then(|| new.expiry()));
        lost.extend(new.kept_bytes().map(excess));
    }
    (!lost.is_empty()).then(|| format!("permanently deletes {}", lost.join(", and ")))
}

// The other functions leave it to `cleanup_policy` to report what a new policy deletes.

pub(crate) fn retention_ms(old: &Effective, new: &Effective) -> Option<String> {
    let may_be_shorter = match (old.retention_ms(), new.retention_ms()) {
        (Some(old), Some(new)) => new < old,
        (old, new) => old != new,
    };
    (old.config.cleanup.policy.deletes() && new.expires() && may_be_shorter)
        .then(|| format!("permanently deletes {}", new.expiry()))
}

pub(crate) fn retention_bytes(old: &Effective, new: &Effective) -> Option<String> {
    let bytes = new.kept_bytes().filter(|_| old.config.cleanup.policy.deletes())?;
    is_lower(Some(bytes), old.config.retention_bytes)
        .then(|| format!("permanently deletes {}", excess(bytes)))
}

pub(crate) fn retention_overflow(old: &Effective, new: &Effective) -> Option<String> {
    let refused =
        old.rejects() && old.config.retention_bytes.is_some() && old.config.cleanup.policy.deletes();
    let bytes = new.kept_bytes().filter(|_| refused)?;
    Some(format!("permanently deletes {}, instead of refusing new ones", excess(bytes)))
}

/// The new value, if it is lower and the topic is compacted before and after the change.
fn lowered<N: PartialOrd + Copy>(
    old: &Effective,
    new: &Effective,
    value: impl Fn(&Effective) -> Option<N>,
) -> Option<N> {
    let compacts = old.config.cleanup.policy.compacts() && new.config.cleanup.policy.compacts();
    value(new).filter(|lower| compacts && is_lower(Some(*lower), value(old)))
}

pub(crate) fn dirty_ratio(old: &Effective, new: &Effective) -> Option<String> {
    lowered(old, new, |topic| topic.config.cleanup.min_dirty_permille.or(Some(MIN_DIRTY_PERMILLE))).map(
        |_| "starts compaction sooner, which permanently deletes the earlier records of each key".to_owned(),
    )
}

pub(crate) fn min_compaction_lag(old: &Effective, new: &Effective) -> Option<String> {
    let ms = lowered(old, new, |topic| topic.number(MIN_COMPACTION_LAG).or(Some(0)))?;
    let when = if ms == 0 { "at any age".to_owned() } else { format!("after {}", format_millis(ms)) };
    Some(format!("lets compaction permanently delete the earlier records of each key {when}"))
}

pub(crate) fn max_compaction_lag(old: &Effective, new: &Effective) -> Option<String> {
    // Kafka spells "no limit" as the largest number.
    let lag = |topic: &Effective| topic.number(MAX_COMPACTION_LAG).filter(|ms| *ms < i64::MAX.unsigned_abs());
    let after = format_millis(lowered(old, new, lag)?);
    Some(format!("makes compaction permanently delete the earlier records of each key after {after}"))
}

pub(crate) fn tombstone_retention(old: &Effective, new: &Effective) -> Option<String> {
    let default = u64::try_from(DELETE_HORIZON.as_millis()).ok();
    let ms = lowered(old, new, |topic| topic.config.cleanup.delete_horizon_ms.or(default))?;
    Some(format!("permanently deletes tombstones {} after they are compacted", format_millis(ms)))
}

pub(crate) fn delete_on_ack(old: &Effective, new: &Effective) -> Option<String> {
    let is_on = |topic: &Effective| topic.config.settings.parse(DELETE_ON_ACK) == Some(true);
    (is_on(new) && !is_on(old))
        .then(|| "permanently deletes the records that the topic's queues have settled".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply;

    const DEFAULTS: Defaults = Defaults::new(7_000);
    const FLOORED: &str = "deletion.protection=true annotation.retention.floor.ms=9000";

    fn with(config: TopicConfig, text: &str) -> TopicConfig {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        apply(config, &pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()).unwrap()
    }

    fn reported(stored: &str, given: &str, defaults: Defaults) -> String {
        let old = with(TopicConfig::default(), stored);
        let found = deletions(&old, &with(old.clone(), given), defaults);
        found.iter().map(|deletion| deletion.key).collect::<Vec<_>>().join(" ")
    }

    const CHANGES: &[(&str, &str, &str)] = &[
        ("", "retention.ms=6999", "retention.ms"),
        ("", "retention.ms=7000", ""),
        ("", "retention.ms=-1", ""),
        ("retention.ms=90000", "retention.ms=", "retention.ms"),
        ("retention.ms=-1", "retention.ms=", "retention.ms"),
        ("retention.ms=1000", "retention.ms=", ""),
        ("cleanup.policy=compact", "retention.ms=1 retention.bytes=1", ""),
        ("", "retention.bytes=5", "retention.bytes"),
        ("retention.bytes=5", "retention.bytes=6", ""),
        ("retention.bytes=5", "retention.bytes=", ""),
        ("", "retention.bytes=5 retention.overflow=reject", ""),
        ("retention.bytes=5 retention.overflow=reject", "retention.overflow=", "retention.overflow"),
        (
            "retention.bytes=5 retention.overflow=reject",
            "retention.overflow=drop-oldest retention.bytes=9",
            "retention.overflow",
        ),
        ("retention.bytes=5 retention.overflow=reject", "retention.overflow= retention.bytes=-1", ""),
        ("retention.overflow=reject", "retention.overflow=drop-oldest", ""),
        ("", "cleanup.policy=compact", "cleanup.policy"),
        ("cleanup.policy=compact", "cleanup.policy=", "cleanup.policy"),
        ("cleanup.policy=compact", "cleanup.policy=delete retention.ms=-1", ""),
        (
            "cleanup.policy=compact retention.ms=-1 retention.bytes=5",
            "cleanup.policy=delete",
            "cleanup.policy",
        ),
        ("cleanup.policy=compact,delete", "cleanup.policy=compact", ""),
        (
            "cleanup.policy=compact,delete min.compaction.lag.ms=5",
            "cleanup.policy= min.compaction.lag.ms=",
            "",
        ),
        ("cleanup.policy=compact min.compaction.lag.ms=5", "min.compaction.lag.ms=", "min.compaction.lag.ms"),
        ("cleanup.policy=compact min.compaction.lag.ms=5", "min.compaction.lag.ms=6", ""),
        ("cleanup.policy=compact", "max.compaction.lag.ms=5", "max.compaction.lag.ms"),
        ("cleanup.policy=compact", "max.compaction.lag.ms=9223372036854775807 min.compaction.lag.ms=0", ""),
        ("cleanup.policy=compact", "min.cleanable.dirty.ratio=0.1", "min.cleanable.dirty.ratio"),
        ("cleanup.policy=compact", "min.cleanable.dirty.ratio=0.9", ""),
        ("cleanup.policy=compact", "delete.retention.ms=0", "delete.retention.ms"),
        (
            "cleanup.policy=compact delete.retention.ms=86400001",
            "delete.retention.ms=",
            "delete.retention.ms",
        ),
        ("cleanup.policy=compact delete.retention.ms=5", "delete.retention.ms=", ""),
        ("", "delete.retention.ms=0 max.compaction.lag.ms=1", ""),
        ("", "delete.on.ack=true", "delete.on.ack"),
        ("delete.on.ack=true", "delete.on.ack=", ""),
        ("", "local.retention.ms=0 local.retention.bytes=0 offload.enabled=false", ""),
        (FLOORED, "roll.ms=1000", ""),
        (FLOORED, "retention.ms=8000", "retention.ms"),
        (FLOORED, "retention.ms=9000 deletion.protection=false", ""),
        (FLOORED, "deletion.protection=false", "retention.ms"),
        ("deletion.protection=true", "deletion.protection= roll.ms=1000 copies=1 read.only=true", ""),
    ];

    #[test]
    fn only_changes_that_delete_sooner_are_reported() {
        for (stored, given, keys) in CHANGES {
            assert_eq!(reported(stored, given, DEFAULTS), *keys, "{stored} -> {given}");
        }
    }

    #[test]
    fn any_retention_of_its_own_deletes_what_the_default_kept_for_queues() {
        for (given, expected) in [
            ("retention.ms=90000", 1),
            ("retention.ms=1", 1),
            ("retention.ms=-1", 0),
            ("retention.ms=1 cleanup.policy=compact", 1),
            ("roll.ms=1000", 0),
        ] {
            let new = with(TopicConfig::default(), given);
            let mut found = deletions(&TopicConfig::default(), &new, DEFAULTS);
            add_waiting_messages(&mut found, &new);
            assert_eq!(found.len(), expected, "{given}");
        }
    }

    #[test]
    fn every_setting_that_can_delete_has_an_example() {
        for row in TABLE.iter().filter(|row| row.deletes.change().is_some()) {
            assert!(CHANGES.iter().any(|(.., key)| *key == row.setting.key), "{}", row.setting.key);
        }
    }

    #[test]
    fn a_request_confirms_only_if_it_names_every_setting_that_deletes() {
        for (stored, given, expected) in [
            ("", "deletion.protection=true", false),
            ("", "retention.ms=5", true),
            ("", "cleanup.policy=compact", false),
            ("retention.bytes=5", "retention.ms=5", false),
            ("retention.bytes=5", "retention.ms=5 retention.bytes=", true),
            ("retention.ms=-1", "roll.ms=1000", true),
            ("retention.ms=-1", "", false),
            ("cleanup.policy=compact delete.retention.ms=0", "cleanup.policy=compact", false),
        ] {
            let old = with(TopicConfig::default(), stored);
            let named: Vec<&str> = given.split(' ').filter_map(|pair| pair.split('=').next()).collect();
            assert_eq!(confirms(&old, &with(old.clone(), given), &named), expected, "{stored} -> {given}");
        }
        let unknown = TopicConfig::unknown(TopicConfig::default().replication);
        assert_eq!(
            [["roll.ms"], ["retention.ms"]].map(|named| confirms(&unknown, &unknown, &named)),
            [false, true]
        );
    }

    #[test]
    fn an_unknown_default_may_be_longer_or_shorter() {
        for (stored, given, keys) in [
            ("", "retention.ms=90000", "retention.ms"),
            ("retention.ms=1", "retention.ms=", "retention.ms"),
            ("", "retention.ms=-1", ""),
            ("", "roll.ms=1000", ""),
        ] {
            assert_eq!(reported(stored, given, Defaults::UNKNOWN), keys, "{stored} -> {given}");
        }
    }

    #[test]
    fn no_configuration_deletes_less_than_one_that_keeps_everything() {
        for (stored, given, _) in CHANGES {
            let config = with(with(TopicConfig::default(), stored), given);
            let mut kept = config.clone();
            keep_everything(&mut kept);
            let unknown = TopicConfig::unknown(kept.replication);
            assert_eq!(deletions(&unknown, &kept, DEFAULTS), [], "{stored} -> {given}");
            assert_eq!((kept.roll_ms, kept.replication), (config.roll_ms, config.replication));
        }
    }
}
