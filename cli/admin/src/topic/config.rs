//! A topic's configuration flags.

use clap::{Args, builder::PossibleValue};
use tidemill_types::units::{parse_millis, parse_size};

use crate::setting::{self, Settings, limit};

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
    #[arg(long, value_name = "ACTION", value_parser = [PossibleValue::new("drop-oldest").alias("drop-head"), PossibleValue::new("reject").alias("reject-publish")])]
    retention_overflow: Option<String>,
    /// Replication factor, the same as --config copies=N. [default: 3 for a new topic]
    #[arg(long, short, value_name = "N")]
    replicas: Option<u8>,
    /// Set a topic configuration key, or reset it with an empty value. Comma-separated or repeated. The keys are copies (the
    /// replication factor), ackQuorum, retention.ms, retention.bytes, max.message.bytes, roll.bytes, roll.ms,
    /// cleanup.policy, min.cleanable.dirty.ratio, delete.retention.ms, read.only, fetch.merge.batches, and those of offload,
    /// placement, queues and schemas, which the error for an unknown key lists. [default: none]
    #[arg(long = "config", short, value_name = "KEY=VALUE", value_parser = setting::of_topic)]
    config: Vec<Settings>,
}

impl ConfigArgs {
    /// Keys and values as the broker expects them.
    pub(super) fn pairs(self) -> Vec<(String, String)> {
        let mut pairs: Vec<_> = self.config.into_iter().flat_map(|settings| settings.0).collect();
        pairs.extend(self.retention.map(|ms| ("retention.ms".to_owned(), ms)));
        pairs.extend(self.retention_bytes.map(|bytes| ("retention.bytes".to_owned(), bytes)));
        pairs.extend(self.retention_overflow.map(|action| ("retention.overflow".to_owned(), action)));
        pairs.extend(self.replicas.map(|n| ("copies".to_owned(), n.to_string())));
        pairs
    }
}
