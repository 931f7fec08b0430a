//! Paging through the messages of a queue without leasing them.

use serde::{Deserialize, Serialize};
pub use tidemill_queue::{MessageState, SkipReason};

use super::queue::ReceivedMessage;

/// Asks for one page of a queue's messages.
#[derive(Clone, Debug, Default)]
pub struct BrowseQueueRequest {
    /// The queue's name.
    pub queue: String,
    /// The position at which the page begins. No message has to be there. `None` is the start of the queue.
    pub from: Option<String>,
    /// At most 1000; 0 means 100.
    pub max_messages: u32,
    /// Limit for the messages together; 0 means 3 MiB, and at most 16 MiB are allowed. The first is always returned.
    pub max_bytes: u32,
}

/// Messages in order of topic, partition and offset. Brokers send it to each other, so the order of the fields is the format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MessagePage {
    /// There may be fewer than requested, or none, although more follow.
    pub messages: Vec<ListedMessage>,
    /// The position at which the next page begins, or `None` at the end of the queue.
    pub next: Option<String>,
}

/// A message that was not leased by the request that returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedMessage {
    /// Names the message in a redrive, in a deletion and as the start of a page.
    pub position: String,
    /// Its state.
    pub state: MessageState,
    /// What a worker of this queue reported last.
    pub error: Option<String>,
    /// Its receipt is empty, and `deliveries` counts those so far.
    pub message: ReceivedMessage,
}
