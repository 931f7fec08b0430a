//! The messages of SNS's FIFO topics. They are stored in postcard, so the order of their fields is a format.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
pub use tidemill_fifo::FifoReceipt;
use uuid::Uuid;

use super::{
    exchanges::Deduplication,
    produce::{Header, Record},
};

/// The setting of an exchange with the random ID that tells a FIFO topic from an earlier one with its name.
pub const FIFO_TOPIC_ID: &str = "sns.id";

/// A message for `Exchanges::publish_fifo`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FifoMessage {
    /// Its ID, unless it is a duplicate.
    pub id: Uuid,
    /// What a raw delivery stores. Its key is the message group.
    pub record: Record,
    /// What filters match instead of the record's headers.
    pub routing_headers: Vec<Header>,
    /// Identifies its duplicates within the topic.
    pub deduplication: Deduplication,
    /// What the other subscriptions get.
    pub envelope: FifoEnvelope,
}

/// The body that a subscription gets instead of the record's. It is data, because any broker must be able to complete it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FifoEnvelope {
    /// A subscription with this argument gets the record instead.
    pub raw_argument: String,
    /// The bytes before the message's [sequence number](fifo_sequence_number).
    pub start: Bytes,
    /// The bytes after it.
    pub end: Bytes,
    /// The only header of the record that stays.
    pub kept_header: String,
}

/// A sequence as clients see it. It has 20 digits, like a queue's sequence number.
#[must_use]
pub fn fifo_sequence_number(sequence: u64) -> String {
    format!("1{sequence:019}")
}
