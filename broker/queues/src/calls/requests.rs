//! The requests between brokers about queues. Their handlers are in `serve.rs`, because they use the parts that send them.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use tidemill_broker_base::{
    api::{
        AcquireRequest, AcquiredBatch, DeleteConditions, MessagePage, QueueAccounts, QueueStats, Received,
        Record, Redriven, SettledOffsets, ShareHolder, ShareOffset, ShareSettlements, WorkReport,
        position::Position,
    },
    peers::Service,
    routing::{GroupCoordinator, Owner, declare_requests},
};
use tidemill_broker_topics::{
    groups::dead_letters::Reach,
    produce::{Measured, MoveTerms},
};
use tidemill_queue::{Action, Admission, Poll, Runs, SettleError, Update, Updated};
use tidemill_types::{GroupName, PartitionId, SessionId, TopicId, restore::GroupOffsets};

use super::{
    changes::Notice,
    responsible::{Queue, Session},
    wire::{Inspected, LastField, Leased, Origin, Outcomes},
};
use crate::receipt::Receipt;

/// The first byte of a request to the coordinator of a queue.
pub(super) const TO_QUEUE: u8 = 0;
/// The first byte of a request to the coordinator of a FIFO topic, which shares the service of queues.
pub const TO_FIFO_TOPIC: u8 = 64;

/// Runs every request on this broker.
pub(crate) trait LocalHandler: QueueHandlers + OtherHandlers {}

pub(crate) type Local = dyn LocalHandler;

