//! Writing records.

use bytes::Bytes;
use tidemill_partition_log::ProduceOutcome;
pub use tidemill_partition_log::producers::ExpiredProducer;
use tidemill_record::Compression;
use tidemill_types::{Epoch, TopicId};

use crate::error::RequestError;

/// A decoded record.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Record {
    /// Selects the partition, and what compaction keeps. An empty key differs from no key.
    pub key: Option<Bytes>,
    /// `None` is a tombstone in a compacted topic.
    pub value: Option<Bytes>,
    /// In the producer's order. Keys may repeat.
    pub headers: Vec<Header>,
    /// Milliseconds since the Unix epoch. In a produce request, 0 means the broker's time.
    pub timestamp_ms: i64,
}

impl Record {
    /// The memory that it takes.
    pub fn memory(&self) -> usize {
        let headers = self.headers.iter().map(|header| (header.key.len(), header.value.as_ref()));
        crate::memory::record_bytes(self.key.as_ref(), self.value.as_ref(), headers)
    }
}

impl From<tidemill_record::Record> for Record {
    fn from(r: tidemill_record::Record) -> Self {
        let header = |h: tidemill_record::Header| Header { key: h.key_str().into_owned(), value: h.value };
        Self {
            key: r.key,
            value: r.value,
            headers: r.headers.into_iter().map(header).collect(),
            timestamp_ms: r.timestamp,
        }
    }
}

/// A header of a record.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Header {
    /// Its name.
    pub key: String,
    /// An empty value differs from no value.
    pub value: Option<Bytes>,
}

/// What a produce request writes.
#[derive(Clone, Debug)]
pub enum Payload {
    /// Records that the broker encodes as one batch with this codec.
    Records(Vec<Record>, Compression),
    /// One or more encoded record batches, stored unchanged.
    Batches(Bytes),
    /// Batches that this broker has just encoded, so that their CRCs need no check. Never use it for bytes from a peer.
    Built(Bytes),
}

/// One write to one partition.
#[derive(Clone, Debug)]
pub struct ProduceRequest {
    /// The topic's name.
    pub topic: String,
    /// If set, a re-created topic of the same name does not match.
    pub topic_id: Option<TopicId>,
    /// `None` selects it by the first record's key, or else one that this broker owns.
    pub partition: Option<u32>,
    /// The ownership epoch that the client knows, or 0.
    pub epoch: Epoch,
    /// What to write.
    pub payload: Payload,
    /// Whether an idempotent producer that has expired may continue its sequence.
    pub expired_producer: ExpiredProducer,
    /// The number of partitions over which its records were routed by key, or 0.
    pub routed_over: u32,
}

/// A durable write.
#[derive(Clone, Debug, Copy)]
pub struct Produced {
    /// The partition that it went to.
    pub partition: u32,
    /// That partition's ownership epoch.
    pub epoch: Epoch,
    /// The number of records.
    pub records: u64,
    /// Offset and time of the append.
    pub outcome: ProduceOutcome,
}

/// One write on a produce stream.
#[derive(Clone, Debug)]
pub struct ProduceFrame {
    /// Chosen by the client and repeated in the result.
    pub correlation: u64,
    /// The topic's name.
    pub topic: String,
    /// If set, a re-created topic of the same name does not match.
    pub topic_id: Option<TopicId>,
    /// The partition's index.
    pub partition: u32,
    /// The ownership epoch that the client knows, or 0.
    pub epoch: Epoch,
    /// One or more encoded record batches.
    pub batches: Bytes,
    /// The number of partitions over which its records were routed by key, or 0.
    pub routed_over: u32,
}

/// A response on a produce stream.
#[derive(Clone, Debug)]
pub enum ProduceEvent {
    /// The first response.
    Credit(Credit),
    /// Results by correlation number, in order for each partition.
    Results(Vec<(u64, Result<ProduceOutcome, RequestError>)>),
}

/// How many unacknowledged bytes a produce stream may have.
#[derive(Clone, Debug, Copy)]
pub struct Credit {
    /// In total.
    pub stream_bytes: u64,
    /// For each partition.
    pub partition_bytes: u64,
}

/// The identity of an idempotent producer.
#[derive(Clone, Debug, Copy, PartialEq, Eq)]
pub struct ProducerId {
    /// Unique in the cluster.
    pub id: i64,
    /// A later epoch fences earlier ones.
    pub epoch: i32,
}

/// Asks whether a batch of an idempotent producer was written.
#[derive(Clone, Debug)]
pub struct OutcomeQuery {
    /// The topic's id, if the client knows it.
    pub topic_id: Option<TopicId>,
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// The ownership epoch that the client knows, or 0.
    pub epoch: Epoch,
    /// Who sent the batch.
    pub producer: ProducerId,
    /// The sequence number of its first record.
    pub first_sequence: i32,
    /// The sequence number of its last record.
    pub last_sequence: i32,
    /// Also reject all later batches of this producer on the partition.
    pub close: bool,
}
