//! Publishing that is safe to repeat.

use tidemill_types::TopicId;

/// Identifies one request of a producer. The client carries it from one request to the next, so any broker can serve a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestSequence {
    /// A producer id.
    pub producer: i64,
    /// The number of the request. It is the producer epoch of the request's batches.
    pub sequence: u32,
    /// The topic that `partitions` refers to.
    pub topic_id: TopicId,
    /// How many partitions the request is routed over.
    pub partitions: u32,
}