declare_requests! {
    service = Service::Queues, scope_tag = [TO_QUEUE], handlers = QueueHandlers;
    pub(crate) fn dispatch_to_queue(local: &Local, ctx, queue: GroupName);

    /// Leases messages, and waits for them if there are none.
    #[derive(Copy, Debug)]
    Receive {
        /// The queue's first topic when the request began. A queue that was created again is another queue.
        topic: TopicId,
        max_messages: u32,
        max_bytes: u32,
        wait_ms: u64,
        lease_ms: Option<u64>,
        attempt: u64,
        spread_groups: LastField<bool>,
    } -> Received
    where tag = [0], response_tag = [1], target = Queue(queue), repeatable = true

    /// Settles messages, and returns a result for each. Failures are counted for `worker`, unless that is empty.
    Settle { items: Vec<(Receipt, Action)>, visibility_rules: bool, worker: LastField<String> } -> Vec<Result<(), SettleError>>
    where tag = [1], response_tag = [2], target = Queue(queue), repeatable = true

    /// Counts the queue's messages.
    Describe -> QueueStats
    where tag = [2], response_tag = [3], target = Queue(queue), repeatable = true

    /// Removes all messages, and returns how many there were.
    Purge -> u64
    where tag = [3], response_tag = [4], target = Queue(queue), repeatable = true

    /// Moves messages out of a dead-letter queue, and returns how many. A second attempt would move up to `max` more.
    Redrive { destination: Option<GroupName>, max: u64 } -> u64
    where tag = [4], response_tag = [4], target = Queue(queue), repeatable = false

    /// Asks which records of a partition the queue still needs: some runs, and all from an offset on.
    Needed(partition: PartitionId) -> (Runs, u64)
    where tag = [5], response_tag = [5], target = Queue(queue), repeatable = true

    /// Applies the metadata now: drops the state of a deleted queue, and pauses or resumes one.
    Forget -> ()
    where tag = [6], response_tag = [0], target = Queue(queue), repeatable = true

    /// Reads at most this many messages without leasing them.
    Peek(max: u32) -> Received
    where tag = [7], response_tag = [1], target = Queue(queue), repeatable = true

    /// Fixes where a share group starts in each partition.
    OpenShare -> ()
    where tag = [8, 0], response_tag = [8, 0], target = Queue(queue), repeatable = true

    /// Leases records to a member of a share group.
    AcquireShare(request: AcquireRequest) -> Vec<AcquiredBatch>
    where tag = [8, 1], response_tag = [8, 1], target = Queue(queue), repeatable = true

    /// Settles records that a member holds, and returns a result for each partition.
    SettleShare(holder: ShareHolder, items: Vec<ShareSettlements>) -> Vec<Result<(), SettleError>>
    where tag = [8, 2], response_tag = [8, 2], target = Queue(queue), repeatable = true

    /// Releases all records of a share session.
    ReleaseShare(holder: ShareHolder) -> ()
    where tag = [8, 3], response_tag = [8, 0], target = Queue(queue), repeatable = true

    /// Asks where a share group is in its partitions.
    ReadShare -> Vec<ShareOffset>
    where tag = [8, 4], response_tag = [8, 3], target = Queue(queue), repeatable = true

    /// Starts a share group again at these offsets.
    ResetShare(starts: Vec<(PartitionId, u64)>) -> ()
    where tag = [8, 5], response_tag = [8, 0], target = Queue(queue), repeatable = true

    /// Returns all counts of the queue.
    Account -> QueueAccounts
    where tag = [9], response_tag = [9], target = Queue(queue), repeatable = true

    /// Asks which sends to a topic the queue has room for.
    Admit(topic: TopicId) -> Admission
    where tag = [10], response_tag = [10], target = Queue(queue), repeatable = true

    /// Puts records in the temporary queue with this ID until one exceeds its length limit. Returns the offset of the first,
    /// and how many were put. It fails, and puts none, if memory is short or consumers are about to make room.
    Put { id: u64, records: Vec<Record> } -> (u64, u64)
    where tag = [11], response_tag = [11], target = Queue(queue), repeatable = false

    /// Makes sure that the metadata has the record of a temporary queue.
    StoreRecord -> ()
    where tag = [12], response_tag = [0], target = Queue(queue), repeatable = true

    /// Returns the queue's settings, counts and consumers. With `renew`, it counts as a use of the queue.
    Inspect { renew: bool } -> Inspected
    where tag = [13], response_tag = [12], target = Queue(queue), repeatable = true

    /// Deletes the temporary queue with this ID, and returns how many messages were waiting.
    #[derive(Copy)]
    DeleteTemporary { id: u64, conditions: DeleteConditions } -> u64
    where tag = [14], response_tag = [4], target = Queue(queue), repeatable = true

    /// Reports the consumers and settlements of a link to the queue with this ID.
    UpdateLink { id: u64, update: Arc<Update> } -> Updated
    where tag = [15], response_tag = [13], target = Queue(queue), repeatable = true

    /// Waits for the messages that the queue with this ID has leased to the consumers of a link.
    PollLink { id: u64, poll: Arc<Poll> } -> Leased
    where tag = [16], response_tag = [14], target = Queue(queue), repeatable = true

    /// Asks what counts against the queue's length limits.
    Measure -> Measured
    where tag = [17], response_tag = [15], target = Queue(queue), repeatable = true

    /// Removes the messages that are neither leased nor being moved, and returns how many there were.
    PurgeWaiting -> u64
    where tag = [18], response_tag = [4], target = Queue(queue), repeatable = true

    /// Reads a page of messages.
    #[derive(Copy, Debug)]
    Browse { from: Option<Position>, max_messages: u32, max_bytes: u32 } -> MessagePage
    where tag = [19], response_tag = [16], target = Queue(queue), repeatable = true

    /// Moves the messages at these positions out of a dead-letter queue.
    RedriveChosen { positions: Vec<Position>, destination: Option<GroupName> } -> Outcomes
    where tag = [20], response_tag = [17], target = Queue(queue), repeatable = true

    /// Removes the messages at these positions.
    DeleteChosen(positions: Vec<Position>) -> Outcomes
    where tag = [21], response_tag = [17], target = Queue(queue), repeatable = true

    /// Makes the queue start where its source does in these partitions of mirror topics. Only a broker of 0.6.0 sends it, while
    /// its view of the feature level lags.
    CopyStarts(starts: Vec<(PartitionId, u64)>) -> ()
    where tag = [22], response_tag = [0], target = Queue(queue), repeatable = true

    /// Counts this many messages as dropped that the queue had no room for.
    CountRefused(messages: u64) -> ()
    where tag = [23], response_tag = [0], target = Queue(queue), repeatable = false

    /// Asks which offsets the queue has settled after its first message in each partition, up to this many runs in all.
    ReadSettled(max_runs: usize) -> Vec<SettledOffsets>
    where tag = [24], response_tag = [19], target = Queue(queue), repeatable = true

    /// [`CopyStarts`], with the later offsets that the source's queue has settled.
    CopyProgress(progress: Vec<(PartitionId, u64, Runs)>) -> ()
    where tag = [25], response_tag = [0], target = Queue(queue), repeatable = true

    /// Undoes the leases of a [`Receive`] that never reached its client.
    GiveBack(attempt: u64) -> ()
    where tag = [26], response_tag = [0], target = Queue(queue), repeatable = true

    /// Waits briefly until the queue's fingerprint is not this one, and returns it.
    AwaitChange(seen: Option<u64>) -> Option<u64>
    where tag = [27], response_tag = [20], target = Queue(queue), repeatable = true

    /// Asks how the queue's workers are doing.
    ReadWork -> WorkReport
    where tag = [28], response_tag = [22], target = Queue(queue), repeatable = true

    /// Reports that a stream of a named worker is still open, or has ended.
    NoteStream { worker: String, stream: u64, is_open: bool } -> ()
    where tag = [29], response_tag = [0], target = Queue(queue), repeatable = true

    /// As [`Redrive`], for the dead letters of a consumer group that reads these partitions.
    RedriveToGroup { group: GroupName, partitions: BTreeSet<PartitionId>, max: u64 } -> Redriven
    where tag = [30], response_tag = [23], target = Queue(queue), repeatable = false

    /// Gives the messages at these positions up.
    GiveUpChosen(positions: Vec<Position>) -> Outcomes
    where tag = [31], response_tag = [17], target = Queue(queue), repeatable = true

    /// [`Settle`], which leases up to one message for each lease that it ends in the same write. Requires feature level 20.
    SettleAndReceive { items: Vec<(Receipt, Action)>, lease_ms: Option<u64>, attempt: u64 }
        -> (Vec<Result<(), SettleError>>, Received)
    where tag = [32], response_tag = [26], target = Queue(queue), repeatable = true
}

