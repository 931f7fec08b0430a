//! The typed requests about queues, and the variants in which they and their responses travel. `serve.rs` runs them.

use std::{sync::Arc, time::Duration};

use tidemill_queue::{Action, Admission, Poll, Runs, SettleError, Update, Updated};
use tidemill_types::{GroupName, PartitionId, SessionId, TopicId};

use super::wire::{
    Browse, Inspected, Leased, Operation, Outcomes, QueueOperation as Q, Receive, Response,
    ShareOperation as S, ShareResponse,
};
use crate::{
    access::RequestContext,
    api::{
        AcquireRequest, AcquiredBatch, DeleteConditions, MessagePage, QueueAccounts, QueueStats, Received,
        Record, ShareHolder, ShareOffset, ShareSettlements,
    },
    peers::Forwarded,
    produce::Measured,
    queues::{position::Position, receipt::Receipt},
};

/// A request for the coordinator of a queue.
#[derive(Clone)]
pub(in crate::queues) struct ToQueue<R>(pub(in crate::queues) GroupName, pub(in crate::queues) R);

/// Settles messages, and returns a result for each.
#[derive(Clone)]
pub(in crate::queues) struct Settle {
    pub(in crate::queues) items: Vec<(Receipt, Action)>,
    pub(in crate::queues) visibility_rules: bool,
}

/// Counts the queue's messages.
#[derive(Clone)]
pub(in crate::queues) struct Describe;

/// Returns all counts of the queue. It needs feature level 11.
#[derive(Clone)]
pub(in crate::queues) struct Account;

/// Asks which sends to a topic the queue has room for. It needs feature level 11.
#[derive(Clone)]
pub(in crate::queues) struct Admit(pub(in crate::queues) TopicId);

/// Removes all messages, and returns how many there were.
#[derive(Clone)]
pub(in crate::queues) struct Purge;

/// Moves messages out of a dead-letter queue, and returns how many.
#[derive(Clone)]
pub(in crate::queues) struct Redrive {
    pub(in crate::queues) destination: Option<GroupName>,
    pub(in crate::queues) max: u64,
}

/// Asks which records of a partition the queue still needs: some runs, and all from an offset on.
#[derive(Clone)]
pub(in crate::queues) struct Needed(pub(in crate::queues) PartitionId);

/// Applies the metadata now: drops the state of a deleted queue, and pauses or resumes one.
#[derive(Clone)]
pub(in crate::queues) struct Forget;

/// Reads at most this many messages without leasing them.
#[derive(Clone)]
pub(in crate::queues) struct Peek(pub(in crate::queues) u32);

/// Puts records in the temporary queue with this ID until one exceeds its length limit. Returns the offset of the first, and how
/// many were put. It fails, and puts none, if memory is short or consumers are about to make room.
#[derive(Clone)]
pub(in crate::queues) struct Put {
    pub(in crate::queues) id: u64,
    pub(in crate::queues) records: Vec<Record>,
}

/// Makes sure that the metadata has the record of a temporary queue.
#[derive(Clone)]
pub(in crate::queues) struct StoreRecord;

/// Returns the queue's settings, counts and consumers. With `renew`, it counts as a use of the queue.
#[derive(Clone)]
pub(in crate::queues) struct Inspect {
    pub(in crate::queues) renew: bool,
}

/// Deletes the temporary queue with this ID, and returns how many messages were waiting.
#[derive(Clone, Copy)]
pub(in crate::queues) struct DeleteTemporary {
    pub(in crate::queues) id: u64,
    pub(in crate::queues) conditions: DeleteConditions,
}

/// Reports the consumers and settlements of a link to the queue with this ID. It and the next three need feature level 13.
#[derive(Clone)]
pub(in crate::queues) struct UpdateLink {
    pub(in crate::queues) id: u64,
    pub(in crate::queues) update: Arc<Update>,
}

/// Waits for the messages that the queue with this ID has leased to the consumers of a link.
#[derive(Clone)]
pub(in crate::queues) struct PollLink {
    pub(in crate::queues) id: u64,
    pub(in crate::queues) poll: Arc<Poll>,
}

/// Asks what counts against the queue's length limits.
#[derive(Clone)]
pub(in crate::queues) struct Measure;

/// Removes the messages that are neither leased nor being moved, and returns how many there were.
#[derive(Clone)]
pub(in crate::queues) struct PurgeWaiting;

/// Moves the messages at these positions out of a dead-letter queue. It and the next need feature level 14.
#[derive(Clone)]
pub(in crate::queues) struct RedriveChosen {
    pub(in crate::queues) positions: Vec<Position>,
    pub(in crate::queues) destination: Option<GroupName>,
}

/// Removes the messages at these positions.
#[derive(Clone)]
pub(in crate::queues) struct DeleteChosen(pub(in crate::queues) Vec<Position>);

