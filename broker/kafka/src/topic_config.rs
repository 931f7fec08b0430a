//! Kafka's topic configuration in terms of the core's.

use std::collections::{BTreeMap, HashMap};

use tidemill_broker_core::{
    limits, quoted,
    topic_settings::{OWNER_PARTITIONS, is_annotation},
};
use tidemill_kafka_wire::Code;
use tidemill_types::{CleanupPolicy, TopicConfig, mirror::MIRROR_KEYS};

use crate::{annotations, codes::Refusal, confluent, replicas};

/// The name of the annotation that has a key's text starts with this.
const ANNOTATED: &str = "config.";
const MIN_IN_SYNC: &str = "min.insync.replicas";
const COMPRESSION_TYPES: [&str; 6] = ["producer", "uncompressed", "gzip", "lz4", "snappy", "zstd"];
const UNLIMITED: &str = "9223372036854775807";
/// The longest `delete.retention.ms` of the core: 10 years.
const MAX_DELETE_RETENTION_MS: u64 = 10 * 366 * 24 * 3_600_000;

/// Kafka's keys that have an equivalent, and its name.
const MAPPED: [(&str, &str); 8] = [
    ("cleanup.policy", "cleanup.policy"),
    ("delete.retention.ms", "delete.retention.ms"),
    ("max.message.bytes", "max.message.bytes"),
    ("min.cleanable.dirty.ratio", "min.cleanable.dirty.ratio"),
    ("retention.bytes", "retention.bytes"),
    ("retention.ms", "retention.ms"),
    ("segment.bytes", "roll.bytes"),
    ("segment.ms", "roll.ms"),
];

/// Keys that tune how Kafka stores a topic. They are accepted and read back, and have no effect.
const IGNORED: [&str; 19] = [
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "errors.deadletterqueue.group.enable",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "follower.replication.throttled.replicas",
    "index.interval.bytes",
    "leader.replication.throttled.replicas",
    "message.downconversion.enable",
    "message.format.version",
    "preallocate",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
    "segment.index.bytes",
    "segment.jitter.ms",
    "unclean.leader.election.enable",
];

/// Keys that promise behaviour which Tidemill has only for one value.
const FIXED: [(&str, &str); 6] = [
    ("message.timestamp.after.max.ms", UNLIMITED),
    ("message.timestamp.before.max.ms", UNLIMITED),
    ("message.timestamp.difference.max.ms", UNLIMITED),
    ("remote.log.copy.disable", "false"),
    ("remote.log.delete.on.disable", "false"),
    ("remote.storage.enable", "false"),
];

/// Keys that the core has under the same name, with Kafka's default. That value leaves the key unset.
const SETTINGS: [(&str, &str); 5] = [
    ("local.retention.bytes", "-2"),
    ("local.retention.ms", "-2"),
    ("max.compaction.lag.ms", UNLIMITED),
    ("message.timestamp.type", "CreateTime"),
    ("min.compaction.lag.ms", "0"),
];

/// The replication settings, which Kafka clients can read but not lower.
const READ_ONLY: [&str; 3] = ["ackQuorum", "copies", tidemill_types::hold::RESTORE_HOLD];

/// One key as Kafka clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) value: String,
    /// The topic sets it.
    pub(crate) is_set: bool,
    pub(crate) read_only: bool,
}

impl Entry {
    pub(crate) fn fixed(value: impl Into<String>) -> Self {
        Self { value: value.into(), is_set: false, read_only: true }
    }

    /// Kafka's number for where the value comes from: the topic, or the default.
    pub(crate) fn source(&self) -> i8 {
        if self.is_set { 1 } else { 5 }
    }
}

fn invalid(key: &str, value: &str, allowed: &str) -> Refusal {
    Refusal(Code::INVALID_CONFIG, format!("invalid {key} {}: expected {allowed}", quoted(value)))
}

