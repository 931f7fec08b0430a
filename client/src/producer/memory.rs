//! The producer's memory for records that are not decided yet.
//!
//! A topic that refuses its records fills the whole bound. So that the other topics continue, one that holds little may overdraw
//! the bound. Freed memory repays the overdraft first, so the waiting sends of a full topic get none of it.

use std::{
    pin::pin,
    sync::atomic::{AtomicUsize, Ordering},
};

use tokio::sync::{Notify, Semaphore, TryAcquireError};

/// A topic may overdraw while it holds less than this part of the bound, which is 1 MiB by default.
const SHARES: usize = 32;

#[derive(Debug)]
pub(super) struct Memory {
    /// The bound in bytes, which is also the largest overdraft.
    limit: usize,
    free: Semaphore,
    overdraft: AtomicUsize,
}

/// What one topic holds.
#[derive(Debug, Default)]
pub(super) struct Share {
    bytes: AtomicUsize,
    /// The topic may overdraw again.
    shrunk: Notify,
}

impl Memory {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, free: Semaphore::new(limit), overdraft: AtomicUsize::new(0) }
    }

    /// Takes `bytes` for a topic without waiting.
    #[inline]
    pub(super) fn try_take(&self, share: &Share, bytes: u32) -> Result<(), TryAcquireError> {
        match self.free.try_acquire_many(bytes) {
            Ok(permit) => permit.forget(),
            Err(TryAcquireError::NoPermits) if self.overdraw(share, bytes) => {}
            Err(error) => return Err(error),
        }
        share.bytes.fetch_add(bytes as usize, Ordering::SeqCst);
        Ok(())
    }

    /// Waits for `bytes`. Returns false if the producer is closed meanwhile.
    pub(super) async fn take(&self, share: &Share, bytes: u32) -> bool {
        let mut free = pin!(self.free.acquire_many(bytes));
        loop {
            let shrunk = share.shrunk.notified();
            if self.overdraw(share, bytes) {
                break;
            }
            tokio::select! {
                biased;
                permit = &mut free => {
                    let Ok(permit) = permit else { return false };
                    permit.forget();
                    break;
                }
                () = shrunk => {}
            }
        }
        share.bytes.fetch_add(bytes as usize, Ordering::SeqCst);
        true
    }

    #[cold]
    fn overdraw(&self, share: &Share, bytes: u32) -> bool {
        let more = |owed: usize| owed.checked_add(bytes as usize).filter(|owed| *owed <= self.limit);
        share.bytes.load(Ordering::SeqCst) < self.limit / SHARES
            && self.overdraft.try_update(Ordering::SeqCst, Ordering::SeqCst, more).is_ok()
    }

    pub(super) fn release(&self, share: &Share, bytes: usize) {
        let less = |owed: usize| (owed > 0).then(|| owed.saturating_sub(bytes));
        let owed = self.overdraft.try_update(Ordering::SeqCst, Ordering::SeqCst, less).unwrap_or(0);
        self.free.add_permits(bytes.saturating_sub(owed));
        if share.bytes.fetch_sub(bytes, Ordering::SeqCst).saturating_sub(bytes) < self.limit / SHARES {
            share.shrunk.notify_waiters();
        }
    }

    /// Ends all waiting.
    pub(super) fn close(&self) {
        self.free.close();
    }

    #[cfg(test)]
    pub(super) fn free_bytes(&self) -> usize {
        self.free.available_permits()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_stuck_topics_take_at_most_twice_the_bound() {
        let memory = Memory::new(3_200);
        let shares: Vec<Share> = (0..100).map(|_| Share::default()).collect();
        let fill = |share| (0..1_000).take_while(|_| memory.try_take(share, 50).is_ok()).count() * 50;
        let held: Vec<usize> = shares.iter().map(fill).collect();
        assert_eq!((held[0], held[1], held.iter().sum::<usize>()), (3_200, 100, 6_400));
        shares.iter().zip(held).for_each(|(share, bytes)| memory.release(share, bytes));
        assert_eq!((memory.free_bytes(), memory.overdraft.into_inner()), (3_200, 0));
    }
}
