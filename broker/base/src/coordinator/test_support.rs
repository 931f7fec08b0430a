//! A coordinator that a test runs one entry at a time, to count the writes that a request waits for.

use std::time::Duration;

use futures::FutureExt;
use tidemill_group::Now;
use tokio::sync::{mpsc, watch};

use super::{
    handle::{Handle, Stage},
    inbox::{Entry, Inbox, Operation, QUEUE, Reply},
    machine::{Effects, StateMachine},
};

/// The time of every operation.
pub const NOW: Now = Now { mono: Duration::ZERO, wall_ms: 1_700_000_000_000, jump: None };
/// A request that needs more entries than this is in a loop.
const MAX_ENTRIES: usize = 100;

/// It has no log and no ticks, and never calls [`StateMachine::durable`], so no background task starts.
pub struct Stepped<M: StateMachine> {
    inbox: Inbox<M, M::Effects>,
    polls: mpsc::Receiver<Operation<M, M::Effects>>,
}

/// An entry that is applied, but not durable yet.
pub struct PendingEntry {
    writes: usize,
    replies: Vec<Reply>,
}

impl PendingEntry {
    /// Sends its responses, and returns the number of writes to the log that it takes.
    pub fn finish(self) -> usize {
        for reply in self.replies {
            reply(None);
        }
        self.writes
    }
}

impl<M: StateMachine> Stepped<M> {
    /// The coordinator, and the handle that queues operations for it.
    pub fn new() -> (Self, Handle<M>) {
        let (operations, queue) = mpsc::channel(QUEUE);
        let (polls, waiting_polls) = mpsc::channel(QUEUE);
        let stage = watch::channel(Stage::Serving).1;
        let stepped = Self { inbox: Inbox::new(queue), polls: waiting_polls };
        (stepped, Handle { log: None, operations, polls, stage })
    }

    /// Applies the queued operations as one entry.
    pub fn apply(&mut self, machine: &mut M) -> PendingEntry {
        let mut entry = self.inbox.run_some(&mut 1, machine, || NOW).expect("an operation is queued");
        self.inbox.resume(&mut entry, machine, || NOW);
        self.inbox.wake(&mut entry, machine);
        PendingEntry { writes: entry.effects.encode(NOW.wall_ms).unwrap().len(), replies: entry.replies }
    }

    /// Checks the queued polls, and applies no operation.
    pub fn answer_polls(&mut self, machine: &mut M) {
        let mut entry = Entry::<M::Effects>::default();
        while let Ok(poll) = self.polls.try_recv() {
            self.inbox.add(poll, &mut entry, machine, NOW);
        }
        for reply in entry.replies {
            reply(None);
        }
    }

    /// Finishes entries until `request` has its response or no operation is queued. Also returns the number of writes.
    pub fn run<F: Future + Unpin>(&mut self, machine: &mut M, request: &mut F) -> (Option<F::Output>, usize) {
        let mut writes = 0;
        for _ in 0..MAX_ENTRIES {
            let response = (&mut *request).now_or_never();
            if response.is_some() || self.inbox.queue.is_empty() {
                return (response, writes);
            }
            writes += self.apply(machine).finish();
        }
        panic!("the request is still running after {MAX_ENTRIES} entries");
    }
}
