//! Asking the bookies for more than a reader wants now, and for the next stretch while it is busy with this one.

use tidemill_ledger::{LedgerReader, ReadError};
use tidemill_types::{Entry, EntryId, Offset};
use tokio::{sync::OwnedSemaphorePermit, task::JoinHandle};

use super::{
    PartitionLog,
    catch_up::{corrupt, envelope_of, fetch_error},
    runs::Run,
};
use crate::FetchError;

/// Read-ahead takes at most this share of the memory that is free: many partitions that are read at once each get some, and none of
/// them has to read again what an answer cut off because others took all of it.
const FREE_SHARE: usize = 16;

/// The entries behind a run, on their way.
pub(super) struct Prefetch {
    task: JoinHandle<Result<Vec<Entry>, ReadError>>,
    _memory: OwnedSemaphorePermit,
}

impl Drop for Prefetch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl PartitionLog {
    /// Reads the entries behind a run, more than is asked for while the budget allows it.
    pub(super) async fn read_run(
        &self,
        mut before: Run,
        offset: Offset,
        max_bytes: usize,
    ) -> Result<Run, FetchError> {
        let (ledger, from) = (before.ledger, before.next);
        let reader = self.reader(ledger).await?;
        let last = reader.last_entry();
        if from > last {
            return Err(corrupt(format!("offset {offset} is not in ledger {ledger}, which should hold it")));
        }
        // A failure of some time ago says nothing about now: the reader is told what a read of its own meets.
        let read = if let Some(mut prefetch) = before.prefetch.take()
            && let Ok(Ok(read)) = (&mut prefetch.task).await
        {
            read
        } else {
            let ahead = self.ctx.config.read_ahead_bytes.min(self.free_share());
            let reading = self.catch_up_memory(ahead);
            let want = if reading.is_some() { max_bytes.max(ahead) } else { max_bytes };
            reader.read_range(from, last, want).await.map_err(|e| fetch_error(&e, offset))?
        };
        // An answer has the bytes that it has: more than was asked for by up to an entry.
        let bytes = read.iter().map(|e| e.bytes().len()).sum();
        let entries = read.into_iter().map(|e| envelope_of(&e.envelope()).map(|envelope| (envelope, e)));
        let mut run = before.then(entries.collect::<Result<_, _>>()?, last, self.catch_up_memory(bytes));
        // Only for who came back for more: a look at one record stays one read.
        if before.was_read() && run.next <= last {
            run.prefetch = self.prefetch(reader, run.next, max_bytes, bytes);
        }
        Ok(run)
    }

    /// Only while memory is plenty. `last_bytes` came the last time: large entries pass what is asked for.
    fn prefetch(
        &self,
        reader: LedgerReader,
        from: EntryId,
        max_bytes: usize,
        last_bytes: usize,
    ) -> Option<Prefetch> {
        let want = self.ctx.config.read_ahead_bytes.max(max_bytes);
        let expected = want.max(last_bytes);
        if expected > self.free_share() {
            return None;
        }
        let memory = self.catch_up_memory(expected)?;
        let task = tokio::spawn(async move { reader.read_range(from, reader.last_entry(), want).await });
        Some(Prefetch { task, _memory: memory })
    }

    fn free_share(&self) -> usize {
        self.ctx.catch_up.available_permits() / FREE_SHARE
    }

    fn catch_up_memory(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        u32::try_from(bytes).ok().and_then(|n| self.ctx.catch_up.clone().try_acquire_many_owned(n).ok())
    }
}
