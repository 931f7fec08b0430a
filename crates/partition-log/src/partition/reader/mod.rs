//! The reader: serves fetches from the tail cache or from the ledgers of the chain.

mod blocks;
mod catch_up;
mod copies;
mod handles;
mod isolation;
mod ledger_times;
mod manifests;
mod offsets;
mod outcomes;
mod positions;
mod prepare;
mod read_ahead;
mod runs;
mod search;
mod time_search;

use std::{sync::Arc, time::Duration};

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tidemill_record::{BatchHeader, Compacted, Compactor, Record};
use tidemill_types::Offset;

pub use self::{blocks::MIN_MERGED_BATCHES, copies::release_removed};
pub(super) use self::{copies::copy_each, isolation::transactional_header};
use self::{handles::Handles, ledger_times::LedgerTimes, manifests::Manifests, runs::Runs};
use super::{
    appender::Appender,
    chain::Chain,
    entries::{STORED_LIMITS, corrupt},
    tail::Tail,
};
use crate::{FetchError, Gap, GapKind, LogContext, ReadResult, StoredBatch};

/// How often one request starts over because a ledger was removed while it was read.
const MAX_RESTARTS: u32 = 3;

/// What catch-up reads remember. It is allocated only while the partition has such reads.
#[derive(Default)]
pub(super) struct ReaderState(Mutex<Option<Box<Cache>>>);

/// Everything here is looked up by the id of a ledger in the current chain, so nothing of a removed ledger is ever served.
#[derive(Default)]
struct Cache {
    handles: Handles,
    manifests: Manifests,
    times: LedgerTimes,
    runs: Runs,
    preparation: Option<prepare::Preparation>,
    scans: Vec<outcomes::Scan>,
    /// Monotonic time at which a maintenance tick first found no runs.
    idle_since: Option<Duration>,
}

impl ReaderState {
    /// Frees what is no longer used. Returns whether anything is left.
    pub(super) fn expire(&self, now: Duration) -> bool {
        let mut cache = self.0.lock();
        cache.take_if(|cache| {
            cache.runs.expire(now);
            cache.idle_since = cache.runs.is_empty().then(|| cache.idle_since.unwrap_or(now));
            cache.idle_since.is_some_and(|since| now.saturating_sub(since) >= runs::IDLE_TIMEOUT)
        });
        cache.is_some()
    }
}

