//! Counts the room of the receives that wait for a queue's messages. A length limit does not apply to what they will take.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use tidemill_queue::{Options, Queue};

/// The sum for one queue. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct WaitingReceives(Arc<AtomicU64>);

/// One receive's part, until it is dropped.
pub(crate) struct Waiting<'a>(&'a WaitingReceives, u64);

impl WaitingReceives {
    pub(crate) fn add(&self, max_messages: u64) -> Waiting<'_> {
        self.0.fetch_add(max_messages, Ordering::Relaxed);
        Waiting(self, max_messages)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 0
    }

    /// Passes the sum to the queue's state, if it has a length limit.
    pub(crate) fn report(&self, queue: &mut Queue, options: &Options) {
        if options.has_length_limit() {
            queue.set_waiting_receives(self.0.load(Ordering::Relaxed), options);
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}
