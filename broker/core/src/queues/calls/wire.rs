//! What brokers send each other about queues. The order of variants and fields is the format: only append variants.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tidemill_queue::{Action, Admission, Granted, Poll, Runs, SettleError, SkipReason, Update, Updated};
use tidemill_types::{GroupName, PartitionId, SessionId, Settings, TopicId};

use crate::{
    api::{
        AcquireRequest, AcquiredBatch, DeleteConditions, MessagePage, QueueAccounts, QueueStats, Received,
        Record, ShareHolder, ShareOffset, ShareSettlements,
    },
    error::RequestError,
    produce::Measured,
    queues::{position::Position, receipt::Receipt},
    routing::PayloadFormat,
};

const FORMAT: PayloadFormat = PayloadFormat {
    version: 1,
    encode_action: "encode a queue request",
    field: "data",
    allowed: "a queue request or response of this version",
};

#[derive(Serialize, Deserialize)]
pub(in crate::queues) struct Request<T> {
    /// The target first waits for this revision of the metadata, so it knows what the sender knows.
    pub(in crate::queues) revision: u64,
    pub(in crate::queues) timeout_ms: u64,
    pub(super) operation: T,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::queues) enum Operation {
    /// For the coordinator of the queue.
    Queue(GroupName, QueueOperation),
    /// For the owner of the partition: append the records whose deduplication keys are new within the window.
    Append { partition: PartitionId, window_ms: u64, records: Vec<Record> },
    /// For the coordinator of the consumer group.
    GroupUsage(GroupName),
    /// For the broker with this session, which only waits for the revision. Needs feature level 13.
    CatchUp(SessionId),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::queues) enum QueueOperation {
    Receive(Receive),
    Settle {
        items: Vec<(Receipt, Action)>,
        visibility_rules: bool,
    },
    Describe,
    Purge,
    Redrive {
        destination: Option<GroupName>,
        max: u64,
    },
    /// Which records of the partition the queue still needs.
    Needed(PartitionId),
    /// Drop the state of a deleted queue now.
    Forget,
    Peek(u32),
    Share(ShareOperation),
    /// Needs feature level 11.
    Account,
    /// Needs feature level 11.
    Admit(TopicId),
    /// For the broker that holds the temporary queue with this ID. Needs feature level 13.
    Put {
        id: u64,
        records: Vec<Record>,
    },
    /// Store the record of a temporary queue in the metadata. Needs feature level 13.
    StoreRecord,
    /// Needs feature level 13.
    Inspect {
        renew: bool,
    },
    /// Needs feature level 13.
    DeleteTemporary {
        id: u64,
        conditions: DeleteConditions,
    },
    /// From a link to the queue with this ID. It and the following operations need feature level 13.
    Update {
        id: u64,
        update: Arc<Update>,
    },
    Poll {
        id: u64,
        poll: Arc<Poll>,
    },
    Measure,
    PurgeWaiting,
    /// It and the following operations need feature level 14.
    Browse(Browse),
    RedriveChosen {
        positions: Vec<Position>,
        destination: Option<GroupName>,
    },
    DeleteChosen(Vec<Position>),
    /// Needs feature level 15.
    CopyStarts(Vec<(PartitionId, u64)>),
    /// An older broker refuses it as malformed, and the sender accepts that.
    CountRefused(u64),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::queues) struct Receive {
    /// The queue's first topic when the request began. A queue that was created again is another queue.
    pub(in crate::queues) topic: TopicId,
    pub(in crate::queues) max_messages: u32,
    pub(in crate::queues) max_bytes: u32,
    pub(in crate::queues) wait_ms: u64,
    pub(in crate::queues) lease_ms: Option<u64>,
    pub(in crate::queues) attempt: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queues) enum Response {
    Done,
    Received(Received),
    Settled(Vec<Result<(), SettleError>>),
    Stats(QueueStats),
    Count(u64),
    /// These offsets, and all from the given one on.
    Needed(Runs, u64),
    /// For each record its offset, and whether it was a duplicate.
    Appended(Vec<(u64, bool)>),
    GroupUsage {
        claimed: bool,
        consumed: bool,
    },
    Share(ShareResponse),
    Accounts(QueueAccounts),
    Admission(Admission),
    /// The offset of the first record that was put, and how many were.
    Put(u64, u64),
    Inspected(Inspected),
    Updated(Updated),
    Leased(Leased),
    Length(Measured),
    Page(MessagePage),
    Chosen(Outcomes),
}

/// Asks the coordinator for a page. The order of the fields is the format.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(in crate::queues) struct Browse {
    pub(in crate::queues) from: Option<Position>,
    pub(in crate::queues) max_messages: u32,
    pub(in crate::queues) max_bytes: u32,
}

/// One result for each position of a request.
pub(in crate::queues) type Outcomes = Vec<Result<(), SkipReason>>;

/// The response to a poll. The order of the fields is the format.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::queues) struct Leased {
    pub(in crate::queues) needs_update: bool,
    /// The queue's consumer timeout.
    pub(in crate::queues) timeout_ms: Option<u64>,
    /// A message has no record if it has left the queue, or waits for the bucket.
    pub(in crate::queues) messages: Vec<(Granted, Option<Record>)>,
}

/// What the coordinator knows about a queue. The order of the fields is the format.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::queues) struct Inspected {
    /// With the internal ones. The requester's mirror may lag, or have no record of a temporary queue.
    pub(in crate::queues) settings: Settings,
    pub(in crate::queues) accounts: QueueAccounts,
    pub(in crate::queues) consumers: u64,
}

/// Sent between brokers, so only append variants.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::queues) enum ShareOperation {
    /// Fix where the queue starts in each partition.
    Open,
    Acquire(AcquireRequest),
    Settle(ShareHolder, Vec<ShareSettlements>),
    Release(ShareHolder),
    Offsets,
    Reset(Vec<(PartitionId, u64)>),
}

/// Sent between brokers, so only append variants.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::queues) enum ShareResponse {
    Done,
    Acquired(Vec<AcquiredBatch>),
    Settled(Vec<Result<(), SettleError>>),
    Offsets(Vec<ShareOffset>),
}

pub(super) fn encode(value: &impl Serialize) -> Result<Bytes, RequestError> {
    FORMAT.encode(value)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RequestError> {
    FORMAT.decode(bytes)
}

pub(in crate::queues) fn unexpected() -> RequestError {
    RequestError::internal("queue request", "the response has the wrong type")
}
