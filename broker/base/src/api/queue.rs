//! Queues: sending, receiving and settling single messages through any broker.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
pub use tidemill_queue::{Options as QueueOptions, Tally as QueueTally, keys as queue_keys};
use tidemill_types::{Offset, Settings, StartAt, TopicId, Version};

use super::{existing::Existing, produce::Header};

/// A queue to create.
#[derive(Clone, Debug, Default)]
pub struct QueueSpec {
    /// A valid topic name, or any group name if the settings name the topics.
    pub name: String,
    /// Whether messages of one group are delivered in order. It cannot be changed.
    pub fifo: bool,
    /// The keys are in [`queue_keys`]. Without `queue.topics`, a topic with the queue's name is created too.
    pub settings: Settings,
    /// The partitions of that topic; 0 means 1.
    pub partitions: u32,
    /// Configuration keys of that topic, which override a queue's defaults.
    pub topic_config: HashMap<String, String>,
    /// Where the queue starts in an existing topic. `None` is the earliest record.
    pub start_at: Option<StartAt>,
    /// Create the dead-letter topic as a queue if it does not exist. Otherwise it must exist.
    pub create_dead_letter_queue: bool,
    /// A queue with the same mode and settings counts as success.
    pub if_not_exists: bool,
    /// Implies `if_not_exists`, and also accepts a queue of the same mode whose settings have changed since.
    pub existing: Option<Existing>,
}

/// The definition of a queue.
#[derive(Clone, Debug)]
pub struct QueueInfo {
    /// Its name, which is also the name of its consumer group.
    pub name: String,
    /// Whether messages of one group are delivered in order.
    pub fifo: bool,
    /// Those of its topics that exist.
    pub topics: Vec<QueueTopic>,
    /// As stored, without the internal ones.
    pub settings: Settings,
    /// The settings, parsed and with defaults and the effect of policies.
    pub options: Arc<QueueOptions>,
    /// The version of its configuration.
    pub version: Version,
    /// When its first topic was created, in ms since the Unix epoch, or 0 without one.
    pub created_ms: i64,
    /// It accepts messages and delivers none.
    pub paused: bool,
    /// Who set up its dead-lettering. `None` if it has none, or authentication is off.
    pub owner: Option<super::OwnerInfo>,
    /// The policies that match it.
    pub policies: super::policies::Applied,
    /// The values that they put in place of its settings.
    pub overrides: Settings,
}

impl QueueInfo {
    /// Whether this queue moves its dead letters to `target`.
    #[must_use]
    pub fn sends_dead_letters_to(&self, target: &Self) -> bool {
        let topic = self.options.dead_letter_topic.as_ref();
        topic.is_some_and(|topic| target.topics.iter().any(|own| own.name == topic.as_str()))
    }
}

/// A topic that a queue reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueTopic {
    /// Its name.
    pub name: String,
    /// Its ID.
    pub id: TopicId,
    /// Its number of partitions.
    pub partitions: u32,
}

/// Message counts over all partitions of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueStats {
    /// Waiting for a worker, including those that wait for earlier messages of their FIFO group.
    pub available: u64,
    /// Leased to a worker.
    pub in_flight: u64,
    /// Waiting for a delay, a backoff or an open transaction to end.
    pub delayed: u64,
    /// Being moved to the dead-letter topic, or back from it.
    pub moving: u64,
    /// Records that the queue has not read from its topics yet. They are in none of the other counts.
    pub unread: u64,
    /// When the oldest message was appended, in ms since the Unix epoch.
    pub oldest_ms: Option<i64>,
    /// Messages that were acknowledged since the queue was created.
    pub acknowledged: u64,
    /// Messages that were moved to the dead-letter topic.
    pub dead_lettered: u64,
    /// Messages that expired or were given up without going to a dead-letter topic, or that the topic deleted first.
    pub dropped: u64,
}

impl QueueStats {
    /// The messages in any state.
    #[must_use]
    pub fn messages(&self) -> u64 {
        self.available + self.unread + self.delayed + self.in_flight + self.moving
    }
}

/// All counts of a queue, which account for every message that it has accepted. Brokers send it to each other, so its
/// fields cannot change, except at the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueAccounts {
    /// The messages by state, and the main outcomes.
    pub stats: QueueStats,
    /// The other outcomes, and the reasons of drops.
    pub tally: QueueTally,
    /// The part of [`QueueStats::delayed`] that is offsets from the start of an open transaction on.
    pub blocked: u64,
    /// The part of [`QueueStats::dropped`] that a length limit removed.
    pub overflowed: u64,
}

impl QueueAccounts {
    /// The sum of all states and outcomes. It includes the offsets that are not read yet, and some of those may turn out to
    /// hold no message.
    #[must_use]
    pub fn accepted(&self) -> u64 {
        self.tally.accepted + self.stats.unread + self.blocked
    }

    /// The dropped messages whose reason was not stored, because they were dropped below feature level 11.
    #[must_use]
    pub fn unexplained(&self) -> u64 {
        self.stats.dropped.saturating_sub(self.tally.explained() + self.overflowed)
    }
}

/// A message to send.
#[derive(Clone, Debug, Default)]
pub struct OutgoingMessage {
    /// The record's value.
    pub body: Bytes,
    /// The record's key: the message group of a FIFO queue, where it is required, and what key filters match.
    pub key: Option<Bytes>,
    /// Names that begin with `tidemill-` are reserved.
    pub headers: Vec<Header>,
    /// Replaces the queue's delay.
    pub delay: Option<Duration>,
    /// The message expires this long after it was sent, or after the queue's TTL if that is shorter.
    pub ttl: Option<Duration>,
    /// 0 to 9, or to the queue's maximum if that is higher. Higher priorities are delivered first.
    pub priority: u8,
    /// 1 to 128 bytes. Needs a deduplication window.
    pub dedup_id: Option<String>,
}