declare_requests! {
    service = Service::Queues, scope_tag = [], handlers = OtherHandlers;
    pub(crate) fn dispatch_other(local: &Local, ctx, scope: ());

    /// Appends the records whose deduplication keys are new within the window. Returns the offset of each record, and whether
    /// it was a duplicate.
    Append { partition: PartitionId, window_ms: u64, records: Vec<Record>, origin: LastField<Origin> } -> Vec<(u64, bool)>
    where tag = [1], response_tag = [6], target = Owner(partition), repeatable = true

    /// Asks whether a consumer group is claimed, and whether it has members or offsets.
    GroupUsage(group: GroupName) -> (bool, bool)
    where tag = [2], response_tag = [7], target = GroupCoordinator(group), repeatable = true

    /// Returns once the target has the metadata that the sender has.
    CatchUp(session: SessionId) -> ()
    where tag = [3], response_tag = [0], target = Session(session), repeatable = true

    /// Appends a batch of messages that leave a queue.
    WriteMove { partition: PartitionId, terms: MoveTerms, batch: Bytes } -> ()
    where tag = [4], response_tag = [0], target = Owner(partition), repeatable = false

    /// Refuses further batches of a move's producer, and returns whether the one with these sequence numbers was written.
    CloseMove { partition: PartitionId, producer: i64, first: i32, last: i32 } -> bool
    where tag = [5], response_tag = [18], target = Owner(partition), repeatable = true

    /// Delivers notices for partitions that have the same owner as this one.
    TakeNotices { partition: PartitionId, notices: Vec<Notice> } -> ()
    where tag = [6], response_tag = [0], target = Owner(partition), repeatable = true

    /// Returns the offset of each deduplication key that is within the window.
    FindKeys { partition: PartitionId, window_ms: u64, keys: Vec<u128>, is_implicit: LastField<bool> } -> Vec<Option<u64>>
    where tag = [7], response_tag = [21], target = Owner(partition), repeatable = true

    /// Counts a dead letter that a consumer group has written.
    CountDeadLetter { group: GroupName, topic: String } -> ()
    where tag = [8], response_tag = [0], target = GroupCoordinator(group), repeatable = false

    /// Asks where a redrive can reach a consumer group.
    GroupReach(group: GroupName) -> Reach
    where tag = [9], response_tag = [24], target = GroupCoordinator(group), repeatable = true

    /// Notes that records were redriven to a consumer group in these partitions. Requires feature level 20.
    NoteRedriven { group: GroupName, partitions: Vec<PartitionId> } -> ()
    where tag = [10], response_tag = [0], target = GroupCoordinator(group), repeatable = true

    /// Returns the offsets in these topics of the groups in a partition of the offsets topic. Requires feature level 20.
    TopicOffsets { partition: PartitionId, topics: BTreeSet<TopicId> } -> Vec<GroupOffsets>
    where tag = [11], response_tag = [25], target = Owner(partition), repeatable = true
}