pub(super) struct Reader<'a> {
    cache: &'a Mutex<Option<Box<Cache>>>,
    ctx: &'a LogContext,
    chain: &'a Chain,
    tail: &'a Tail,
    appender: &'a Arc<Appender>,
    reads_ahead: bool,
    /// Whether its caller accepts merged batches.
    merges: bool,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        state: &'a ReaderState,
        ctx: &'a LogContext,
        chain: &'a Chain,
        tail: &'a Tail,
        appender: &'a Arc<Appender>,
    ) -> Self {
        Self { cache: &state.0, ctx, chain, tail, appender, reads_ahead: true, merges: false }
    }

    /// Locks the cache. If there is none, it creates one, which maintenance must then expire.
    fn cache_or_new(&self) -> MappedMutexGuard<'a, Cache> {
        MutexGuard::map(self.cache.lock(), |cache| {
            if cache.is_none() {
                self.appender.maintain_soon();
            }
            &mut **cache.get_or_insert_default()
        })
    }

    /// A reader that asks the bookies for no more than its caller wants.
    pub(super) fn without_read_ahead(self) -> Self {
        Self { reads_ahead: false, ..self }
    }

    /// A reader that may return the batch of a packed block in place of the stored ones.
    pub(super) fn merging(self, merges: bool) -> Self {
        Self { merges, ..self }
    }

    pub(super) async fn read(&self, offset: Offset, max_bytes: usize) -> Result<ReadResult, FetchError> {
        self.await_preparation(offset).await;
        self.appender.check_readable()?;
        if offset >= self.tail.high_watermark() {
            // Only the owner may say where the log ends (1.7).
            self.appender.prove_ownership().await?;
        }
        self.retry_if_chain_changed(|| self.read_once(offset, max_bytes)).await
    }

    /// Runs `read`, and again with the current chain if one of its ledgers was removed meanwhile.
    async fn retry_if_chain_changed<T, F>(&self, read: impl Fn() -> F) -> Result<T, FetchError>
    where
        F: Future<Output = Result<T, FetchError>>,
    {
        let mut restarts = 0;
        loop {
            match read().await {
                Err(FetchError::Trimmed { .. }) if restarts < MAX_RESTARTS => restarts += 1,
                // The records may be in another ledger, and `Trimmed` would make a consumer reset its position. If they were
                // deleted, the next read reports a gap.
                Err(FetchError::Trimmed { .. }) => return Err(chain_keeps_changing()),
                result => return result,
            }
            self.appender.refresh().await?;
        }
    }

    async fn read_once(&self, offset: Offset, max_bytes: usize) -> Result<ReadResult, FetchError> {
        let high_watermark = self.tail.high_watermark();
        let log_start = self.log_start()?;
        if offset > high_watermark {
            return Err(FetchError::OutOfRange { offset, log_start, high_watermark });
        }
        let from = offset.max(log_start);
        let trimmed =
            (offset < log_start).then_some(Gap { kind: GapKind::Trimmed, from: offset, to: log_start });
        let result = |batches, next_offset, gap| {
            Ok(ReadResult { batches, high_watermark, log_start, next_offset, gap })
        };
        if from >= high_watermark {
            return result(Vec::new(), from, trimmed);
        }
        let cached = self.tail.cached(from, max_bytes);
        self.ctx.tail_cache.count(cached.is_some());
        let found = match cached {
            Some(found) => found,
            None => self.catch_up(from, max_bytes).await?,
        };
        let first = found.start().unwrap_or(from);
        let next = found.batches.last().map_or(first, end_of).max(found.mirrored_end().unwrap_or(from));
        let (mut batches, lost) = (found.batches, found.lost);
        if first <= from {
            remove_truncated(&mut batches, log_start)?;
            result(batches, next, trimmed)
        } else if trimmed.is_some() {
            // A result has one gap. The next read reports the second one.
            result(Vec::new(), from, trimmed)
        } else {
            let kind = if lost { GapKind::DataLoss } else { GapKind::Compacted };
            result(batches, next, Some(Gap { kind, from, to: first }))
        }
    }

    /// The log start, if reads may be served.
    fn log_start(&self) -> Result<Offset, FetchError> {
        self.appender.check_readable()?;
        Ok(self.chain.log_start())
    }
}

fn chain_keeps_changing() -> FetchError {
    FetchError::Unavailable("its ledgers changed repeatedly during the read".to_owned())
}

/// Truncation can put the log start inside a batch. Rewrites that batch without its deleted records; the others keep their offsets.
fn remove_truncated(batches: &mut Vec<StoredBatch>, log_start: Offset) -> Result<(), FetchError> {
    let Some(batch) = batches.first_mut().filter(|b| b.base_offset < log_start) else { return Ok(()) };
    let header = BatchHeader::parse(&batch.bytes).map_err(corrupt)?;
    if header.attributes.is_control() {
        return Ok(());
    }
    let base = batch.base_offset;
    let keep = |_: &BatchHeader, record: &Record| base.0 + i64::from(record.offset_delta) >= log_start.0;
    // The delete horizon is stored as the base timestamp, so this value leaves the timestamps as they are.
    let horizon = header.base_timestamp;
    match Compactor::default().compact(&batch.bytes, base, horizon, &STORED_LIMITS, keep).map_err(corrupt)? {
        Compacted::Batch { bytes, .. } => batch.bytes = bytes,
        Compacted::Empty => drop(batches.remove(0)),
    }
    Ok(())
}

/// The offset after a stored batch.
fn end_of(batch: &StoredBatch) -> Offset {
    let count: i64 = batch.headers().map(|h| i64::from(h.last_offset_delta) + 1).sum();
    Offset(batch.base_offset.0 + count.max(1))
}