/// A message that is stored. For a duplicate, the fields describe the original.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentMessage {
    /// In the form of a UUID. It stays the same in a dead-letter queue.
    pub id: String,
    /// Its partition.
    pub partition: u32,
    /// Its offset, which increases within a message group.
    pub offset: Offset,
    /// A message with the same deduplication ID was sent within the window, and this one was not stored. After a failover, the
    /// original may be an earlier attempt of this very request.
    pub duplicate: bool,
}

/// Asks for messages.
#[derive(Clone, Debug, Default)]
pub struct ReceiveRequest {
    /// The queue's name.
    pub queue: String,
    /// At most 10 000; 0 means 1.
    pub max_messages: u32,
    /// Limit for the messages together; 0 means 3 MiB, and at most 16 MiB are allowed. The first is always returned.
    pub max_bytes: u32,
    /// How long to wait for the first message: at most 5 minutes. The wait ends shortly before the deadline.
    pub wait: Duration,
    /// Replaces the queue's lease duration: 0 to 12 hours.
    pub lease: Option<Duration>,
    /// A request that repeats this ID gets the same messages and receipts while their leases last, and renews them.
    pub attempt_id: Option<String>,
    /// Takes messages of as many FIFO groups as possible, instead of one group after the other.
    pub spread_groups: bool,
}

/// How a settlement leases the next messages.
#[derive(Clone, Debug, Default)]
pub struct ReceiveNext {
    /// As [`ReceiveRequest::lease`].
    pub lease: Option<Duration>,
    /// As [`ReceiveRequest::attempt_id`].
    pub attempt_id: Option<String>,
}

/// The response to a [`ReceiveRequest`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Received {
    /// Messages of one FIFO group appear in order.
    pub messages: Vec<ReceivedMessage>,
    /// The duration of their leases.
    pub lease: Duration,
    /// There are no messages because too many are in flight.
    pub in_flight_limit: bool,
    /// There are no messages because the queue is paused. The broker that received the request sets it.
    #[serde(skip)]
    pub paused: bool,
    /// Why the queue's last read of one of its partitions failed, so that messages may be missing here.
    // `None` is not sent, so this must stay the last field.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "absent_at_the_end")]
    pub read_error: Option<String>,
}

fn absent_at_the_end<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(input).unwrap_or_default())
}

/// A leased message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceivedMessage {
    /// As in [`SentMessage`].
    pub id: String,
    /// Identifies this delivery to any broker. Lower-case hexadecimal digits.
    pub receipt: String,
    /// The topic that stores it.
    pub topic: String,
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: Offset,
    /// The record's key.
    pub key: Option<Bytes>,
    /// The record's value, or empty if it has none.
    pub body: Bytes,
    /// Without the reserved ones, which the other fields describe.
    pub headers: Vec<Header>,
    /// When it was first sent, in ms since the Unix epoch.
    pub sent_ms: i64,
    /// When this queue first delivered it.
    pub first_received_ms: i64,
    /// Deliveries by this queue, including this one.
    pub deliveries: u32,
    /// Its priority.
    pub priority: u8,
    /// Its deduplication ID, given or computed.
    pub dedup_id: Option<String>,
    /// Set if another queue gave it up.
    pub dead_letter: Option<DeadLetter>,
}

/// Where a dead letter comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetter {
    /// The queue that gave it up.
    pub queue: String,
    /// The topic that stored it.
    pub topic: String,
    /// Its partition there.
    pub partition: u32,
    /// Its offset there.
    pub offset: Offset,
    /// Its deliveries there.
    pub deliveries: u32,
    /// `max-deliveries`, `rejected`, `expired` or `overflow`.
    pub reason: String,
    /// What a worker reported last.
    pub error: Option<String>,
}

/// What a worker does with a message that it received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Settlement {
    /// Removes the message. It also succeeds if the message is gone already, so it can be retried.
    Acknowledge,
    /// Ends the lease, so that the message is delivered again or given up.
    Release {
        /// Replaces the queue's backoff.
        delay: Option<Duration>,
        /// Kept for the dead letter, up to 1 KiB.
        error: Option<String>,
        /// The worker never began, so the delivery does not count and there is no backoff.
        not_started: bool,
    },
    /// Gives the message up at once.
    Reject {
        /// Kept for the dead letter, up to 1 KiB.
        error: Option<String>,
    },
    /// Lets the lease end this long from now, which may be earlier than before.
    Extend {
        /// 0 to 12 hours. `None` is the queue's lease duration. 0 releases the message without a backoff.
        lease: Option<Duration>,
    },
}

/// Settles received messages.
#[derive(Clone, Debug, Default)]
pub struct SettleRequest {
    /// The queue's name.
    pub queue: String,
    /// 1 to 10 000 receipts, each with what to do.
    pub items: Vec<(String, Settlement)>,
    /// Treats a lease as a visibility timeout. Any receipt of a message acknowledges it, except in a FIFO queue, and no
    /// extension may reach beyond 12 hours after the delivery.
    pub visibility_rules: bool,
    /// The delay of a failed message if neither its release nor the queue names one.
    pub fallback_delay: Option<Duration>,
    /// The name of the worker that failures are counted for, or empty.
    pub worker: String,
}
