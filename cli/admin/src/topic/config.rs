//! A topic's configuration flags.

use clap::Args;
use tidemill_types::units::{Unit, ValueError, is_unlimited, parse_millis, parse_size};

/// Configuration of a topic.
#[derive(Clone, Debug, Args)]
pub struct ConfigArgs {
    /// How long to keep records, or unlimited. [default: the broker's retention-ms for a new topic]
    #[arg(long, value_name = "DURATION", allow_negative_numbers = true, value_parser = |text: &str| limit(text, parse_millis))]
    retention: Option<String>,
    /// How much data to keep per partition, or unlimited. [default: unlimited for a new topic]
    #[arg(long, value_name = "SIZE", allow_negative_numbers = true, value_parser = |text: &str| limit(text, parse_size))]
    retention_bytes: Option<String>,
    /// What a partition does at --retention-bytes. [default: drop-oldest for a new topic]
    #[arg(long, value_name = "ACTION", value_parser = ["drop-oldest", "reject"])]
    retention_overflow: Option<String>,
    /// Replication factor, the same as --config copies=N. [default: 3 for a new topic]
    #[arg(long, short, value_name = "N")]
    replicas: Option<u8>,
    /// Set a topic configuration key, or reset it with an empty value. Repeatable. The keys are copies (the
    /// replication factor), ackQuorum, retention.ms, retention.bytes, max.message.bytes, roll.bytes, roll.ms,
    /// cleanup.policy, min.cleanable.dirty.ratio, delete.retention.ms, read.only, and those of offload, placement and queues,
    /// which the error for an unknown key lists. [default: none]
    #[arg(long = "config", short, value_name = "KEY=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,
}

impl ConfigArgs {
    /// Keys and values as the broker expects them.
    pub(super) fn pairs(self) -> Vec<(String, String)> {
        let mut pairs = self.config;
        pairs.extend(self.retention.map(|ms| ("retention.ms".to_owned(), ms)));
        pairs.extend(self.retention_bytes.map(|bytes| ("retention.bytes".to_owned(), bytes)));
        pairs.extend(self.retention_overflow.map(|action| ("retention.overflow".to_owned(), action)));
        pairs.extend(self.replicas.map(|n| ("copies".to_owned(), n.to_string())));
        pairs
    }
}

/// The broker's spelling of "no limit".
const UNLIMITED: &str = "-1";

fn limit(text: &str, parse: impl Fn(&str) -> Result<u64, ValueError>) -> Result<String, String> {
    if is_unlimited(text) {
        return Ok(UNLIMITED.to_owned());
    }
    parse(text).map(|n| n.to_string()).map_err(|e| format!("{e}; use unlimited or -1 for no limit"))
}

fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.trim().to_owned(), plain_value(key.trim(), value)?))
}

/// Converts a duration or size to the plain number that the key takes. Other values are left for the broker to validate.
pub(crate) fn plain_value(key: &str, value: &str) -> Result<String, String> {
    match (Unit::of_key(key), value.trim()) {
        (None, value) | (_, value @ "") => Ok(value.to_owned()),
        (Some(unit), value) if key.starts_with("retention.") => limit(value, |text| unit.parse(text)),
        (Some(unit), value) => unit.parse(value).map(|n| n.to_string()).map_err(|e| e.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_become_plain_numbers() {
        for (given, sent) in [
            ("retention.ms=7d", "604800000"),
            ("retention.ms=1000", "1000"),
            ("retention.bytes=Unlimited", "-1"),
            ("roll.bytes = 1GiB", "1073741824"),
            ("roll.ms=", ""),
            ("cleanup.policy=compact,delete", "compact,delete"),
        ] {
            assert_eq!(key_value(given).unwrap().1, sent, "{given}");
        }
        assert!(key_value("retention.ms=x").unwrap_err().contains("-1"));
        assert!(key_value("roll.ms=unlimited").is_err());
    }
}
