//! Publishing and consuming through any broker.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use tidemill_partition_log::{Gap, StoredBatch};
use tidemill_record::Compression;
use tidemill_types::{Offset, PartitionId, RecordFilter, StartAt};

use super::{
    produce::Record,
    transactions::{Isolation, Producer, TransactionalId},
    transform::{CommittedOutputs, GivenUpInput, OutputList, RefusedOutput},
};
use crate::error::RequestError;

/// The outcome of one published record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// The partition that it was routed to.
    pub partition: u32,
    /// `Ok(None)` if it was written but its offset is no longer known.
    pub offset: Result<Option<Offset>, RequestError>,
}

/// A transaction that records are published in. The client carries it from one request to the next, so any broker can continue it.
#[derive(Clone, Debug)]
pub struct OpenTransaction {
    /// The transactional id.
    pub id: TransactionalId,
    /// The producer id and epoch of the transaction.
    pub producer: Producer,
    /// The sequence number of the next record in each partition that has been written to.
    pub sequences: BTreeMap<PartitionId, i32>,
}

/// Starts a stream of records.
#[derive(Clone, Debug, Default)]
pub struct ConsumeRequest {
    /// Names of existing topics. Empty with a pattern.
    pub topics: Vec<String>,
    /// Reads every readable topic whose whole name matches this regular expression, including later ones.
    pub pattern: Option<String>,
    /// `None` reads all partitions without commits.
    pub group: Option<String>,
    /// Where to start without a committed offset, unless the group configures it. `None` is the earliest record.
    pub start_at: Option<StartAt>,
    /// Limit for one response; `None` selects the default.
    pub max_records: Option<u32>,
    /// A group member pauses at this many uncommitted bytes; `None` selects the default.
    pub max_uncommitted_bytes: Option<u32>,
    /// A group member pauses at this many uncommitted records; `None` follows its pace.
    pub max_uncommitted_records: Option<u32>,
    /// How long a revoked partition waits for the member's next commit; `None` selects the default.
    pub revoke_timeout: Option<Duration>,
    /// Makes the group member static.
    pub instance: Option<String>,
    /// The group member's name, for people.
    pub member_name: Option<String>,
    /// Exact start positions as topic, partition and offset. Only without a group.
    pub offsets: Vec<(String, u32, Offset)>,
    /// Which records of transactions to return.
    pub isolation: Isolation,
    /// Whether to fill [`Consumed::failures`].
    pub report_failures: bool,
    /// Whether to fill [`Consumed::revoked`].
    pub report_revocations: bool,
    /// Whether a group member's stream ends in order when its connection is renewed.
    pub allow_renewal: bool,
    /// The records to deliver. With a group, a response may have only a token, which commits the skipped records.
    pub filter: RecordFilter,
}

/// One response of a stream of records.
#[derive(Clone, Debug, Default)]
pub struct Consumed {
    /// Each partition appears in offset order.
    pub partitions: Vec<ConsumedPartition>,
    /// Commits this response and all earlier ones. Empty without a group.
    pub token: Bytes,
    /// Topics that were deleted and created again, and whose first records this response has.
    pub recreated: Vec<Arc<str>>,
    /// Partitions that have been unreadable for a while, as topic, partition and last error.
    pub failures: Vec<(String, u32, RequestError)>,
    /// With a filter and without a group: partitions that have advanced, as topic, partition and next offset.
    pub positions: Vec<(String, u32, Offset)>,
    /// Partitions that the member is losing, as topic, partition and the offset after the last delivery.
    pub revoked: Vec<(String, u32, Offset)>,
}

/// Consecutive records of one partition.
#[derive(Clone, Debug)]
pub struct ConsumedPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's index.
    pub partition: u32,
    /// Offsets before `records` that have no records.
    pub gap: Option<Gap>,
    /// The records with their offsets.
    pub records: Vec<(Offset, Record)>,
}

/// A partition for which a commit token is stale.
#[derive(Clone, Debug)]
pub struct RefusedPartition {
    /// The topic's name; empty if it no longer exists.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// Why it was refused.
    pub error: RequestError,
}

