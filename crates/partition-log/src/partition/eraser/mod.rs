//! The eraser: an owner's part of the erasure time. It has the ledgers with deleted records rewritten or compacted in time.
//!
//! A ledger has no deleted record when it is created, and none when a check finds none. So the later of these two times is
//! the earliest at which its oldest one can have been deleted, whatever happened to earlier owners.

mod expiry;
mod rewrite;

use std::{ops::Range, sync::Arc, time::Duration};

use tidemill_types::{
    EntryId, LedgerId, LedgerState, Offset, erasure::ErasureTime, gate::Permit, meta::MAX_BATCH,
};

use super::{
    PartitionLog,
    appender::Room,
    compactor::sparse::Offsets,
    entries::read_envelope,
    replay,
    swap::{RewriteError, Swapper},
};
use crate::{
    FetchError, LogContext,
    compaction::Planner,
    config::MIN_COMPACTION_LAG,
    envelope::{Compaction, Kind},
    failures::LogId,
    schedule::Deadline,
    tier::millis,
};

/// The time until a rewrite that had to wait is tried again. It doubles up to the interval of checks.
const FIRST_RETRY: Duration = Duration::from_millis(500);

/// What is remembered of a partition. The broker keeps it, so that it takes no memory without an erasure time. Times are in ms
/// of quorum time.
#[derive(Default)]
pub(crate) struct ErasureProgress {
    running: bool,
    not_before: Duration,
    retry: Duration,
    /// The records before the log start.
    truncated: Dead,
    /// The records that no queue needs.
    unneeded: Dead,
    /// When the queues last reported those.
    reported_ms: i64,
    /// Those of them that are gone.
    erased: Offsets,
    /// Since when a record that compaction has not seen may be replacing another.
    uncompacted_ms: Option<i64>,
    /// The output of failed rewrites that has yet to be discarded. It has copies of records, which no deletion would reach.
    unused: Vec<LedgerId>,
}

#[derive(Clone, Copy, Default)]
struct Dead {
    /// When there last were none.
    clean_ms: i64,
    /// The earliest time at which the oldest can have been deleted.
    since_ms: Option<i64>,
}

impl Dead {
    fn clean(now_ms: i64) -> Self {
        Self { clean_ms: now_ms, since_ms: None }
    }

    /// Some were found in a ledger that was created at `created_ms`. Returns since when.
    fn found(&mut self, created_ms: i64) -> i64 {
        *self.since_ms.get_or_insert(self.clean_ms.max(created_ms))
    }
}

impl LogContext {
    /// Since when this broker's ledgers may have had deleted records, in ms of quorum time. `None` if they have none, or without
    /// an erasure time.
    #[must_use]
    pub fn dead_since_ms(&self) -> Option<i64> {
        let of = |p: &ErasureProgress| [p.truncated.since_ms, p.unneeded.since_ms, p.uncompacted_ms];
        self.erasures.lock().values().flat_map(of).flatten().min()
    }

    /// Without an erasure time, these ledgers are removed when the owner next changes.
    pub(super) fn discard_later(&self, log: LogId, ledgers: Vec<LedgerId>) {
        if let Some(progress) = self.erasures.lock().get_mut(&log) {
            progress.unused.extend(ledgers);
        }
    }
}

pub(super) struct Eraser<'a> {
    log: &'a PartitionLog,
    time: ErasureTime,
}

