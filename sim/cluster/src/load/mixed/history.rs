//! Everything that the clients of the scenario did and saw.

use std::{collections::BTreeMap, time::Duration};

use super::queue::{LEASE_MS, Queue};
use crate::oracle::{Request, Span, Timeline};

/// Large enough for size retention to delete something.
const BODY_BYTES: usize = 200;

/// A partition and an offset.
pub(super) type Position = (u32, i64);

/// A broken promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Violation {
    /// A stored message was neither acknowledged nor dead-lettered, and nothing explains that.
    Lost,
    /// A queue or the group did not reach its end.
    Stranded,
    /// Messages or writes did not continue after a documented remedy.
    Stuck,
    /// A record was read that nobody sent, or whose transaction was aborted.
    Phantom,
    /// A message was delivered after its acknowledgement.
    Resurrected,
    /// A message was delivered after a purge that followed its send.
    SurvivedPurge,
    /// A message was delivered before the delay of its send had ended.
    DeliveredEarly,
    /// A send succeeded although its message expires before its delay ends.
    Undeliverable,
    /// A FIFO queue delivered a message while an earlier one with its key was not settled.
    Overtook,
    /// A message was stored twice despite its deduplication ID, or as a dead letter.
    Duplicated,
    /// A reader got a message that was redriven to another queue.
    SawRedrive,
    /// A re-created queue or group has something of its predecessor.
    Inherited,
    /// The broker's counts contradict each other or the history.
    Miscounted,
    /// A queue got a message that no binding led there.
    Misrouted,
    /// A consumer had more unsettled messages than its prefetch.
    ExceededCredit,
}

/// What a sender knows about its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Stored,
    Aborted,
    Unknown,
}

/// A message, which is known by its index in the history. Retries can store it more than once.
#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) topic: &'static str,
    pub(super) key: String,
    /// In a transaction, it ends with the commit.
    pub(super) sent: Span,
    pub(super) outcome: Outcome,
    /// The record that the response named. A transaction names none, and stores only one.
    pub(super) position: Option<Position>,
}

/// What a worker does with a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Acknowledge,
    Release,
    Reject,
    /// It lets the lease run out, or leaves without settling.
    Crash,
}

/// A message as a worker received it.
#[derive(Clone, Debug)]
pub(super) struct Delivery {
    pub(super) queue: Queue,
    pub(super) message: usize,
    /// The broker's ID of this record, which a move keeps.
    pub(super) id: String,
    pub(super) position: Position,
    /// The index of the first delivery in the same response.
    pub(super) response: usize,
    pub(super) received: Span,
    pub(super) action: Action,
    pub(super) settled: Span,
    /// Whether the broker accepted the action, if it has responded.
    pub(super) accepted: Option<bool>,
}

impl Delivery {
    /// An earlier attempt of a refused acknowledgement can still succeed.
    pub(super) fn may_be_acknowledged(&self) -> bool {
        self.action == Action::Acknowledge && !(self.accepted == Some(false) && self.settled.is_final)
    }

    /// An acknowledgement also succeeds if the message has left the queue, so it proves something only within the lease.
    pub(super) fn is_acknowledged(&self) -> bool {
        let lease_end = self.received.began + Duration::from_millis(LEASE_MS * 3 / 4);
        self.action == Action::Acknowledge
            && self.accepted == Some(true)
            && self.received.is_final
            && self.settled.is_final
            && self.settled.ended < lease_end
    }
}

/// A setting under which a queue may keep a message from its workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setting {
    /// A delay that outlasts the run.
    Delay,
    /// A short time to live.
    Ttl,
    /// Rejected messages are dropped.
    NoDeadLetters,
}

/// An administrator's request about a queue or its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Enable(Setting),
    Disable(Setting),
    /// To this region.
    Filter(&'static str),
    DeliveryLimit(u32),
    /// To this number of partitions.
    Grow(u32),
    /// To this number of bytes.
    Retention(u32),
    Truncate,
    Purge,
    Redrive,
    DeleteDeadLetters,
    CreateDeadLetters,
    DeleteTopic,
    CreateTopic,
}