/// Starts a stream whose partitions are independent, and whose client reports its progress on the stream.
#[derive(Clone, Debug, Default)]
pub struct ConsumeStreamStart {
    /// What to read. Its limits on responses and on uncommitted records are ignored, and it must have no filter.
    pub consume: ConsumeRequest,
    /// The stream pauses at this many unprocessed bytes, and a partition at a quarter of them; `None` selects the default.
    pub window_bytes: Option<u32>,
    /// The compressions of the batches that the client can decode.
    pub batch_codecs: Vec<Compression>,
    /// Without a group and with one topic: the partitions to read. Empty: all.
    pub partitions: Vec<u32>,
    /// Without a group: end once every partition is delivered up to its present end.
    pub until_end: bool,
    /// With `until_end`: ends that replace the present ones, as topic, partition and offset.
    pub ends: Vec<(String, u32, Offset)>,
    /// With a group: asks for a membership that outlives the stream.
    pub resumption: Option<Resumption>,
    /// With `resumption`: where a record goes that the broker gives up.
    pub dead_letter_topic: Option<String>,
    /// With that topic: how long after its first failure a record is given up; `None` selects the default.
    pub give_up_after_ms: Option<u64>,
    /// Instead of that time: the failure at which it is.
    pub max_attempts: Option<u32>,
    /// With `resumption`: the updates have outputs, which are committed in a transaction with their progress.
    pub transform: bool,
    /// With `until_end`: each partition ends before its first record from this time on, in milliseconds since the Unix epoch.
    pub until_ms: Option<i64>,
    /// Without a group or an end: set [`Delivered::caught_up`] once the present records are delivered.
    pub report_caught_up: bool,
}

/// What a client keeps from one stream to the next.
#[derive(Clone, Debug, Default)]
pub struct Resumption {
    /// The latest [`Delivered::resume_token`]; empty if there is none.
    pub token: Bytes,
    /// Counts the client's streams, from 1.
    pub stream: u64,
    /// The assignments that are neither lost nor released.
    pub assignments: Vec<ResumedAssignment>,
}

/// An assignment of an earlier stream.
#[derive(Clone, Debug, Default)]
pub struct ResumedAssignment {
    /// The [`PartitionAssignment::id`].
    pub id: u64,
    /// The [`PartitionAssignment::grant`].
    pub grant: Bytes,
    /// Everything before this offset is processed.
    pub processed: Offset,
    /// A running handler may report progress up to this offset.
    pub received: Offset,
    /// Whether the client has to release it.
    pub revoked: bool,
}

/// A request on such a stream.
#[derive(Clone, Debug, Default)]
pub struct ConsumeProgress {
    /// They are applied in order.
    pub updates: Vec<PartitionUpdate>,
    /// Commit without the usual delay.
    pub commit_now: bool,
}

/// What the client reports about one assignment.
#[derive(Clone, Debug, Default)]
pub struct PartitionUpdate {
    /// The [`PartitionAssignment::id`].
    pub assignment: u64,
    /// Everything before this offset is processed.
    pub processed: Option<Offset>,
    /// How often the handler has failed since the previous update.
    pub failures: u32,
    /// The text of the last failure.
    pub error: String,
    /// Whether the last failure was at the first unprocessed record.
    pub failing: bool,
    /// It is applied last.
    pub action: Option<PartitionAction>,
    /// The calls that have failed for one record since the previous update.
    pub failed: Option<FailedRecord>,
    /// For a transform: all outputs of the records that `processed` newly covers.
    pub outputs: Vec<OutputList>,
    /// Those of the same records that it gives up, in offset order.
    pub dead_letters: Vec<GivenUpInput>,
    /// The client has dropped its records, and continues at this offset. It replaces `processed`.
    pub seek: Option<Offset>,
}

/// A record for which the handler fails.
#[derive(Clone, Copy, Debug)]
pub struct FailedRecord {
    /// Its offset.
    pub offset: Offset,
    /// The failed calls since the previous update.
    pub calls: u32,
    /// Whether the client waits to hear that it must retry the record, as the libraries of 0.6.0 do.
    pub exhausted: bool,
}

/// Changes whether a partition is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionAction {
    /// Return to the first unprocessed record, and deliver nothing. The application has asked for that.
    Pause,
    /// The same while the client waits to retry a record.
    BackOff,
    /// Deliver again.
    Resume,
    /// Commit the progress of a revoked partition, and let it move.
    Release,
}