impl PartitionLog {
    /// `None` without an erasure time, which does not cover internal topics.
    pub(super) fn eraser(&self) -> Option<Eraser<'_>> {
        let time = self.owner.ctx.config.erasure?;
        (!self.appender.is_internal()).then_some(Eraser { log: self, time })
    }

    pub(super) async fn erase(&self) {
        let Some(eraser) = self.eraser() else { return };
        let result = tokio::select! {
            result = Box::pin(eraser.check()) => result,
            () = self.appender.stopped() => Err(RewriteError::Stopped),
        };
        if let Err(RewriteError::Retry(why)) = &result {
            tracing::warn!(partition = %self.owner.id, why, "cannot erase deleted records; will retry");
        }
        let (now, interval) = (self.owner.ctx.clock.boottime(), eraser.time.interval());
        eraser.with_progress(|p| {
            let is_done = matches!(result, Ok(true));
            p.retry = if is_done { Duration::ZERO } else { (p.retry * 2).max(FIRST_RETRY).min(interval) };
            (p.running, p.not_before) = (false, now + if is_done { interval } else { p.retry });
        });
        self.owner.maintain_soon();
    }

    /// Erases the records before `before` that are in none of the `needed` ranges, once the erasure time requires it. Returns
    /// whether some are left, in which case it must be called again within [`ErasureTime::interval`]. It leaves compacted topics
    /// and mirrors alone.
    ///
    /// # Errors
    /// [`FetchError`]; no record that is needed is lost.
    pub async fn erase_unneeded(
        self: &Arc<Self>,
        needed: Vec<Range<Offset>>,
        before: Offset,
        permit: Permit,
    ) -> Result<bool, FetchError> {
        let Some(eraser) = self.eraser() else { return Ok(false) };
        if self.write_mode().is_mirror() || self.appender.config().cleanup.policy.compacts() {
            return Ok(false);
        }
        let unneeded = Offsets::new(needed).complement(self.log_start()..before);
        Ok(Box::pin(eraser.check_unneeded(&unneeded, permit)).await?)
    }
}

impl<'a> Eraser<'a> {
    fn with_progress<T>(&self, f: impl FnOnce(&mut ErasureProgress) -> T) -> T {
        f(self.log.owner.ctx.erasures.lock().entry(self.log.owner.log_id()).or_default())
    }