/// Kafka's name and the core's for a key that has an equivalent. `key` may be either.
fn mapping(key: &str) -> Option<(&'static str, &'static str)> {
    MAPPED.into_iter().find(|(kafka, own)| key == *kafka || key == *own)
}

/// The other name of a key that has two.
fn alias(key: &str) -> Option<&'static str> {
    let (kafka, own) = mapping(key)?;
    [kafka, own].into_iter().find(|name| *name != key)
}

/// Whether Kafka, or Confluent's broker, has this setting under one of its names.
pub(crate) fn is_kafkas(key: &str) -> bool {
    mapping(key).is_some()
        || key == MIN_IN_SYNC
        || IGNORED.contains(&key)
        || FIXED.iter().chain(&SETTINGS).chain(&confluent::FIXED).any(|(known, _)| *known == key)
        || confluent::own_key(key).is_some()
}

/// Checks the type of a value that has no effect.
fn check_ignored(key: &str, value: &str) -> Result<(), Refusal> {
    let (is_valid, allowed) = match key {
        "compression.type" => (COMPRESSION_TYPES.contains(&value), COMPRESSION_TYPES.join(", ")),
        _ if key == "preallocate" || key.ends_with(".enable") => {
            (value.to_ascii_lowercase().parse::<bool>().is_ok(), "true or false".to_owned())
        }
        _ if key == "message.format.version" || key.ends_with(".throttled.replicas") => return Ok(()),
        _ => (value.parse::<i64>().is_ok(), "a number".to_owned()),
    };
    if is_valid { Ok(()) } else { Err(invalid(key, value, &allowed)) }
}

/// The core's changes for Kafka's. `None` resets a key. `current` is the topic's configuration, or the default one.
pub(crate) fn translate(
    changes: &[(String, Option<String>)],
    current: &TopicConfig,
) -> Result<HashMap<String, String>, Refusal> {
    let mut out = HashMap::new();
    for (key, value) in changes {
        if is_annotation(key) || key == OWNER_PARTITIONS {
            return Err(Refusal(Code::INVALID_CONFIG, format!("{} cannot be changed here", quoted(key))));
        }
        if let Some(own) = confluent::own_key(key) {
            let text = confluent::own_value(key, value.as_deref(), current.settings.get(own));
            let text =
                text.map_err(|allowed| invalid(key, value.as_deref().unwrap_or_default(), &allowed))?;
            // A value for the core's key wins over Confluent's. A key that is not set needs no reset.
            if !changes.iter().any(|(other, value)| other == own && value.is_some())
                && (!text.is_empty() || current.settings.get(own).is_some())
            {
                out.insert(own.to_owned(), text.to_owned());
            }
            continue;
        }
        // `AlterConfigs` resets every key that it does not name.
        if value.is_none() && changes.iter().any(|(other, _)| confluent::own_key(other) == Some(key)) {
            continue;
        }
        let mapped = mapping(key).map(|(_, own)| own);
        let Some(value) = value
            .as_deref()
            .map(str::trim)
            .filter(|value| !SETTINGS.iter().any(|(k, default)| k == key && default == value))
        else {
            // Resetting any other key succeeds, because MirrorMaker resets all that it does not set.
            if mapped.is_some() || current.settings.get(key).is_some() {
                out.insert(mapped.unwrap_or(key).to_owned(), String::new());
            }
            continue;
        };
        if let Some(own) = mapped {
            out.insert(own.to_owned(), convert(key, value)?);
        } else if let Some((_, only)) = FIXED.iter().chain(&confluent::FIXED).find(|(fixed, _)| fixed == key)
        {
            if !value.eq_ignore_ascii_case(only) {
                let only = if only.is_empty() { "no text" } else { only };
                return Err(invalid(key, value, &format!("{only}, the only value that Tidemill supports")));
            }
        } else if key == MIN_IN_SYNC {
            let least = value.parse::<u8>().ok().filter(|n| *n > 0);
            let least = least.ok_or_else(|| invalid(key, value, "1 to the replication factor"))?;
            if least > current.replication.ack_quorum {
                out.insert("ackQuorum".to_owned(), least.to_string());
            }
            // The broker's `max-copies` has lowered the copies, and lowers both values again.
            let factor = replicas::factor(current);
            if least > current.replication.copies && least <= factor {
                out.insert("copies".to_owned(), factor.to_string());
            }
        } else if READ_ONLY.contains(&key.as_str()) {
            return Err(Refusal(
                Code::INVALID_CONFIG,
                format!("{key} is read-only here; use `tidemill topic alter`"),
            ));
        } else if IGNORED.contains(&key.as_str()) {
            check_ignored(key, value)?;
        } else {
            out.insert(key.clone(), value.to_owned());
        }
    }
    Ok(out)
}

