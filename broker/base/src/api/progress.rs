//! How the applications that read groups and queues are doing. Brokers keep this only in memory, and send it to each other, so
//! the order of the fields is the format.

use serde::{Deserialize, Serialize};
pub use tidemill_types::HandlerFailures;

/// The failures and the progress of a queue's workers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkReport {
    /// The failures of all workers.
    pub failures: Option<HandlerFailures>,
    /// Up to 100 named workers: those with the most recent failures, and then the others by name.
    pub workers: Vec<NamedWorker>,
    /// Up to 100 partitions that have work, those that have waited longest first.
    pub partitions: Vec<PartitionWork>,
}

/// The workers of a queue that have one name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedWorker {
    /// The name.
    pub name: String,
    /// Their failures.
    pub failures: Option<HandlerFailures>,
}

/// A partition of a queue that has work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionWork {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// How long no message was acknowledged or given up. It is 0 while the queue is paused.
    pub stalled_ms: u64,
    /// The offset and the failures of the message that has failed most often.
    pub worst_message: Option<(u64, HandlerFailures)>,
}

/// A group or a queue whose application is running, but does not get past a record or a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StuckApplication {
    /// The name of the group or the queue.
    pub name: String,
    /// Which of the two it is.
    pub is_queue: bool,
    /// The longest time without progress among its partitions.
    pub stalled_ms: u64,
    /// The most failures of one record or message.
    pub failures: u64,
}

impl StuckApplication {
    /// Kafka's clients commit every 5 seconds by default, and most handlers take far less than this.
    const MIN_STALLED_MS: u64 = 60_000;
    /// More than a short outage causes with the libraries' backoff.
    const MIN_FAILURES: u64 = 10;

    /// `None` if these figures are normal.
    pub fn of(name: &str, is_queue: bool, stalled_ms: u64, failures: u64) -> Option<Self> {
        let is_stuck = stalled_ms >= Self::MIN_STALLED_MS || failures >= Self::MIN_FAILURES;
        is_stuck.then(|| Self { name: name.to_owned(), is_queue, stalled_ms, failures })
    }
}
