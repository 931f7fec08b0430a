//! Limits the memory of the commands that a connection has read and not finished.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use parking_lot::Mutex;
use tidemill_broker_core::Charge;
use tokio::sync::Notify;

/// The socket is not read while commands of this many bytes wait for their channels.
const MAX_WAITING: usize = 512 << 10;
/// The same for those together with the publishes that the core has accepted and charged, and has not finished.
const MAX_UNFINISHED: usize = 16 << 20;

/// Waiting commands of up to this size are part of the connection's own memory. Beyond it they are charged, in steps of this size.
const UNCHARGED_BYTES: usize = 16 << 10;

#[derive(Default)]
pub(super) struct Backlog {
    /// The waiting commands that have no charge of their own, and the charge for them.
    small: AtomicUsize,
    charge: Mutex<Charge>,
    waiting: AtomicUsize,
    unfinished: AtomicUsize,
    /// Wakes the reader.
    freed: Notify,
}

/// One command's part of the backlog, until it is dropped.
pub(crate) struct Share {
    backlog: Arc<Backlog>,
    bytes: usize,
    is_waiting: bool,
    is_small: bool,
}

impl Backlog {
    pub(super) fn new(charge: Charge) -> Arc<Self> {
        Arc::new(Self { charge: Mutex::new(charge), ..Self::default() })
    }

    pub(super) fn add(self: &Arc<Self>, bytes: usize) -> Share {
        self.small.fetch_add(bytes, Relaxed);
        let mut share = self.add_charged(bytes);
        share.is_small = true;
        share
    }

    /// Adds a command that has its own charge.
    pub(super) fn add_charged(self: &Arc<Self>, bytes: usize) -> Share {
        self.waiting.fetch_add(bytes, Relaxed);
        self.unfinished.fetch_add(bytes, Relaxed);
        Share { backlog: self.clone(), bytes, is_waiting: true, is_small: false }
    }

    pub(super) fn is_full(&self) -> bool {
        self.waiting.load(Relaxed) >= MAX_WAITING
            || self.unfinished.load(Relaxed) >= MAX_UNFINISHED
            || !self.has_memory()
    }

    /// Charges the small commands, if the broker has memory for them.
    fn has_memory(&self) -> bool {
        let bytes = self.small.load(Relaxed);
        bytes <= UNCHARGED_BYTES || {
            let mut charge = self.charge.lock();
            bytes <= charge.bytes() || charge.try_resize_spare(bytes.next_multiple_of(UNCHARGED_BYTES))
        }
    }

    pub(super) fn unfinished_bytes(&self) -> usize {
        self.unfinished.load(Relaxed)
    }

    pub(super) async fn room(&self) {
        while self.is_full() {
            self.freed.notified().await;
        }
    }
}

impl Share {
    /// The command's memory.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records that the core has accepted the publish.
    pub(crate) fn accept(&mut self) {
        if std::mem::take(&mut self.is_waiting) {
            self.backlog.waiting.fetch_sub(self.bytes, Relaxed);
            if self.is_small {
                let before = self.backlog.small.fetch_sub(self.bytes, Relaxed);
                if before > UNCHARGED_BYTES && before - self.bytes <= UNCHARGED_BYTES {
                    self.backlog.charge.lock().set(0);
                }
            }
            self.backlog.freed.notify_one();
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.accept();
        self.backlog.unfinished.fetch_sub(self.bytes, Relaxed);
        self.backlog.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepted_publishes_have_the_higher_limit() {
        let backlog = Arc::new(Backlog::default());
        let mut first = backlog.add(MAX_UNFINISHED - 1);
        assert!(backlog.is_full());
        first.accept();
        assert!(!backlog.is_full());
        let second = backlog.add(1);
        assert!(backlog.is_full());
        drop((first, second));
        assert_eq!((backlog.waiting.load(Relaxed), backlog.unfinished.load(Relaxed)), (0, 0));
    }
}
