//! The memory of a registry reader. Its charge grows to the most that it has needed at once, and ends with the reader.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use tidemill_memory::Charge;
use tokio::sync::Mutex;

/// The default belongs to no budget, as in the command line.
#[derive(Default)]
pub(super) struct ReaderMemory {
    used: AtomicUsize,
    charge: Mutex<Charge>,
}

/// A part of a reader's memory, returned on drop.
#[derive(Default)]
pub(super) struct Part {
    memory: Arc<ReaderMemory>,
    bytes: AtomicUsize,
}

impl ReaderMemory {
    pub(super) fn new(charge: Charge) -> Self {
        Self { used: AtomicUsize::new(0), charge: Mutex::new(charge) }
    }

    pub(super) fn part(self: &Arc<Self>) -> Part {
        Part { memory: self.clone(), bytes: AtomicUsize::new(0) }
    }
}

impl Part {
    /// Counts what was taken from a reserved response, and returns the new size. The next reservation waits for it.
    pub(super) fn count(&self, bytes: usize) -> usize {
        self.memory.used.fetch_add(bytes, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes
    }

    /// Waits for `bytes` more.
    pub(super) async fn reserve(&self, bytes: usize) {
        self.count(bytes);
        let mut charge = self.memory.charge.lock().await;
        let needed = self.memory.used.load(Ordering::Relaxed).max(charge.bytes());
        charge.grow(needed).await;
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        self.memory.used.fetch_sub(*self.bytes.get_mut(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tidemill_memory::Pool;

    use super::*;

    #[test]
    fn a_reader_waits_while_another_overdraws_the_pool() {
        let pool = Pool::fixed(4 << 20);
        let [first, second, _third] =
            [(); 3].map(|()| Arc::new(ReaderMemory::new(pool.count(None, 256 << 10))));
        for _ in 0..10 {
            assert!(second.part().reserve(3 << 20).now_or_never().is_some());
        }
        assert!(first.part().reserve(20 << 20).now_or_never().is_some());
        let part = second.part();
        let mut waiting = Box::pin(part.reserve(20 << 20));
        assert!((&mut waiting).now_or_never().is_none());
        drop(first);
        assert!(waiting.now_or_never().is_some());
    }
}