/// Makes the queue start where its source does in these partitions of mirror topics. It needs feature level 15.
#[derive(Clone)]
pub(in crate::queues) struct CopyStarts(pub(in crate::queues) Vec<(PartitionId, u64)>);

/// Counts this many messages as dropped that the queue had no room for. An older broker refuses it.
#[derive(Clone)]
pub(in crate::queues) struct CountRefused(pub(in crate::queues) u64);

/// Fixes where a share group starts in each partition.
#[derive(Clone)]
pub(in crate::queues) struct OpenShare;

/// Settles records that a member holds, and returns a result for each partition.
#[derive(Clone)]
pub(in crate::queues) struct SettleShare(
    pub(in crate::queues) ShareHolder,
    pub(in crate::queues) Vec<ShareSettlements>,
);

/// Releases all records of a share session.
#[derive(Clone)]
pub(in crate::queues) struct ReleaseShare(pub(in crate::queues) ShareHolder);

/// Asks where a share group is in its partitions.
#[derive(Clone)]
pub(in crate::queues) struct ReadShare;

/// Starts a share group again at these offsets.
#[derive(Clone)]
pub(in crate::queues) struct ResetShare(pub(in crate::queues) Vec<(PartitionId, u64)>);

/// For the owner of a partition: appends the records whose deduplication keys are new within the window. Returns the
/// offset of each record, and whether it was a duplicate.
#[derive(Clone)]
pub(in crate::queues) struct Append {
    pub(in crate::queues) partition: PartitionId,
    pub(in crate::queues) window_ms: u64,
    pub(in crate::queues) records: Vec<Record>,
}

/// For the coordinator of a consumer group: asks whether the group is claimed, and whether it has members or offsets.
#[derive(Clone)]
pub(in crate::queues) struct GroupUsage(pub(in crate::queues) GroupName);

/// For the broker with this session: returns once it has the metadata that the sender has. It needs feature level 13.
#[derive(Clone)]
pub(in crate::queues) struct CatchUp(pub(in crate::queues) SessionId);

/// How a request and its response are written for another broker.
pub(in crate::queues) trait WireForm: Send + 'static {
    type Response: Send + 'static;
    /// Whether it may be sent again after an attempt that may have taken effect.
    const REPEATABLE: bool = true;

    /// The time that an attempt gets for waiting, beyond its usual timeout.
    fn wait(&self) -> Duration {
        Duration::ZERO
    }

    fn into_wire(self) -> Operation;

    /// `None` if the other broker responded with a variant that belongs to another request.
    fn read_response(response: Response) -> Option<Self::Response>;

    /// Runs it on this broker.
    fn run_on<'a>(self, local: &'a dyn LocalHandler, ctx: &'a RequestContext) -> Reply<'a, Self>;
}

/// The future of the response to `R`.
pub(in crate::queues) type Reply<'a, R> = Forwarded<'a, <R as WireForm>::Response>;

/// What the request `R` does on the broker that is responsible for it.
pub(in crate::queues) trait Handles<R: WireForm> {
    fn run<'a>(&'a self, request: R, ctx: &'a RequestContext) -> Reply<'a, R>;
}

/// Defines both directions from one table, so that they cannot disagree. An entry has the types of the request and its
/// response, the request and its variant, and the response and its variant. Each bracket is both a pattern and an expression.
/// Braces at its end replace the defaults of [`WireForm`].
macro_rules! wire_forms {
    ($(
        $request:ty => $response:ty,
        [$($typed:tt)+] = [$($operation:tt)+],
        [$($value:tt)+] = [$($variant:tt)+] $({ $($own:tt)+ })?;
    )+) => {
        $(impl WireForm for $request {
            type Response = $response;
            $($($own)+)?

            fn into_wire(self) -> Operation {
                let $($typed)+ = self;
                $($operation)+
            }

            fn read_response(response: Response) -> Option<$response> {
                if let $($variant)+ = response { Some($($value)+) } else { None }
            }

            fn run_on<'a>(self, local: &'a dyn LocalHandler, ctx: &'a RequestContext) -> Reply<'a, Self> {
                Handles::<Self>::run(local, self, ctx)
            }
        })+

        /// Runs every request on this broker.
        pub(in crate::queues) trait LocalHandler: Send + Sync $(+ Handles<$request>)+ {}

        /// Runs an operation that another broker has sent.
        pub(in crate::queues) fn respond<'a>(
            local: &'a dyn LocalHandler,
            ctx: &'a RequestContext,
            operation: Operation,
        ) -> Forwarded<'a, Response> {
            match operation {
                $($($operation)+ => {
                    let response = Handles::<$request>::run(local, $($typed)+, ctx);
                    Box::pin(async move { response.await.map(|$($value)+| $($variant)+) })
                })+
            }
        }
    };
}