    fn swapper(&self) -> Swapper<'a> {
        Swapper::new(&self.log.owner, &self.log.chain, &self.log.appender)
    }

    fn wait_ms(&self) -> i64 {
        millis(self.time.wait())
    }

    /// A check reads from the quorum and the bucket, which should not slow a takeover of many partitions. This is 81 seconds with the
    /// default erasure time, and none with one below 8 hours.
    fn first_pause(&self) -> Duration {
        Duration::from_secs(self.time.interval().as_secs() / 1_000)
    }

    /// Returns true if a check is due. The caller must then call [`PartitionLog::erase`].
    pub(super) fn claim_run(&self, now: Duration) -> bool {
        let (is_due, next) = self.with_progress(|p| {
            if p.not_before.is_zero() {
                p.not_before = now + self.first_pause();
            }
            let is_due = !p.running && now >= p.not_before;
            p.running |= is_due;
            (is_due, (!p.running).then_some(p.not_before))
        });
        if let Some(next) = next {
            self.log.owner.maintain_at(Deadline::Boot(next));
        }
        is_due
    }

    /// Returns false if something is due and has to wait.
    async fn check(&self) -> Result<bool, RewriteError> {
        let ctx = &self.log.owner.ctx;
        let Ok(permit) = ctx.trims.acquire().await else { return Ok(false) };
        let Some(now_ms) = ctx.meta.quorum_time_ms() else { return Ok(false) };
        let is_held = self.log.appender.config().is_held();
        self.with_progress(|p| {
            // The reports end when the log is empty, or no longer deletes on acknowledgement.
            if !is_held && p.reported_ms.saturating_add(self.wait_ms() / 2) < now_ms {
                p.unneeded.since_ms = None;
            }
        });
        let unused: Vec<_> = self.with_progress(|p| p.unused.iter().copied().take(MAX_BATCH).collect());
        if !unused.is_empty() {
            self.swapper().discard(unused.clone()).await?;
            self.with_progress(|p| p.unused.retain(|ledger| !unused.contains(ledger)));
        }
        let planner = self.swapper().planner(1).await?;
        self.check_uncompacted(&planner, now_ms).await?;
        if self.expire(&planner, now_ms).await? {
            return Ok(false);
        }
        let Some(created_ms) = self.truncated_ledger(&planner).await? else {
            self.with_progress(|p| p.truncated = Dead::clean(now_ms));
            return Ok(true);
        };
        let since_ms = self.with_progress(|p| p.truncated.found(created_ms));
        if now_ms < since_ms.saturating_add(self.wait_ms())
            || self.expires_in_time(&planner, since_ms).await?
        {
            return Ok(true);
        }
        drop(permit);
        let log_start = planner.view.partition.log_start;
        let erased_to = self.rewrite(&Offsets::new(vec![Offset(0)..log_start]), log_start, 1).await?;
        let is_done = erased_to >= log_start;
        if is_done {
            self.with_progress(|p| p.truncated = Dead::clean(now_ms));
        }
        Ok(is_done)
    }

    /// When the first ledger was created, if it has a record before the log start.
    async fn truncated_ledger(&self, planner: &Planner) -> Result<Option<i64>, RewriteError> {
        let log_start = planner.view.partition.log_start;
        let placed = planner.view.ledgers.iter().zip(&planner.view.partition.chain);
        for (ledger, _) in placed.take_while(|(_, element)| element.base_offset < log_start) {
            if ledger.state != LedgerState::Closed {
                return Ok(Some(ledger.created_ms));
            }
            if ledger.records == Some(0) || ledger.is_gap() {
                continue;
            }
            let handle = self.log.owner.ctx.source.open(ledger.clone());
            if handle.is_empty() {
                continue;
            }
            // A rewritten ledger begins with its first record, if it has one.
            let first = read_envelope(&*handle, EntryId::FIRST, log_start).await?;
            let has_records =
                first.compaction == Compaction::None || matches!(first.kind, Kind::Data | Kind::Lost);
            if has_records && first.base_offset < log_start {
                return Ok(Some(ledger.created_ms));
            }
        }
        Ok(None)
    }

    /// The compactor keeps the erasure time for the ledgers that have a successor. This gives one to the last.
    async fn check_uncompacted(&self, planner: &Planner, now_ms: i64) -> Result<(), RewriteError> {
        let (log, view) = (self.log, &planner.view);
        let (topic, end) = (log.appender.config(), log.high_watermark());
        let clean_to = log.compactor.status().map_or(Offset(0), |status| status.clean_to);
        let from = if topic.cleanup.policy.compacts() { clean_to.max(view.partition.log_start) } else { end };
        let ends = view.partition.chain.iter().skip(1).map(|next| next.base_offset).chain([end]);
        let placed = view.ledgers.iter().zip(&view.partition.chain).zip(ends);
        let dirty = placed.filter(|((_, element), to)| element.base_offset.max(from) < *to);
        let created: Vec<i64> = dirty.map(|((ledger, _), _)| ledger.created_ms).collect();
        let lag_ms = topic.settings.parse::<i64>(MIN_COMPACTION_LAG).unwrap_or(0);
        self.with_progress(|p| p.uncompacted_ms = created.iter().min().map(|ms| ms.saturating_add(lag_ms)));
        if created.last().is_some_and(|ms| ms.saturating_add(self.wait_ms()) <= now_ms)
            && log.appender.room() == Room::Free
            && !topic.is_held()
            && !replay::ends_with_snapshot(&*log.owner.ctx.source, &view.ledgers).await?
        {
            log.appender.request_ledger(end);
        }
        Ok(())
    }

    /// Returns whether some of the `unneeded` records may still be stored.
    async fn check_unneeded(&self, unneeded: &Offsets, _: Permit) -> Result<bool, RewriteError> {
        let Some(now_ms) = self.log.owner.ctx.meta.quorum_time_ms() else { return Ok(true) };
        let stored = self.with_progress(|p| {
            p.reported_ms = now_ms;
            unneeded.span_without(&p.erased)
        });
        let Some(stored) = stored else {
            self.with_progress(|p| p.unneeded = Dead::clean(now_ms));
            return Ok(false);
        };
        let since_ms = match self.with_progress(|p| p.unneeded.since_ms) {
            Some(since_ms) => since_ms,
            None => {
                let view = self.swapper().planner(usize::MAX).await?.view;
                let first = view.partition.chain.partition_point(|e| e.base_offset <= stored.start);
                let created = view.ledgers.iter().skip(first.saturating_sub(1)).map(|l| l.created_ms).min();
                self.with_progress(|p| p.unneeded.found(created.unwrap_or(now_ms)))
            }
        };
        if now_ms < since_ms.saturating_add(self.wait_ms()) {
            return Ok(true);
        }
        let erased_to = self.rewrite(unneeded, stored.end, usize::MAX).await?;
        if erased_to < stored.end {
            return Ok(true);
        }
        self.with_progress(|p| (p.unneeded, p.erased) = (Dead::clean(now_ms), unneeded.clone()));
        Ok(false)
    }
}
