//! Tells a channel which of its consumers have something to report.

use std::{collections::BTreeSet, ops::Bound};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// It has one reader.
#[derive(Default)]
pub(super) struct Inbox {
    ready: Mutex<BTreeSet<u64>>,
    signal: Notify,
}

impl Inbox {
    /// Lists a consumer, and wakes the reader.
    pub(super) fn signal(&self, consumer: u64) {
        self.add(consumer);
        self.wake();
    }

    pub(super) fn add(&self, consumer: u64) {
        self.ready.lock().insert(consumer);
    }

    pub(super) fn wake(&self) {
        self.signal.notify_one();
    }

    /// Takes the consumer whose turn follows that of `previous`.
    pub(super) fn take_after(&self, previous: u64) -> Option<u64> {
        let mut ready = self.ready.lock();
        let next = *ready.range((Bound::Excluded(previous), Bound::Unbounded)).next().or(ready.first())?;
        ready.take(&next)
    }

    /// Resolves after a signal, including one since the previous call.
    pub(super) async fn signalled(&self) {
        self.signal.notified().await;
    }
}