wire_forms! {
    ToQueue<Receive> => Received,
        [ToQueue(queue, receive)] = [Operation::Queue(queue, Q::Receive(receive))],
        [received] = [Response::Received(received)]
        { fn wait(&self) -> Duration { Duration::from_millis(self.1.wait_ms) } };
    ToQueue<Settle> => Vec<Result<(), SettleError>>,
        [ToQueue(queue, Settle { items, visibility_rules })]
            = [Operation::Queue(queue, Q::Settle { items, visibility_rules })],
        [results] = [Response::Settled(results)];
    ToQueue<Describe> => QueueStats,
        [ToQueue(queue, Describe)] = [Operation::Queue(queue, Q::Describe)],
        [stats] = [Response::Stats(stats)];
    ToQueue<Account> => QueueAccounts,
        [ToQueue(queue, Account)] = [Operation::Queue(queue, Q::Account)],
        [accounts] = [Response::Accounts(accounts)];
    ToQueue<Admit> => Admission,
        [ToQueue(queue, Admit(topic))] = [Operation::Queue(queue, Q::Admit(topic))],
        [admission] = [Response::Admission(admission)];
    ToQueue<Purge> => u64,
        [ToQueue(queue, Purge)] = [Operation::Queue(queue, Q::Purge)],
        [count] = [Response::Count(count)];
    ToQueue<Redrive> => u64,
        [ToQueue(queue, Redrive { destination, max })]
            = [Operation::Queue(queue, Q::Redrive { destination, max })],
        [count] = [Response::Count(count)]
        // A second attempt would move up to `max` more messages.
        { const REPEATABLE: bool = false; };
    ToQueue<Needed> => (Runs, u64),
        [ToQueue(queue, Needed(id))] = [Operation::Queue(queue, Q::Needed(id))],
        [(runs, from)] = [Response::Needed(runs, from)];
    ToQueue<Forget> => (),
        [ToQueue(queue, Forget)] = [Operation::Queue(queue, Q::Forget)],
        [()] = [Response::Done];
    ToQueue<Peek> => Received,
        [ToQueue(queue, Peek(max))] = [Operation::Queue(queue, Q::Peek(max))],
        [received] = [Response::Received(received)];
    ToQueue<Put> => (u64, u64),
        [ToQueue(queue, Put { id, records })] = [Operation::Queue(queue, Q::Put { id, records })],
        [(first, count)] = [Response::Put(first, count)]
        { const REPEATABLE: bool = false; };
    ToQueue<StoreRecord> => (),
        [ToQueue(queue, StoreRecord)] = [Operation::Queue(queue, Q::StoreRecord)],
        [()] = [Response::Done];
    ToQueue<Inspect> => Inspected,
        [ToQueue(queue, Inspect { renew })] = [Operation::Queue(queue, Q::Inspect { renew })],
        [inspected] = [Response::Inspected(inspected)];
    ToQueue<DeleteTemporary> => u64,
        [ToQueue(queue, DeleteTemporary { id, conditions })]
            = [Operation::Queue(queue, Q::DeleteTemporary { id, conditions })],
        [count] = [Response::Count(count)];
    ToQueue<UpdateLink> => Updated,
        [ToQueue(queue, UpdateLink { id, update })] = [Operation::Queue(queue, Q::Update { id, update })],
        [updated] = [Response::Updated(updated)];
    ToQueue<PollLink> => Leased,
        [ToQueue(queue, PollLink { id, poll })] = [Operation::Queue(queue, Q::Poll { id, poll })],
        [leased] = [Response::Leased(leased)];
    ToQueue<Measure> => Measured,
        [ToQueue(queue, Measure)] = [Operation::Queue(queue, Q::Measure)],
        [length] = [Response::Length(length)];
    ToQueue<PurgeWaiting> => u64,
        [ToQueue(queue, PurgeWaiting)] = [Operation::Queue(queue, Q::PurgeWaiting)],
        [count] = [Response::Count(count)];
    ToQueue<Browse> => MessagePage,
        [ToQueue(queue, browse)] = [Operation::Queue(queue, Q::Browse(browse))],
        [page] = [Response::Page(page)];
    ToQueue<RedriveChosen> => Outcomes,
        [ToQueue(queue, RedriveChosen { positions, destination })]
            = [Operation::Queue(queue, Q::RedriveChosen { positions, destination })],
        [outcomes] = [Response::Chosen(outcomes)];
    ToQueue<DeleteChosen> => Outcomes,
        [ToQueue(queue, DeleteChosen(positions))] = [Operation::Queue(queue, Q::DeleteChosen(positions))],
        [outcomes] = [Response::Chosen(outcomes)];
    ToQueue<CopyStarts> => (),
        [ToQueue(queue, CopyStarts(starts))] = [Operation::Queue(queue, Q::CopyStarts(starts))],
        [()] = [Response::Done];
    ToQueue<CountRefused> => (),
        [ToQueue(queue, CountRefused(messages))] = [Operation::Queue(queue, Q::CountRefused(messages))],
        [()] = [Response::Done]
        { const REPEATABLE: bool = false; };
    ToQueue<OpenShare> => (),
        [ToQueue(queue, OpenShare)] = [Operation::Queue(queue, Q::Share(S::Open))],
        [()] = [Response::Share(ShareResponse::Done)];
    ToQueue<AcquireRequest> => Vec<AcquiredBatch>,
        [ToQueue(queue, request)] = [Operation::Queue(queue, Q::Share(S::Acquire(request)))],
        [batches] = [Response::Share(ShareResponse::Acquired(batches))];
    ToQueue<SettleShare> => Vec<Result<(), SettleError>>,
        [ToQueue(queue, SettleShare(holder, items))]
            = [Operation::Queue(queue, Q::Share(S::Settle(holder, items)))],
        [results] = [Response::Share(ShareResponse::Settled(results))];
    ToQueue<ReleaseShare> => (),
        [ToQueue(queue, ReleaseShare(holder))] = [Operation::Queue(queue, Q::Share(S::Release(holder)))],
        [()] = [Response::Share(ShareResponse::Done)];
    ToQueue<ReadShare> => Vec<ShareOffset>,
        [ToQueue(queue, ReadShare)] = [Operation::Queue(queue, Q::Share(S::Offsets))],
        [offsets] = [Response::Share(ShareResponse::Offsets(offsets))];
    ToQueue<ResetShare> => (),
        [ToQueue(queue, ResetShare(starts))] = [Operation::Queue(queue, Q::Share(S::Reset(starts)))],
        [()] = [Response::Share(ShareResponse::Done)];
    Append => Vec<(u64, bool)>,
        [Append { partition, window_ms, records }] = [Operation::Append { partition, window_ms, records }],
        [placed] = [Response::Appended(placed)];
    CatchUp => (),
        [CatchUp(session)] = [Operation::CatchUp(session)],
        [()] = [Response::Done];
    GroupUsage => (bool, bool),
        [GroupUsage(group)] = [Operation::GroupUsage(group)],
        [(claimed, consumed)] = [Response::GroupUsage { claimed, consumed }];
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queues::calls::wire::{decode, encode};

    #[test]
    fn requests_keep_the_bytes_that_released_brokers_read() {
        let queue = GroupName::new("q").unwrap();
        let bytes = |operation: Operation| encode(&operation).unwrap().to_vec();
        assert_eq!(bytes(ToQueue(queue.clone(), Purge).into_wire()), [1, 0, 1, b'q', 3]);
        assert_eq!(bytes(ToQueue(queue.clone(), Peek(5)).into_wire()), [1, 0, 1, b'q', 7, 5]);
        assert_eq!(bytes(ToQueue(queue.clone(), ReadShare).into_wire()), [1, 0, 1, b'q', 8, 4]);
        assert_eq!(bytes(GroupUsage(queue).into_wire()), [1, 2, 1, b'q']);
    }

    #[test]
    fn a_read_error_only_adds_bytes_to_the_end_of_a_released_response() {
        let released = [1, 1, 0, 0, 0, 0];
        let bytes = |read_error: Option<&str>| {
            let received = Received { read_error: read_error.map(str::to_owned), ..Received::default() };
            encode(&Response::Received(received)).unwrap().to_vec()
        };
        let read_error = |bytes: &[u8]| match decode::<Response>(bytes).unwrap() {
            Response::Received(received) => received.read_error,
            other => panic!("{other:?}"),
        };
        assert_eq!(bytes(None), released);
        assert_eq!(read_error(&released), None);
        assert_eq!(bytes(Some("x")), [&released[..], &[1, 1, b'x']].concat());
        assert_eq!(read_error(&bytes(Some("x"))).as_deref(), Some("x"));
    }

    #[test]
    fn the_counts_of_an_older_broker_end_before_the_overflow() {
        let accounts = QueueAccounts { blocked: 7, overflowed: 9, ..QueueAccounts::default() };
        let bytes = encode(&Response::Accounts(accounts)).unwrap();
        let read = |bytes: &[u8]| ToQueue::<Account>::read_response(decode(bytes).unwrap());
        assert_eq!(read(&bytes), Some(accounts));
        assert_eq!(read(&bytes[..bytes.len() - 1]), Some(QueueAccounts { overflowed: 0, ..accounts }));
    }

    #[test]
    fn a_request_accepts_only_its_own_variant_of_the_response() {
        let count = || decode::<Response>(&[1, 4, 9]).unwrap();
        assert_eq!(ToQueue::<Purge>::read_response(count()), Some(9));
        assert_eq!(ToQueue::<Forget>::read_response(count()), None);
    }
}