/// Brings a value into the core's range where that keeps its meaning.
fn convert(key: &str, value: &str) -> Result<String, Refusal> {
    let number = || value.parse::<i64>().map_err(|_| invalid(key, value, "a number"));
    let within = |min: u64, max: u64| match u64::try_from(number()?) {
        Ok(n) => Ok(n.clamp(min, max).to_string()),
        Err(_) => Err(invalid(key, value, "0 or above")),
    };
    match key {
        "retention.ms" if number()? < -1 => Err(invalid(key, value, "-1 or above")),
        "retention.ms" if number()? < 0 || number()?.unsigned_abs() > limits::MAX_MS => Ok("-1".to_owned()),
        "retention.bytes" if number()? < 0 => Ok("-1".to_owned()),
        "retention.ms" | "retention.bytes" => within(1, u64::MAX),
        "delete.retention.ms" => within(0, MAX_DELETE_RETENTION_MS),
        "segment.bytes" => within(limits::MIN_ROLL_BYTES, limits::MAX_ROLL_BYTES),
        "segment.ms" => within(limits::MIN_ROLL_MS, limits::MAX_MS),
        "min.cleanable.dirty.ratio" => {
            value.parse::<f64>().map(|ratio| format!("{ratio:.3}")).map_err(|_| invalid(key, value, "0 to 1"))
        }
        _ if value.is_empty() => Err(invalid(key, value, "a value")),
        _ => Ok(value.to_owned()),
    }
}

/// The value that a topic stores for a key, if it has one. An annotation applies for as long as this stays the same.
fn stored_value(config: &TopicConfig, key: &str) -> Option<String> {
    match mapping(key).map_or(key, |(_, own)| own) {
        "cleanup.policy" => match config.cleanup.policy {
            CleanupPolicy::Delete => None,
            CleanupPolicy::Compact => Some("compact".to_owned()),
            CleanupPolicy::CompactAndDelete => Some("compact,delete".to_owned()),
        },
        "delete.retention.ms" => config.cleanup.delete_horizon_ms.map(|n| n.to_string()),
        "max.message.bytes" => config.max_message_bytes.map(|n| n.to_string()),
        "min.cleanable.dirty.ratio" => config.cleanup.min_dirty_permille.map(|n| n.to_string()),
        "retention.bytes" => config.retention_bytes.map(|n| n.to_string()),
        "retention.ms" => config.retention_ms.map(|n| n.to_string()),
        "roll.bytes" => config.roll_bytes.map(|n| n.to_string()),
        "roll.ms" => config.roll_ms.map(|n| n.to_string()),
        MIN_IN_SYNC => Some(config.replication.ack_quorum.to_string()),
        own => config.settings.get(confluent::own_key(own).unwrap_or(own)).map(str::to_owned),
    }
}

