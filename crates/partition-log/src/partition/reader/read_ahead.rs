//! Reads more than a fetch asks for, and prefetches the next entries while the consumer processes these.

use std::sync::Arc;

use tidemill_ledger::ReadError;
use tidemill_memory::Charge;
use tidemill_runtime::bulk;
use tidemill_types::{EntryId, Offset, PackedRun};
use tokio::task::JoinHandle;

use super::{
    Reader,
    runs::{Origin, Run},
};
use crate::{
    FetchError,
    partition::entries::{corrupt, fetch_error},
    source::ReadHandle,
};

/// One read-ahead takes at most this fraction of the free budget, so that many partitions can read ahead at once.
const FREE_SHARE: usize = 16;
/// A read may have this size even if the budget is used up. Waiting instead would let one slow ledger stall all others.
const MIN_READ_BYTES: usize = 256 << 10;

/// How much of `max_bytes` one read may ask for while `free` bytes of the budget are left.
fn affordable(max_bytes: usize, free: usize) -> usize {
    max_bytes.min((free / 2).max(MIN_READ_BYTES))
}

/// A background read of the entries after a run.
pub(super) struct Prefetch {
    task: JoinHandle<Result<PackedRun, ReadError>>,
    _memory: Charge,
}

impl Drop for Prefetch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Reader<'_> {
    /// As [`Self::load_run`], and prefetches what follows.
    pub(super) async fn read_run(
        &self,
        previous: Run,
        offset: Offset,
        max_bytes: usize,
    ) -> Result<Run, FetchError> {
        // Prefetch only for a consumer that came back for more, so that fetching one record stays one read.
        let prefetches = previous.origin == Origin::Read && self.reads_ahead;
        let (mut run, handle) = self.load_run(previous, offset, max_bytes).await?;
        if prefetches && run.next <= run.last {
            run.prefetch = self.prefetch(handle, run.next, max_bytes, run.size());
        }
        Ok(run)
    }

    /// Reads the entries after a run, more or less than `max_bytes` depending on the free budget. Also returns their ledger.
    pub(super) async fn load_run(
        &self,
        mut previous: Run,
        offset: Offset,
        max_bytes: usize,
    ) -> Result<(Run, Arc<dyn ReadHandle>), FetchError> {
        let (ledger, from) = (previous.ledger, previous.next);
        let handle = self.open(ledger).await?;
        let last = handle.last_entry();
        if from > last {
            return Err(corrupt(format!("offset {offset} is not in ledger {ledger}, which should hold it")));
        }
        // A failed prefetch is stale, so read again and report that result.
        let read = if let Some(mut prefetch) = previous.prefetch.take()
            && let Ok(Ok(read)) = (&mut prefetch.task).await
        {
            read
        } else {
            // With so many consumers, what is read ahead would be evicted before the next fetch.
            let is_wasted = previous.origin == Origin::Resumed || !self.reads_ahead;
            let ahead = if is_wasted { 0 } else { self.ctx.config.read_ahead_bytes.min(self.free_share()) };
            let free = self.free();
            let want = affordable(max_bytes, free).max(ahead);
            let _reading = self.try_reserve(want.min(free));
            handle
                .read_run(from, last, want, self.wants_blocks(max_bytes))
                .await
                .map_err(|e| fetch_error(&e, offset))?
        };
        // The result can exceed the requested size by up to one entry.
        let bytes = read.size();
        Ok((previous.followed_by(read, last, self.try_reserve(bytes)), handle))
    }

    /// Whether there is plenty of memory to read ahead for a fetch of `max_bytes`.
    pub(super) fn can_afford_ahead(&self, max_bytes: usize) -> bool {
        self.ctx.config.read_ahead_bytes.max(max_bytes) <= self.free_share()
    }

    /// Starts a prefetch if there is plenty of memory. `last_bytes` is the size of the previous read, which large
    /// entries can inflate.
    fn prefetch(
        &self,
        handle: Arc<dyn ReadHandle>,
        from: EntryId,
        max_bytes: usize,
        last_bytes: usize,
    ) -> Option<Prefetch> {
        let want = self.ctx.config.read_ahead_bytes.max(max_bytes);
        let expected = want.max(last_bytes);
        if !self.can_afford_ahead(expected) {
            return None;
        }
        let memory = self.try_reserve(expected)?;
        let blocks = self.wants_blocks(max_bytes);
        let read = async move { handle.read_run(from, handle.last_entry(), want, blocks).await };
        let task = if self.appender.is_internal() { tokio::spawn(read) } else { bulk::spawn(read) };
        Some(Prefetch { task, _memory: memory })
    }

    fn room(&self) -> usize {
        usize::try_from(self.ctx.catch_up.room()).unwrap_or(usize::MAX)
    }

    /// The room that the pool has once the returned runs are evicted.
    fn free(&self) -> usize {
        self.room().saturating_add(self.ctx.returned_runs.bytes())
    }

    fn free_share(&self) -> usize {
        self.free() / FREE_SHARE
    }

    fn try_reserve(&self, bytes: usize) -> Option<Charge> {
        // Twice the size leaves room for the positions of consumers, which evict nothing.
        while bytes <= self.free() && self.room() / 2 < bytes && self.ctx.returned_runs.evict_oldest() {}
        // An empty pool would accept any size, and a run keeps its memory while it is idle.
        (bytes <= self.room()).then(|| self.ctx.catch_up.try_charge(None, bytes)).flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_large_reads_shrink_to_the_budget() {
        let (budget, asked) = (16 << 20, 50 << 20);
        let total = (0..100).fold(0, |used, _| used + affordable(asked, usize::saturating_sub(budget, used)));
        assert!(total <= budget + 100 * MIN_READ_BYTES, "{total} bytes");
        assert_eq!([affordable(asked, 256 << 20), affordable(asked, 0)], [asked, MIN_READ_BYTES]);
    }
}
