//! Publishing that is safe to repeat.

use tidemill_record::HeaderRef;
use tidemill_types::TopicId;

use super::{messages::Published, produce::Record};
use crate::error::RequestError;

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
    /// Takes the records without a key. The broker that issues the sequence chooses it, so that all attempts agree on it.
    /// `None`: `producer` and `sequence` select the partition.
    pub keyless_partition: Option<u32>,
}

/// A [`Record`] whose bytes are borrowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecordRef<'a> {
    /// As [`Record::key`].
    pub key: Option<&'a [u8]>,
    /// As [`Record::value`].
    pub value: Option<&'a [u8]>,
    /// As [`Record::headers`].
    pub headers: &'a [HeaderRef<'a>],
    /// As [`Record::timestamp_ms`].
    pub timestamp_ms: i64,
}

impl<'a> RecordRef<'a> {
    /// `headers` are those of `record`.
    pub fn of(record: &'a Record, headers: &'a [HeaderRef<'a>]) -> Self {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        Self { key, value, headers, timestamp_ms: record.timestamp_ms }
    }
}

/// Takes one record after the other.
pub type RecordVisitor<'a> = dyn FnMut(&RecordRef<'_>) -> Result<(), RequestError> + 'a;

/// Records in the encoding of a front. The core reads them several times, and decodes them only if it has to.
pub trait EncodedRecords: Sync {
    /// Passes each record to `visitor`, in order.
    ///
    /// # Errors
    /// The encoding is malformed or has too many headers, or `visitor` has failed.
    fn visit(&self, visitor: &mut RecordVisitor<'_>) -> Result<(), RequestError>;

    /// The same records. It checks no limit, so call it only after [`Self::visit`] has succeeded.
    ///
    /// # Errors
    /// The encoding is malformed.
    fn decode(&self) -> Result<Vec<Record>, RequestError>;
}

/// A request of a publisher that can have several in flight.
#[derive(Clone, Copy)]
pub struct PublishBatchRequest<'a> {
    /// The name of an existing topic.
    pub topic: &'a str,
    /// What to write.
    pub records: &'a dyn EncodedRecords,
    /// Identifies the request.
    pub sequence: RequestSequence,
    /// Takes all records, whatever their keys are.
    pub partition: Option<u32>,
    /// The request with the previous sequence is in flight, and must be written first.
    pub after_previous: bool,
}

/// The outcomes of a [`PublishBatchRequest`].
#[derive(Clone, Debug)]
pub struct PublishedRuns {
    /// The partition of each record. Empty if all have the same one.
    pub partitions: Vec<u32>,
    /// Those of one partition are in order, and cover the request's records for it.
    pub runs: Vec<PublishedRun>,
}

/// Consecutive records of one partition that have consecutive offsets, unknown offsets, or the same error.
#[derive(Clone, Debug)]
pub struct PublishedRun {
    /// The outcome of the first one.
    pub first: Published,
    /// Their number.
    pub count: u32,
}