/// Adds the changes that make the `given` values read back as they were written. `after` is the configuration with the other
/// changes, and `effective` has its effective values.
pub(crate) fn annotate(
    changes: &mut HashMap<String, String>,
    given: &[(String, Option<String>)],
    after: &TopicConfig,
    effective: &HashMap<String, String>,
) {
    let shown = without_annotations(after, effective);
    for (key, value) in given {
        if let Some(alias) = alias(key) {
            annotations::remove(changes, after, &format!("{ANNOTATED}{alias}"));
        }
        let name = format!("{ANNOTATED}{key}");
        match value {
            Some(text) if shown.get(key).is_none_or(|entry| !entry.is_set || entry.value != *text) => {
                annotations::set(changes, &name, &stored_value(after, key).unwrap_or_default(), text);
            }
            _ => annotations::remove(changes, after, &name),
        }
    }
}

/// The `min.insync.replicas` that a topic shows.
pub(crate) fn min_in_sync(config: &TopicConfig) -> u8 {
    let current = stored_value(config, MIN_IN_SYNC).unwrap_or_default();
    let text = annotations::read(config, &format!("{ANNOTATED}{MIN_IN_SYNC}"), &current);
    text.and_then(|text| text.trim().parse::<u8>().ok()).unwrap_or(1)
}

/// A topic's keys, from its stored configuration and the core's effective values.
pub(crate) fn describe(stored: &TopicConfig, effective: &HashMap<String, String>) -> BTreeMap<String, Entry> {
    let mut entries = without_annotations(stored, effective);
    for name in annotations::names(stored) {
        let Some(key) = name.strip_prefix(ANNOTATED) else { continue };
        let current = stored_value(stored, key).unwrap_or_default();
        let Some(text) = annotations::read(stored, name, &current) else { continue };
        if let Some(other) = alias(key).and_then(|alias| entries.get_mut(alias)) {
            other.is_set = false;
        }
        entries.insert(key.to_owned(), Entry { value: text.to_owned(), is_set: true, read_only: false });
    }
    entries
}

