//! Publishing and consuming through any broker.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use tidemill_partition_log::Gap;
use tidemill_types::{Offset, PartitionId, RecordFilter, StartAt};

use super::{
    produce::Record,
    transactions::{Isolation, Producer, TransactionalId},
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
