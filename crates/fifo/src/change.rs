//! What a journal stores. The order of the variants and of all fields is a format.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The memory of one deduplication ID in a tree whose nodes are about two thirds full.
pub const ID_BYTES: usize = 80;

/// What a journal needs to know about a message.
pub trait Message {
    /// How long a later message with the same key is a duplicate.
    const WINDOW_MS: u64;

    /// Its ID, unless it is a duplicate.
    fn id(&self) -> Uuid;

    /// What it has in common with its duplicates in `topic`, and with no other message of any topic.
    fn key(&self, topic: &FifoTopic) -> u128;

    /// An upper bound on its memory and its stored size, in bytes.
    fn size(&self) -> usize;
}

/// A FIFO topic. One that was created again is another topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FifoTopic {
    /// The name of its exchange.
    pub name: String,
    /// Tells it from other topics with that name.
    pub id: String,
}

/// How a FIFO topic has accepted a message. A duplicate gets the receipt of the original.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FifoReceipt {
    /// The message's ID.
    pub id: Uuid,
    /// It increases in the order of delivery.
    pub sequence: u64,
}

/// An accepted message.
#[derive(Debug, Hash, Serialize, Deserialize)]
pub struct Entry<M> {
    /// Its topic.
    pub topic: FifoTopic,
    /// Its place in the journal.
    pub sequence: u64,
    pub(crate) accepted_ms: i64,
    /// The message.
    pub message: M,
}

/// The latest message with some deduplication key.
#[derive(Clone, Copy, Debug, Hash, Serialize, Deserialize)]
pub struct Original {
    /// What its duplicates get.
    pub receipt: FifoReceipt,
    /// When it was accepted, in ms since the Unix epoch.
    pub accepted_ms: i64,
}

/// One record of a journal. Each is complete in itself, and may be applied again.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub enum Change<M> {
    /// A message, which also starts the window of its deduplication ID.
    Accepted(Arc<Entry<M>>),
    /// The topic's messages up to this sequence are delivered.
    Delivered(FifoTopic, u64),
    /// In a snapshot: a deduplication key.
    Remembered(u128, Original),
    /// In a snapshot: the greatest sequence so far.
    Reached(u64),
    /// The copy of the topic's message with this sequence leaves this [lane](crate::Place::lane) for its fallback.
    Diverted(FifoTopic, u64, u128),
}

impl<M: Message> Change<M> {
    /// Its approximate size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        if let Self::Accepted(entry) = self { entry.message.size() } else { ID_BYTES }
    }
}
