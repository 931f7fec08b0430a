//! Reading records and looking up offsets.

use std::ops::Range;

use tidemill_partition_log::{Gap, OffsetSpec, StoredBatch};
use tidemill_types::{Epoch, GroupName, Offset, TopicId};

use super::{produce::Record, transactions::Isolation};
use crate::{error::RequestError, memory::ResponseCharge};

/// Reads partitions that this broker owns.
#[derive(Clone, Debug, Default)]
pub struct FetchRequest {
    /// Where to read.
    pub partitions: Vec<FetchPartition>,
    /// Respond once this many bytes are available; 0 means 1.
    pub min_bytes: u32,
    /// Limit over all partitions; 0 selects the default. The first batch is always returned whole.
    pub max_bytes: u32,
    /// How long to wait for `min_bytes`.
    pub max_wait_ms: u32,
    /// Return decoded records instead of batches.
    pub decode: bool,
    /// Which records of transactions to return.
    pub isolation: Isolation,
    /// Allows small batches to be merged, which drops their producers and append times, and compressed ones to share one
    /// [`StoredBatch`]. Other brokers are never asked for that.
    pub merge_batches: bool,
    /// The consumer group whose redriven records are included.
    pub group: Option<GroupName>,
}

/// One partition of a fetch.
#[derive(Clone, Debug, Default)]
pub struct FetchPartition {
    /// The topic's name.
    pub topic: String,
    /// If set, a re-created topic of the same name does not match.
    pub topic_id: Option<TopicId>,
    /// The partition's index.
    pub partition: u32,
    /// The ownership epoch that the client knows, or 0.
    pub epoch: Epoch,
    /// The first offset to return.
    pub offset: Offset,
    /// Limit for this partition; 0 selects the default.
    pub max_bytes: u32,
}

/// The response to a fetch.
#[derive(Debug, Default)]
pub struct FetchResponse {
    /// The results, in the order of the request.
    pub partitions: Vec<FetchedPartition>,
    /// The memory that they hold.
    pub charge: ResponseCharge,
}

/// What a fetch found in one partition.
#[derive(Clone, Debug, Default)]
pub struct FetchedPartition {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// Why nothing could be read.
    pub error: Option<RequestError>,
    /// The ownership epoch, or 0 if unknown.
    pub epoch: Epoch,
    /// The offset after the last acknowledged record.
    pub high_watermark: Offset,
    /// The first offset of the oldest open transaction, or else the high watermark.
    pub last_stable_offset: Offset,
    /// The first offset that is still stored.
    pub log_start: Offset,
    /// The first batch may begin before the requested offset.
    pub batches: Vec<StoredBatch>,
    /// Replaces `batches` if the request asked for decoded records.
    pub records: Vec<(Offset, Record)>,
    /// Where the next fetch continues. It skips markers and aborted records, so it can advance without any batch.
    pub next_offset: Offset,
    /// Offsets without records before the first returned one.
    pub gap: Option<Gap>,
    /// The offsets of the redriven messages that the owner has hidden, in order.
    pub redriven: Vec<Range<Offset>>,
    /// If the topic has marks, its partition count after its latest growth. Otherwise 0.
    pub grown_to: u32,
}

/// A request on a fetch stream.
#[derive(Clone, Debug, Default)]
pub struct FetchStreamRequest {
    /// Replaces what the stream reads. The first request must have it.
    pub fetch: Option<FetchRequest>,
    /// Allows this many more bytes in responses.
    pub credit_bytes: u64,
}

/// A response on a fetch stream.
#[derive(Debug)]
pub struct FetchStreamResponse {
    /// Which `fetch` of the stream it belongs to, counted from 1.
    pub fetch: u64,
    /// The partitions that have data, a gap, an error or a new next offset.
    pub partitions: Vec<FetchedPartition>,
    /// The memory that they hold.
    pub charge: ResponseCharge,
}

/// Looks up an offset in one partition.
#[derive(Clone, Debug)]
pub struct OffsetQuery {
    /// The topic's id, if the client knows it.
    pub topic_id: Option<TopicId>,
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// The ownership epoch that the client knows, or 0.
    pub epoch: Epoch,
    /// Which offset.
    pub spec: OffsetSpec,
    /// With `ReadCommitted`, the latest offset is the last stable offset, and a search by time finds only committed records.
    pub isolation: Isolation,
}

/// The result of an [`OffsetQuery`].
#[derive(Clone, Debug, Copy)]
pub struct FoundOffset {
    /// The partition's ownership epoch.
    pub epoch: Epoch,
    /// `None` if no record is as recent as the requested time.
    pub offset: Option<Offset>,
    /// The timestamp of the record that a query by time found, otherwise -1.
    pub timestamp_ms: i64,
}
