//! The boundary between a partition log and the storage that holds its ledgers.

use std::sync::Arc;

use futures::{FutureExt, future::BoxFuture};
use tidemill_ledger::{EntryHead, LedgerClient, LedgerReader, ReadError};
use tidemill_types::{Entry, EntryId, EntryRun, LedgerId, LedgerRecord, PackedRun};

/// Opens ledgers for reading, wherever they are stored. Fetches, offset lookups, retention, compaction, the rebuild of producer
/// state and forced closes all read through it.
///
/// # Contract
///
/// 1. Opening does no I/O and cannot fail. A handle may be kept for any time and used by several tasks at once.
/// 2. A handle returns the entries `0..=last` with the bytes that the writer appended, of every kind, with verified checksums.
///    Where the bytes are stored is not visible to the caller.
/// 3. A range read returns at least one entry, starting at `from`, in order and without holes. It may stop before `to` for any
///    reason. An error is always about the entry `from`.
/// 4. If the ledger has moved since `record` was read, the handle reloads the record and reads from the new location. The caller
///    never reopens a ledger to follow a move.
/// 5. Errors are evidence, and callers act on them:
///    - [`ReadError::Deleted`] only after a linearizable read found no record. The caller reloads the chain.
///    - [`ReadError::NoSuchEntry`] only if every location denies the entry and the record has not changed. Users see data loss.
///    - [`ReadError::OutOfRange`] if `from` is outside `0..=last`.
///    - [`ReadError::Unknown`], [`ReadError::Store`] or [`ReadError::Meta`] for all else, including timeouts and bad checksums. The caller may retry.
/// 6. Reads end in bounded time, can be cancelled by dropping them, and never fence or change a ledger.
/// 7. The caller budgets the memory of what a read returns. A source that buffers more needs its own budget.
pub(crate) trait LedgerSource: Send + Sync {
    /// Opens a ledger up to the entry `last`, which the caller knows to be acknowledged.
    fn open_up_to(&self, record: LedgerRecord, last: EntryId) -> Arc<dyn ReadHandle>;

    /// Opens a closed ledger up to its last entry. A ledger that is not closed appears empty.
    fn open(&self, record: LedgerRecord) -> Arc<dyn ReadHandle> {
        let last = record.last_entry.unwrap_or(EntryId::NONE);
        self.open_up_to(record, last)
    }
}

/// Consecutive entries that a lookup has read, at least one.
pub(crate) enum Window {
    Heads(Vec<EntryHead>),
    Entries(Vec<Entry>),
}

/// A ledger that is open for reading. See the contract of [`LedgerSource`].
pub(crate) trait ReadHandle: Send + Sync {
    fn ledger(&self) -> LedgerId;

    /// The last readable entry, or [`EntryId::NONE`] if there is none.
    fn last_entry(&self) -> EntryId;

    /// Reads entries of `from..=to`, about `max_bytes` in all. The first entry is returned whatever its size.
    fn read_range(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<EntryRun, ReadError>>;

    /// As [`Self::read_range`], but blocks that have only wanted entries may stay packed.
    fn read_packed(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<PackedRun, ReadError>> {
        async move { Ok(self.read_range(from, to, max_bytes).await?.into()) }.boxed()
    }

    /// Reads headers and envelopes of `from..=to`, without the bodies.
    fn read_heads(&self, from: EntryId, to: EntryId) -> BoxFuture<'_, Result<Vec<EntryHead>, ReadError>>;

    /// Reads `from..=to` for a lookup that wants one of these entries. Where a second request would cost more than the bodies, it
    /// returns whole entries, about `max_bytes` in all. It starts no download of later entries.
    fn read_window(
        &self,
        from: EntryId,
        to: EntryId,
        _max_bytes: usize,
    ) -> BoxFuture<'_, Result<Window, ReadError>> {
        async move { Ok(Window::Heads(self.read_heads(from, to).await?)) }.boxed()
    }
}

impl dyn ReadHandle + '_ {
    pub(crate) fn is_empty(&self) -> bool {
        self.last_entry() < EntryId::FIRST
    }

    /// [`ReadHandle::read_packed`] if the caller has a use for `blocks`, or else [`ReadHandle::read_range`].
    pub(crate) async fn read_run(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
        blocks: bool,
    ) -> Result<PackedRun, ReadError> {
        if blocks {
            self.read_packed(from, to, max_bytes).await
        } else {
            Ok(self.read_range(from, to, max_bytes).await?.into())
        }
    }

    pub(crate) async fn read(&self, entry: EntryId) -> Result<Entry, ReadError> {
        let mut entries = self.read_range(entry, entry, 1).await?.to_entries();
        entries.pop().ok_or(ReadError::Unknown { ledger: self.ledger(), entry })
    }

    pub(crate) async fn read_head(&self, entry: EntryId) -> Result<EntryHead, ReadError> {
        let mut heads = self.read_heads(entry, entry).await?;
        heads.pop().ok_or(ReadError::Unknown { ledger: self.ledger(), entry })
    }
}

/// Reads ledgers from the bookies.
pub(crate) struct BookieSource(pub(crate) LedgerClient);

impl LedgerSource for BookieSource {
    fn open_up_to(&self, record: LedgerRecord, last: EntryId) -> Arc<dyn ReadHandle> {
        Arc::new(self.0.reader_up_to(record, last))
    }
}

impl ReadHandle for LedgerReader {
    fn ledger(&self) -> LedgerId {
        LedgerReader::ledger(self)
    }

    fn last_entry(&self) -> EntryId {
        LedgerReader::last_entry(self)
    }

    fn read_range(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<EntryRun, ReadError>> {
        LedgerReader::read_range(self, from, to, max_bytes).boxed()
    }

    fn read_packed(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<PackedRun, ReadError>> {
        LedgerReader::read_packed(self, from, to, max_bytes)
    }

    fn read_heads(&self, from: EntryId, to: EntryId) -> BoxFuture<'_, Result<Vec<EntryHead>, ReadError>> {
        LedgerReader::read_heads(self, from, to).boxed()
    }

    fn read_window(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<Window, ReadError>> {
        async move {
            let run = LedgerReader::read_range(self, from, to, max_bytes).await?;
            Ok(Window::Entries(run.to_entries()))
        }
        .boxed()
    }
}