fn without_annotations(stored: &TopicConfig, effective: &HashMap<String, String>) -> BTreeMap<String, Entry> {
    let constants =
        FIXED.into_iter().chain(SETTINGS).chain([("compression.type", "producer"), (MIN_IN_SYNC, "1")]);
    let mut entries: BTreeMap<String, Entry> = constants
        .map(|(key, value)| (key.to_owned(), Entry { read_only: false, ..Entry::fixed(value) }))
        .collect();
    // Pins are shown as replica lists.
    for (key, value) in effective.iter().filter(|(key, _)| *key != OWNER_PARTITIONS && !is_annotation(key)) {
        let name = mapping(key).map_or(key.as_str(), |(kafka, _)| kafka);
        let own = stored_value(stored, key);
        let is_set = own.is_some();
        let value = match own {
            // The effective value also depends on the retention.
            Some(own) if key.starts_with("roll.") => own,
            _ if value.is_empty() => "-1".to_owned(),
            _ => value.clone(),
        };
        let read_only = READ_ONLY.contains(&name) || MIRROR_KEYS.contains(&name);
        entries.insert(name.to_owned(), Entry { value, is_set, read_only });
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(key: &str, value: Option<&str>) -> Result<Vec<(String, String)>, Refusal> {
        let changes = [(key.to_owned(), value.map(str::to_owned))];
        Ok(translate(&changes, &TopicConfig::default())?.into_iter().collect())
    }

    #[test]
    fn the_manual_lists_the_ignored_keys() {
        crate::ignored_page::assert_lists("Kafka topics", IGNORED);
    }

    #[test]
    fn values_are_mapped_clamped_or_ignored() {
        for (key, value, expected) in [
            ("retention.ms", Some(UNLIMITED), Some(("retention.ms", "-1"))),
            ("retention.ms", Some("0"), Some(("retention.ms", "1"))),
            ("segment.bytes", Some("1024"), Some(("roll.bytes", "1048576"))),
            ("segment.ms", None, Some(("roll.ms", ""))),
            ("min.cleanable.dirty.ratio", Some("1.0E-2"), Some(("min.cleanable.dirty.ratio", "0.010"))),
            ("min.insync.replicas", Some("3"), Some(("ackQuorum", "3"))),
            ("min.insync.replicas", Some("1"), None),
            ("message.timestamp.type", Some("CreateTime"), None),
            ("flush.ms", Some("5"), None),
            ("errors.deadletterqueue.group.enable", Some("true"), None),
            ("anything", None, None),
        ] {
            let expected = Vec::from_iter(expected.map(|(k, v)| (k.to_owned(), v.to_owned())));
            assert_eq!(one(key, value), Ok(expected), "{key}");
        }
    }

    /// The keys that read back as set after `given`, if the core stores `config` and shows `effective`.
    fn read_back(
        given: &[(&str, &str)],
        config: &mut TopicConfig,
        effective: &[(&str, &str)],
    ) -> Vec<String> {
        let given: Vec<_> = given.iter().map(|(k, v)| ((*k).to_owned(), Some((*v).to_owned()))).collect();
        let effective: HashMap<_, _> =
            effective.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let mut changes = HashMap::new();
        annotate(&mut changes, &given, config, &effective);
        for (key, value) in changes {
            config.settings.set(&key, Some(value).filter(|value| !value.is_empty()));
        }
        let set = describe(config, &effective).into_iter().filter(|(_, entry)| entry.is_set);
        set.map(|(key, entry)| format!("{key}={}", entry.value)).collect()
    }

    #[test]
    fn a_value_reads_back_as_it_was_written_until_another_front_changes_it() {
        let mut config = TopicConfig { retention_ms: Some(1), ..TopicConfig::default() };
        let given = [("flush.ms", "5"), ("min.insync.replicas", "2"), ("retention.ms", "0")];
        let found = read_back(&given, &mut config, &[("retention.ms", "1")]);
        assert_eq!(found, ["flush.ms=5", "min.insync.replicas=2", "retention.ms=0"]);
        config.retention_ms = Some(9);
        config.replication.ack_quorum = 1;
        assert_eq!(read_back(&[], &mut config, &[("retention.ms", "9")]), ["flush.ms=5", "retention.ms=9"]);
    }

    #[test]
    fn a_key_with_two_names_reads_back_under_the_last_one_used() {
        let stored = TopicConfig { roll_ms: Some(5_000), ..TopicConfig::default() };
        let (mut config, raised) = (stored.clone(), [("roll.ms", "18900000")]);
        assert_eq!(read_back(&[("roll.ms", "5000")], &mut config, &raised), ["roll.ms=5000"]);
        assert_eq!(read_back(&[("segment.ms", "5000")], &mut config, &raised), ["segment.ms=5000"]);
        assert_eq!(config, stored, "a value that reads back needs no annotation");
    }

    #[test]
    fn a_mirror_can_read_the_digest_of_a_promotion_and_no_tool_tries_to_change_it() {
        let key = tidemill_types::mirror::MIRROR_DIGEST;
        let mut config = TopicConfig::default();
        config.settings.set(key, Some("abc".to_owned()));
        let entries = describe(&config, &HashMap::from([(key.to_owned(), "abc".to_owned())]));
        assert_eq!(entries[key], Entry { value: "abc".to_owned(), is_set: true, read_only: true });
    }

    #[test]
    fn a_promise_that_cannot_be_kept_is_refused_by_name() {
        for (key, value) in [
            ("remote.storage.enable", "true"),
            ("copies", "1"),
            ("retention.ms", "soon"),
            ("retention.ms", "-2"),
            ("segment.ms", "-5"),
            ("compression.type", "zip"),
            ("annotation.a", "b"),
        ] {
            let Refusal(code, why) = one(key, Some(value)).unwrap_err();
            assert!(code == Code::INVALID_CONFIG && why.contains(key), "{why}");
        }
    }
}