/// A change that was requested. One that failed may have taken effect in an earlier attempt, or in part.
#[derive(Clone, Copy, Debug)]
pub(super) struct Operation {
    pub(super) queue: Queue,
    pub(super) change: Change,
    pub(super) span: Span,
    pub(super) succeeded: bool,
}

impl Operation {
    /// It took effect once, and the queue's coordinator knows of it.
    pub(super) fn is_certain(&self) -> bool {
        self.succeeded && self.span.is_final
    }
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) messages: Vec<Message>,
    /// Those of one response are consecutive and in its order.
    pub(super) deliveries: Vec<Delivery>,
    /// Those of one queue are in order and do not overlap.
    pub(super) operations: Vec<Operation>,
    /// The messages that the consumer group has read, each with the last incarnation that did.
    pub(super) group_read: BTreeMap<usize, u32>,
    pub(super) group_incarnation: u32,
    /// What the clients noticed at once.
    pub(super) violations: Vec<(Violation, String)>,
}

impl History {
    /// Records a message that is about to be sent, and returns its index and its body.
    pub(super) fn begin_send(&mut self, topic: &'static str, key: &str) -> (usize, String) {
        let (index, key) = (self.messages.len(), key.to_owned());
        self.messages.push(Message {
            topic,
            key,
            sent: Span::since(crate::now()),
            outcome: Outcome::Unknown,
            position: None,
        });
        (index, format!("{index:BODY_BYTES$}"))
    }

    /// The message with this body, which `reader` has got from `topic`. Reports a body that was not sent there.
    pub(super) fn recognize(&mut self, reader: &str, topic: &str, body: &[u8]) -> Option<usize> {
        let text = String::from_utf8_lossy(body);
        let index = text.trim().parse::<usize>().ok();
        let index = index.filter(|index| self.messages.get(*index).is_some_and(|m| m.topic == topic));
        if index.is_none() {
            self.violations.push((Violation::Phantom, format!("{reader} got {:?}", text.trim())));
        }
        index
    }

    /// The messages that are known to be stored in `topic`, with their indexes.
    pub(super) fn stored(&self, topic: &str) -> Vec<(usize, &Message)> {
        let all = self.messages.iter().enumerate();
        all.filter(|(_, message)| message.topic == topic && message.outcome == Outcome::Stored).collect()
    }

    pub(super) fn requests(&self, queue: Queue, change: Change) -> impl Iterator<Item = &Operation> {
        self.operations.iter().filter(move |op| op.queue == queue && op.change == change)
    }

    pub(super) fn has_requested(&self, queue: Queue, change: Change) -> bool {
        self.requests(queue, change).next().is_some()
    }

    /// Whether `setting` may have been enabled at some moment from `from` to `to`.
    pub(super) fn may_apply(&self, queue: Queue, setting: Setting, from: Duration, to: Duration) -> bool {
        let requests = self.operations.iter().filter(|op| op.queue == queue).filter_map(|op| {
            let value = op.change == Change::Enable(setting);
            let request = Request { value, span: op.span, succeeded: op.succeeded };
            (value || op.change == Change::Disable(setting)).then_some(request)
        });
        Timeline(requests.collect()).between(from, to).any(|(is_enabled, _)| is_enabled)
    }

    /// Whether `setting` was enabled during all of `span`.
    pub(super) fn applies(&self, queue: Queue, setting: Setting, span: Span) -> bool {
        self.requests(queue, Change::Enable(setting)).any(|enable| {
            let interferes =
                |op: &Operation| op.span.began <= span.ended && enable.span.began <= op.span.horizon();
            enable.is_certain()
                && enable.span.ended < span.began
                && !self.requests(queue, Change::Disable(setting)).any(interferes)
        })
    }
}