/// A response on such a stream. Its fields apply in their order.
#[derive(Clone, Debug, Default)]
pub struct Delivered {
    /// Partitions that the stream starts to read.
    pub assigned: Vec<PartitionAssignment>,
    /// Those of one assignment are in offset order.
    pub deliveries: Vec<PartitionDelivery>,
    /// Commits that are durable, as assignment and offset.
    pub committed: Vec<(u64, Offset)>,
    /// Assignments that the client must release.
    pub revoked: Vec<u64>,
    /// Assignments that have ended without a release.
    pub lost: Vec<u64>,
    /// As [`Consumed::failures`].
    pub failures: Vec<(String, u32, RequestError)>,
    /// Only in the first response: the stream can be resumed. Only such a stream has the next four fields.
    pub resumable: bool,
    /// The token for the next stream; empty if it is unchanged.
    pub resume_token: Bytes,
    /// Whether the coordinator has just confirmed the member.
    pub confirmed: bool,
    /// Released assignments whose progress is no longer needed.
    pub released: Vec<u64>,
    /// The exhausted records, as assignment and offset.
    pub retry: Vec<(u64, Offset)>,
    /// Set in the first response of every stream.
    pub is_first: bool,
    /// The assignments in `lost` whose partitions restart on this stream, each with the reason.
    pub loss_reasons: Vec<(u64, String)>,
    /// What a transform has committed since the previous response.
    pub written: CommittedOutputs,
    /// This response and the earlier ones have all records that existed when the stream started.
    pub caught_up: bool,
}

/// One period in which a stream reads a partition.
#[derive(Clone, Debug)]
pub struct PartitionAssignment {
    /// Unique within the stream, and never 0.
    pub id: u64,
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// The first offset to read.
    pub offset: Offset,
    /// The offset before which reading ends, if there is one.
    pub end: Option<Offset>,
    /// Whether the client has known another topic by this name.
    pub recreated: bool,
    /// Identifies the coordinator's grant to the next stream; empty unless this one can be resumed.
    pub grant: Bytes,
    /// Set if the partition restarts because of an output.
    pub refused: Option<RefusedOutput>,
}

/// Consecutive offsets of one assignment. It has batches, records or neither.
#[derive(Clone, Debug, Default)]
pub struct PartitionDelivery {
    /// The [`PartitionAssignment::id`].
    pub assignment: u64,
    /// How many pauses and back-offs the assignment had seen.
    pub rewinds: u64,
    /// The first offset that it covers.
    pub offset: Offset,
    /// The offset after the last one.
    pub next_offset: Offset,
    /// Offsets before the records that have none.
    pub gap: Option<Gap>,
    /// Stored batches, which can have records outside those offsets.
    pub batches: Vec<StoredBatch>,
    /// Decoded records with their offsets.
    pub records: Vec<(Offset, Record)>,
    /// Whether the stream delivers nothing more until this is processed.
    pub isolated: bool,
    /// Whether it is empty because the record at `offset` has become a dead letter.
    pub dead_letter: bool,
    /// Those of its records that a redrive has appended.
    pub redriven: Vec<RedrivenRecord>,
    /// For a transform, with `dead_letter`: the letter that the client returns in the update that passes the record.
    pub pending_letter: Option<GivenUpInput>,
}

/// How a redriven record was first published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RedrivenRecord {
    /// Where the redrive has appended it.
    pub position: Offset,
    /// The offset of the original.
    pub offset: Offset,
    /// The time of the original.
    pub timestamp_ms: i64,
}

/// Asks for a copy of a record that a group cannot process.
#[derive(Clone, Debug)]
pub struct DeadLetterRequest {
    /// The group that gives the record up.
    pub group: String,
    /// The record's topic, partition and offset.
    pub record: (String, u32, Offset),
    /// Where the copy goes.
    pub dead_letter_topic: String,
    /// How often the handler was called for the record.
    pub attempts: u32,
    /// Whether the handler has rejected it. Otherwise it has used up its attempts.
    pub rejected: bool,
    /// The handler's last error, which may be empty.
    pub error: String,
}
