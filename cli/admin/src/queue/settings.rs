//! The flags that define a queue.

use std::collections::HashMap;

use clap::{Args, builder::PossibleValue};
use tidemill_cli_common::{
    error::CliError,
    from, output,
    stored_name::VirtualHost,
    table::Output,
    values::{joined_pairs, key_value},
};
use tidemill_client::{Start, v1};
use tidemill_types::units::{parse_millis, parse_size};

use crate::setting::{self, Settings};

/// `tidemill queue create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Queue name: 1 to 249 characters of a-z, A-Z, 0-9, '.', '_' and '-'.
    name: String,
    /// Deliver messages with the same key in order, to one worker at a time.
    #[arg(long)]
    fifo: bool,
    /// Existing topics to read, comma-separated or repeated. [default: a new topic with the queue's name]
    #[arg(long, value_name = "TOPIC", value_delimiter = ',', conflicts_with_all = ["partitions", "config"])]
    topic: Vec<String>,
    /// Where to start in existing topics: earliest, latest, or a time such as -1h. [default: earliest]
    #[arg(long, value_name = "POSITION", value_parser = from::parse, allow_hyphen_values = true)]
    from: Option<Start>,
    /// Number of partitions of the new topic. It does not limit the number of workers.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    partitions: u32,
    /// Set a configuration key of the new topic. Comma-separated or repeated. [default: none]
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting::of_topic)]
    config: Vec<Settings>,
    #[command(flatten)]
    settings: SettingsArgs,
    /// Succeed if the queue already exists with the same settings.
    #[arg(long)]
    if_not_exists: bool,
    /// Output format.
    #[arg(long, short, value_enum, default_value = "table")]
    pub(super) output: Output,
}

/// The settings that can be changed later.
#[derive(Debug, Args)]
pub struct SettingsArgs {
    /// How long a worker holds a message before it is delivered again, up to 12h. [default: 30s for a new queue]
    #[arg(long, value_name = "DURATION", value_parser = parse_millis)]
    lease: Option<u64>,
    /// Give a message up when it has had this many deliveries. [default: 5 with --dead-letter, otherwise no limit]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    max_deliveries: Option<u32>,
    /// Move rejected messages, and those that reach the delivery limit, to this topic. `queue create` makes it a new queue if it does not exist.
    /// [default: they are dropped]
    #[arg(long, value_name = "TOPIC", alias = "dead-letter-topic")]
    dead_letter: Option<String>,
    /// How long a released message stays invisible. [default: 0 for a new queue]
    #[arg(long, value_name = "DURATION", value_parser = parse_millis)]
    backoff: Option<u64>,
    /// Double the backoff with each delivery, up to this limit. [default: it does not grow]
    #[arg(long, value_name = "DURATION", value_parser = parse_millis)]
    max_backoff: Option<u64>,
    /// Delay of messages that have none of their own. [default: 0 for a new queue]
    #[arg(long, value_name = "DURATION", value_parser = parse_millis)]
    delay: Option<u64>,
    /// Age at which every message expires. [default: never]
    #[arg(long, value_name = "DURATION", value_parser = parse_millis)]
    ttl: Option<u64>,
    /// How long a deduplication id is remembered, 1s to 24h. [default: 5m for a FIFO queue, otherwise none]
    #[arg(long, value_name = "DURATION", value_parser = parse_millis)]
    dedup_window: Option<u64>,
    /// Use a hash of the body for messages without a deduplication id.
    #[arg(long)]
    dedup_content: bool,
    /// Take only records whose key matches a pattern, such as orders.*.eu. `*` is one word, `#` any number of words.
    /// Comma-separated or repeated. [default: all records]
    #[arg(long, value_name = "PATTERN")]
    filter_key: Vec<String>,
    /// Take only records with this header value. Repeatable. [default: all records]
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    filter_header: Vec<(String, String)>,
    /// Allow compacted topics, although compaction deletes waiting messages that share a key.
    #[arg(long)]
    allow_compacted: bool,
    #[command(flatten)]
    delivery: Box<DeliveryArgs>,
    /// Set any queue setting, or reset it with an empty value. Comma-separated or repeated. [default: none]
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting::of_queue)]
    set: Vec<Settings>,
}

/// The settings that need feature level 13.
#[derive(Debug, Args)]
struct DeliveryArgs {
    /// Instead of --dead-letter, route the messages that are given up through this exchange. That includes expired ones.
    /// [default: none]
    #[arg(long, value_name = "EXCHANGE", conflicts_with = "dead_letter", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    dead_letter_exchange: Option<String>,
    /// Routing key of the messages for the dead-letter exchange. [default: their own keys]
    #[arg(long, value_name = "KEY")]
    dead_letter_routing_key: Option<String>,
    /// Maximum number of waiting messages. [default: no limit]
    #[arg(long, value_name = "N")]
    max_length: Option<u64>,
    /// Maximum size of the bodies of the waiting messages. [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    max_length_bytes: Option<u64>,
    /// What happens at a length limit: remove the oldest messages, refuse new ones, or make new ones dead letters.
    /// [default: drop-head for a new queue]
    #[arg(long, value_name = "POLICY", value_parser = overflow_policies())]
    overflow: Option<String>,
    /// Highest priority of a message, up to 255. Higher ones count as this. [default: 9 for a new queue]
    #[arg(long, value_name = "N")]
    max_priority: Option<u8>,
    /// Deliver to one AMQP consumer at a time. Another takes over when it leaves.
    #[arg(long)]
    single_active_consumer: bool,
    /// Close the channel of an AMQP consumer that holds a message for longer. [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse_millis)]
    consumer_timeout: Option<u64>,
}

