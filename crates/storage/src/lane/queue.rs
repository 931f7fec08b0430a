//! The queue of a lane, bounded by bytes.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use tidemill_types::{EntryId, block::Block};

use crate::{
    ledger::Ledger,
    outcome::{AckTo, AddKind, Completion, FenceOutcome, WriteOutcome},
};

/// Bytes that an operation without an entry counts for.
const SMALL: usize = 64;
/// Deferred operations are written without waiting for another one when this many are queued.
const MAX_DEFERRED: usize = 4_096;

/// What waits for the lane.
#[derive(Debug)]
pub(crate) enum Op {
    Add {
        ledger: Arc<Ledger>,
        entry: i64,
        lac: i64,
        bytes: Bytes,
        kind: AddKind,
        ack: AckTo,
    },
    /// Recovery adds of consecutive entries, packed. There is one ack for each, in their order.
    Block {
        ledger: Arc<Ledger>,
        block: Box<Block>,
        acks: Vec<AckTo>,
    },
    /// The same bytes as an add that was accepted before: answered when that one is settled.
    Again {
        ledger: Arc<Ledger>,
        entry: i64,
        ack: AckTo,
    },
    /// Writes a record unless the fence is durable; answered after everything before it in any case (R25).
    Fence {
        ledger: Arc<Ledger>,
        done: Option<Completion<FenceOutcome>>,
    },
    Lac {
        ledger: Arc<Ledger>,
        lac: EntryId,
        done: Completion<WriteOutcome>,
    },
    Collect {
        ledger: Arc<Ledger>,
        done: Completion<WriteOutcome>,
    },
}

impl Op {
    pub(crate) fn weight(&self) -> usize {
        match self {
            Self::Add { bytes, .. } => bytes.len() + SMALL,
            Self::Block { block, .. } => block.bytes().len() + SMALL,
            _ => SMALL,
        }
    }

    /// The most rows that it adds to the index.
    pub(crate) fn rows(&self) -> u64 {
        if let Self::Block { block, .. } = self { block.contents().entries.into() } else { 1 }
    }
}

#[derive(Debug, Default)]
struct Inner {
    ops: VecDeque<Op>,
    bytes: usize,
    /// Whether the queue has more than deferred operations.
    is_due: bool,
    stopping: bool,
    stopped: bool,
    /// Between [`Queue::look_ahead`] with `true` and with `false`.
    looking: bool,
}

impl Inner {
    /// How many operations go into a group of `max` bytes, at least one when there is any.
    fn fitting(&self, max: usize) -> usize {
        let mut sum = 0;
        let fitting = self.ops.iter().take_while(|op| {
            sum += op.weight();
            sum <= max
        });
        fitting.count().max(1).min(self.ops.len())
    }
}

#[derive(Debug)]
pub(crate) struct Queue {
    inner: Mutex<Inner>,
    wake: Condvar,
    max_bytes: usize,
}

/// Why an operation was not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    Full,
    Stopped,
}

impl Queue {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { inner: Mutex::default(), wake: Condvar::new(), max_bytes }
    }

    /// Queues an operation. Adds are refused past the limit; the others are small and must get through.
    pub(crate) fn push(&self, op: Op) -> Result<(), (Refused, Op)> {
        let mut q = self.inner.lock();
        if q.stopping || q.stopped {
            return Err((Refused::Stopped, op));
        }
        let weight = op.weight();
        if matches!(op, Op::Add { .. } | Op::Block { .. }) && q.bytes + weight > self.max_bytes {
            return Err((Refused::Full, op));
        }
        q.bytes += weight;
        q.ops.push_back(op);
        q.is_due = true;
        drop(q);
        self.wake.notify_one();
        Ok(())
    }

    /// Queues a small operation that is not worth a sync of its own: it is written with the next other one. A stopping lane drops it.
    pub(crate) fn defer(&self, op: Op) {
        let mut q = self.inner.lock();
        if q.stopping {
            return;
        }
        q.bytes += op.weight();
        q.ops.push_back(op);
        if q.ops.len() >= MAX_DEFERRED {
            q.is_due = true;
            drop(q);
            self.wake.notify_one();
        }
    }

    /// Takes what fits into a group of `max` bytes, at least one operation when there is any.
    pub(crate) fn take(&self, max: usize, into: &mut Vec<Op>) {
        let mut q = self.inner.lock();
        if !q.is_due && !q.stopping {
            return;
        }
        let n = q.fitting(max);
        q.bytes -= q.ops.iter().take(n).map(Op::weight).sum::<usize>();
        into.extend(q.ops.drain(..n));
        q.is_due = !q.ops.is_empty();
    }

    /// Lets [`Self::next_adds`] wait, or ends its wait.
    pub(crate) fn look_ahead(&self, looking: bool) {
        self.inner.lock().looking = looking;
        self.wake.notify_all();
    }

    /// Waits until more than a group of `max` bytes is queued, and tells what [`Self::take`] will then give if all of that is adds.
    /// Only while the lane's runner is busy: one waiter is woken.
    pub(crate) fn next_adds(&self, max: usize) -> Option<Vec<(AddKind, Bytes)>> {
        let mut q = self.inner.lock();
        while q.looking && q.bytes <= max {
            self.wake.wait(&mut q);
        }
        let add = |op: &Op| match op {
            Op::Add { kind, bytes, .. } => Some((*kind, bytes.clone())),
            _ => None,
        };
        q.looking.then(|| q.ops.iter().take(q.fitting(max)).map(add).collect())?
    }

    pub(crate) fn bytes(&self) -> usize {
        self.inner.lock().bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.inner.lock().ops.is_empty()
    }

    /// Nothing more is taken; what is queued will still be written.
    pub(crate) fn stop(&self) {
        self.inner.lock().stopping = true;
        self.wake.notify_all();
    }

    pub(crate) fn stopping(&self) -> bool {
        self.inner.lock().stopping
    }

    /// Nothing is taken and nothing will be written.
    pub(crate) fn stopped(&self) -> bool {
        self.inner.lock().stopped
    }

    /// Drops everything without an answer.
    pub(crate) fn abandon(&self) {
        let ops = {
            let mut q = self.inner.lock();
            q.stopped = true;
            q.stopping = true;
            q.bytes = 0;
            std::mem::take(&mut q.ops)
        };
        self.wake.notify_all();
        drop(ops);
    }

    /// Waits until there is something to do, or for `timeout`.
    pub(crate) fn wait(&self, timeout: Duration) {
        let mut q = self.inner.lock();
        if q.is_due || q.stopping {
            return;
        }
        self.wake.wait_for(&mut q, timeout);
    }
}
