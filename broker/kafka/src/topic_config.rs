//! Kafka's topic configuration in terms of the core's.

use std::collections::{BTreeMap, HashMap};

use tidemill_broker_core::{limits, quoted};
use tidemill_kafka_wire::Code;
use tidemill_types::{CleanupPolicy, TopicConfig};

use crate::codes::Refusal;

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

/// Keys that tune how Kafka stores a topic. They are accepted and have no effect.
const IGNORED: [&str; 16] = [
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "file.delete.delay.ms",
    "flush.messages",
    "flush.ms",
    "follower.replication.throttled.replicas",
    "index.interval.bytes",
    "leader.replication.throttled.replicas",
    "message.downconversion.enable",
    "message.format.version",
    "preallocate",
    "segment.index.bytes",
    "segment.jitter.ms",
    "unclean.leader.election.enable",
];

/// Keys that promise behaviour which Tidemill has only for one value.
const FIXED: [(&str, &str); 7] = [
    ("max.compaction.lag.ms", UNLIMITED),
    ("message.timestamp.after.max.ms", UNLIMITED),
    ("message.timestamp.before.max.ms", UNLIMITED),
    ("message.timestamp.difference.max.ms", UNLIMITED),
    ("remote.log.copy.disable", "false"),
    ("remote.log.delete.on.disable", "false"),
    ("remote.storage.enable", "false"),
];

/// Keys that the core has under the same name, with Kafka's default. That value leaves the key unset.
const SETTINGS: [(&str, &str); 4] = [
    ("local.retention.bytes", "-2"),
    ("local.retention.ms", "-2"),
    ("message.timestamp.type", "CreateTime"),
    ("min.compaction.lag.ms", "0"),
];

/// The replication settings, which Kafka clients can read but not lower.
const READ_ONLY: [&str; 2] = ["ackQuorum", "copies"];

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

/// The core's changes for Kafka's. `None` resets a key. `current` is the topic's configuration, or the default one.
pub(crate) fn translate(
    changes: &[(String, Option<String>)],
    current: &TopicConfig,
) -> Result<HashMap<String, String>, Refusal> {
    let mut out = HashMap::new();
    for (key, value) in changes {
        let mapped = MAPPED.iter().find(|(kafka, _)| kafka == key).map(|(_, own)| *own);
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
        } else if let Some((_, only)) = FIXED.iter().find(|(fixed, _)| fixed == key) {
            if !value.eq_ignore_ascii_case(only) {
                return Err(invalid(key, value, &format!("{only}, the only value that Tidemill supports")));
            }
        } else if key == "min.insync.replicas" {
            let replicas = value.parse::<u8>().ok().filter(|n| *n > 0);
            let replicas = replicas.ok_or_else(|| invalid(key, value, "1 to the replication factor"))?;
            if replicas > current.replication.ack_quorum {
                out.insert("ackQuorum".to_owned(), replicas.to_string());
            }
        } else if READ_ONLY.contains(&key.as_str()) {
            return Err(Refusal(
                Code::INVALID_CONFIG,
                format!("{key} is read-only here; use `tidemill topic alter`"),
            ));
        } else if !IGNORED.contains(&key.as_str()) {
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

/// The changes that reset every key which Kafka clients can set.
pub(crate) fn reset_all() -> impl Iterator<Item = (String, Option<String>)> {
    MAPPED.into_iter().chain(SETTINGS).map(|(kafka, _)| (kafka.to_owned(), None))
}

/// A topic's keys, from its stored configuration and the core's effective values.
pub(crate) fn describe(stored: &TopicConfig, effective: &HashMap<String, String>) -> BTreeMap<String, Entry> {
    let is_set = |key: &str| match key {
        "cleanup.policy" => stored.cleanup.policy != CleanupPolicy::Delete,
        "delete.retention.ms" => stored.cleanup.delete_horizon_ms.is_some(),
        "max.message.bytes" => stored.max_message_bytes.is_some(),
        "min.cleanable.dirty.ratio" => stored.cleanup.min_dirty_permille.is_some(),
        "retention.bytes" => stored.retention_bytes.is_some(),
        "retention.ms" => stored.retention_ms.is_some(),
        "roll.bytes" => stored.roll_bytes.is_some(),
        "roll.ms" => stored.roll_ms.is_some(),
        _ => stored.settings.get(key).is_some(),
    };
    // Kafka clients see one replica, the owner.
    let constants = FIXED
        .into_iter()
        .chain(SETTINGS)
        .chain([("compression.type", "producer"), ("min.insync.replicas", "1")]);
    let mut entries: BTreeMap<String, Entry> = constants
        .map(|(key, value)| (key.to_owned(), Entry { read_only: false, ..Entry::fixed(value) }))
        .collect();
    for (key, value) in effective {
        let name = MAPPED.iter().find(|(_, own)| own == key).map_or(key.as_str(), |(kafka, _)| kafka);
        let value = if value.is_empty() { "-1" } else { value }.to_owned();
        entries.insert(
            name.to_owned(),
            Entry { value, is_set: is_set(key), read_only: READ_ONLY.contains(&name) },
        );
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
            ("anything", None, None),
        ] {
            let expected = Vec::from_iter(expected.map(|(k, v)| (k.to_owned(), v.to_owned())));
            assert_eq!(one(key, value), Ok(expected), "{key}");
        }
    }

    #[test]
    fn a_promise_that_cannot_be_kept_is_refused_by_name() {
        for (key, value) in
            [("max.compaction.lag.ms", "5"), ("copies", "1"), ("retention.ms", "soon"), ("segment.ms", "-5")]
        {
            let Refusal(code, why) = one(key, Some(value)).unwrap_err();
            assert!(code == Code::INVALID_CONFIG && why.contains(key), "{why}");
        }
    }
}