/// The aliases are the words of a topic's --retention-overflow.
fn overflow_policies() -> [PossibleValue; 3] {
    [
        PossibleValue::new("drop-head").alias("drop-oldest"),
        PossibleValue::new("reject-publish").alias("reject"),
        PossibleValue::new("reject-publish-dlx"),
    ]
}

impl SettingsArgs {
    /// Replaces the declared names of the dead-letter targets with the stored ones.
    pub(super) fn within(mut self, host: &VirtualHost) -> Self {
        for name in self.dead_letter.iter_mut().chain(&mut self.delivery.dead_letter_exchange) {
            *name = host.exchange(name);
        }
        self
    }

    pub(super) fn pairs(self) -> HashMap<String, String> {
        output::warn(joined_pairs("--filter-header", &self.filter_header));
        let number = |value: Option<u64>| value.map(|n| n.to_string());
        let delivery = *self.delivery;
        let flags = [
            ("queue.lease.ms", number(self.lease)),
            ("queue.max.deliveries", number(self.max_deliveries.map(u64::from))),
            ("queue.dead.letter.topic", self.dead_letter),
            ("queue.backoff.ms", number(self.backoff)),
            ("queue.max.backoff.ms", number(self.max_backoff)),
            ("queue.delay.ms", number(self.delay)),
            ("queue.ttl.ms", number(self.ttl)),
            ("queue.dedup.window.ms", number(self.dedup_window)),
            ("queue.dedup.content", self.dedup_content.then(|| "true".to_owned())),
            ("queue.allow.compacted", self.allow_compacted.then(|| "true".to_owned())),
            ("queue.filter.key", (!self.filter_key.is_empty()).then(|| self.filter_key.join(","))),
            ("queue.dead.letter.exchange", delivery.dead_letter_exchange),
            ("queue.dead.letter.routing.key", delivery.dead_letter_routing_key),
            ("queue.max.length", number(delivery.max_length)),
            ("queue.max.length.bytes", number(delivery.max_length_bytes)),
            ("queue.overflow", delivery.overflow),
            ("queue.max.priority", number(delivery.max_priority.map(u64::from))),
            ("queue.single.active.consumer", delivery.single_active_consumer.then(|| "true".to_owned())),
            ("queue.consumer.timeout.ms", number(delivery.consumer_timeout)),
        ];
        let flags = flags.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        let headers = self
            .filter_header
            .into_iter()
            .map(|(name, value)| (format!("queue.filter.header.{name}"), value));
        self.set.into_iter().flat_map(|settings| settings.0).chain(flags).chain(headers).collect()
    }
}

impl CreateArgs {
    pub(super) fn request(self) -> Result<v1::CreateQueueRequest, CliError> {
        let at = match self.from {
            None => None,
            Some(Start::Earliest) => Some(v1::start_at::At::Earliest(true)),
            Some(Start::Latest) => Some(v1::start_at::At::Latest(true)),
            Some(Start::Timestamp(ms)) => Some(v1::start_at::At::TimestampMs(ms)),
            Some(Start::Offset(_)) => {
                return Err(CliError::usage("--from", "expected earliest, latest or a time, not an offset"));
            }
        };
        let mut settings = self.settings.pairs();
        if !self.topic.is_empty() {
            settings.insert("queue.topics".to_owned(), self.topic.join(","));
        }
        Ok(v1::CreateQueueRequest {
            name: self.name,
            fifo: self.fifo,
            settings,
            partitions: if self.topic.is_empty() { self.partitions } else { 0 },
            topic_config: self.config.into_iter().flat_map(|settings| settings.0).collect(),
            start_at: at.map(|at| v1::StartAt { at: Some(at) }),
            if_not_exists: self.if_not_exists,
            // The flag is among the settings, which a broker that does not know it rejects.
            allow_compacted: false,
        })
    }
}

#[cfg(test)]
mod virtual_host_tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Alter {
        #[command(flatten)]
        host: VirtualHost,
        #[command(flatten)]
        settings: SettingsArgs,
    }

    #[test]
    fn dead_letters_stay_in_the_virtual_host() {
        for (flag, key) in [("--dead-letter", "topic"), ("--dead-letter-exchange", "exchange")] {
            let Alter { host, settings } = Alter::parse_from(["alter", flag, "failed", "--vhost", "shop"]);
            assert_eq!(settings.within(&host).pairs()[&format!("queue.dead.letter.{key}")], "shop--failed");
        }
    }
}
