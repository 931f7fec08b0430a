//! The compactor: decides when key compaction is due, and runs it (broker rules 2.7).
//!
//! ```text
//! read the chain -> index the keys of the dirty ledgers -> write and close new ledgers -> swap -> old ledgers are collected (R20)
//! ```
//!
//! Nothing is visible before the swap. A crash leaves ledgers of this epoch in no chain, and the auditor removes them once the
//! partition has another owner. Readers use the old ledgers until the swap is known to have committed.

mod idle;
mod input;
mod lag;
mod pass;
mod settle;
pub(super) mod sparse;

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_types::{Cleanup, LedgerId, LedgerRecord, Offset, gate, meta::MAX_BATCH};

use self::pass::Job;
use super::{
    appender::{Appender, Room},
    chain::Chain,
    entries::read_envelope,
    owner::Owner,
    reader::Reader,
    replay,
    swap::{RewriteError, Swapper},
};
use crate::{
    Activity, CompactionCounters, CompactionStatus,
    compaction::{Decision, Piece, Rule, decide, plan},
    envelope::Compaction,
    schedule::Deadline,
};

/// Minimum time between two checks of a partition.
const INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(10);

/// What a check depends on: the first and last ledger, the number of ledgers, the topic's cleanup settings and its maximum lag.
type Fingerprint = (LedgerId, LedgerId, usize, Cleanup, Option<i64>);

/// What the compactor remembers between passes. It is allocated only for compacted topics.
#[derive(Default)]
pub(super) struct CompactorState(Mutex<Option<Box<Progress>>>);

#[derive(Default)]
struct Progress {
    status: CompactionStatus,
    /// The chain as of the last check that found nothing to do.
    checked: Option<Fingerprint>,
    not_before: Duration,
    running: bool,
    /// Ledgers at the front of the chain that are known to be clean.
    clean: Vec<LedgerId>,
    /// The earliest time at which a tombstone in the clean ledgers may be removed, in ms. Before this owner's first pass, it is the
    /// latest time that a previous owner can have set.
    horizon_ms: Option<i64>,
    /// When the first dirty record reaches `max.compaction.lag.ms`, as of the last check, in ms.
    lag_deadline_ms: Option<i64>,
    /// No dirty ledger has a tombstone before this offset.
    searched_to: Offset,
    /// Output of failed passes that has yet to be discarded.
    orphans: Vec<LedgerId>,
}

impl CompactorState {
    pub(super) fn status(&self) -> Option<CompactionStatus> {
        self.0.lock().as_ref().map(|progress| progress.status)
    }
}

enum Outcome {
    Compacted,
    NotDue,
    /// Nothing to do, for a reason that ends soon.
    NotYet,
}

pub(super) struct Compactor<'a> {
    progress: &'a Mutex<Option<Box<Progress>>>,
    owner: &'a Owner,
    chain: &'a Chain,
    appender: &'a Arc<Appender>,
    reader: Reader<'a>,
}

impl<'a> Compactor<'a> {
    pub(super) fn new(
        state: &'a CompactorState,
        owner: &'a Owner,
        chain: &'a Chain,
        appender: &'a Arc<Appender>,
        reader: Reader<'a>,
    ) -> Self {
        Self { progress: &state.0, owner, chain, appender, reader }
    }

    fn with_progress<T>(&self, f: impl FnOnce(&mut Progress) -> T) -> T {
        f(self.progress.lock().get_or_insert_default())
    }

    fn swapper(&self) -> Swapper<'a> {
        Swapper::new(self.owner, self.chain, self.appender)
    }

    fn fingerprint(&self) -> Option<Fingerprint> {
        let (cleanup, lag) = (self.appender.config().cleanup, self.max_lag_ms());
        self.chain
            .with(|chain| Some((chain.first()?.ledger, chain.last()?.ledger, chain.len(), cleanup, lag)))
    }

    fn permit(&self) -> Option<gate::Permit> {
        let config = self.appender.config();
        if config.cleanup.policy.compacts() { config.permit(gate::Cause::Compaction, None) } else { None }
    }

    fn tombstones_due(&self, progress: &Progress) -> bool {
        self.is_confirmed(progress.horizon_ms)
    }

    fn is_confirmed(&self, time_ms: Option<i64>) -> bool {
        time_ms.zip(self.owner.ctx.meta.confirmed_time_ms()).is_some_and(|(at, now)| at <= now)
    }

    /// Returns true if a check is due. The caller must then call [`Self::run`].
    pub(super) fn claim_run(&self, now: Duration) -> bool {
        if self.permit().is_none() {
            if self.progress.lock().take_if(|progress| !progress.running).is_some() {
                self.owner.recovered(Activity::Compaction);
            } else if self.progress.lock().is_some() {
                self.owner.maintain_soon();
            }
            return false;
        }
        let Some(fingerprint) = self.fingerprint() else { return false };
        let idle = self.idle();
        self.with_progress(|p| {
            let idle_ms = idle.and_then(|idle| idle.deadline_ms(p));
            let changed = p.checked != Some(fingerprint)
                || self.is_confirmed(idle_ms)
                || self.tombstones_due(p)
                || self.has_passed(p.lag_deadline_ms)
                || !p.orphans.is_empty();
            if changed || p.running {
                self.owner.maintain_soon();
            } else {
                let deadlines = [
                    p.horizon_ms.map(Deadline::Confirmed),
                    idle_ms.map(Deadline::Confirmed),
                    p.lag_deadline_ms.map(Deadline::Quorum),
                ];
                deadlines.into_iter().flatten().for_each(|deadline| self.owner.maintain_at(deadline));
            }
            let due = changed && !p.running && now >= p.not_before;
            p.running |= due;
            due
        })
    }

    pub(super) async fn run(&self) {
        let fingerprint = self.fingerprint();
        let result = tokio::select! {
            result = self.run_once() => result,
            () = self.appender.stopped() => Err(RewriteError::Stopped),
        };
        match &result {
            Err(RewriteError::Retry(why)) => self.owner.failed(Activity::Compaction, why),
            _ => self.owner.recovered(Activity::Compaction),
        }
        let now = self.owner.ctx.clock.boottime();
        self.with_progress(|p| {
            p.running = false;
            p.status.progress_percent = None;
            p.not_before = now + INTERVAL;
            match result {
                Ok(Outcome::Compacted) => p.status.passes += 1,
                Ok(Outcome::NotDue) => p.checked = fingerprint,
                Ok(Outcome::NotYet) | Err(RewriteError::Stopped) => {}
                Err(RewriteError::Retry(why)) => {
                    p.status.failed += 1;
                    p.not_before = now + INTERVAL_AFTER_FAILURE;
                    self.owner.ctx.compaction.failed.fetch_add(1, Ordering::Relaxed);
                    tracing::warn!(partition = %self.owner.id, why, "compaction failed; will retry");
                }
            }
        });
    }

    async fn run_once(&self) -> Result<Outcome, RewriteError> {
        let ctx = &self.owner.ctx;
        let _lock = ctx.chain_locks.lock(self.owner.log_id()).await;
        let Ok(_permit) = ctx.compactions.acquire().await else { return Ok(Outcome::NotYet) };
        if ctx.tier.holds_compaction_of(&self.appender.config()) {
            return Ok(Outcome::NotYet);
        }
        self.discard_orphans().await?;
        // A topic has manifests if it was not always compacted. A swap replaces each of them whole.
        let mut planner = self.swapper().planner(usize::MAX).await?;
        let cleanup = self.appender.config().cleanup;
        let Some(permit) = self.permit() else { return Ok(Outcome::NotDue) };
        let waits_for_snapshot = self.appender.open_ledger().is_some() && !planner.has_newer_snapshot;
        let ends_with_snapshot = replay::ends_with_snapshot(&*ctx.source, &planner.view.ledgers).await?;
        planner.has_newer_snapshot |= ends_with_snapshot;
        let mut input = planner.replaceable();
        let waits_for_transaction = input.len() < planner.superseded().len();
        let waits_for_lag = self.hold_back_recent(&mut input).await?;
        if let Some(next) = planner.view.partition.chain.get(input.len())
            && let Some(cut) = planner.manifest_around(next.base_offset)
        {
            input.retain(|(_, base)| *base < cut.base_offset);
        }
        let pieces = self.pieces(&input).await?;
        let lag_deadline_ms = self.lag_deadline_ms(&input[plan::clean_prefix(&pieces)..]).await?;
        let (log_start, latest_horizon) = (self.chain.log_start(), self.horizon_ms(&cleanup));
        let mut rule = self.with_progress(|p| {
            let tombstones_due = self.tombstones_due(p);
            p.status.dirty_permille = Some(plan::dirty_permille(&pieces));
            let clean = plan::clean_prefix(&pieces);
            p.clean = input.iter().take(clean).map(|(l, _)| l.id).collect();
            if clean > 0 && p.status.passes == 0 {
                // Previous owners compacted these. Finding the horizons that they set would mean reading everything.
                p.horizon_ms.get_or_insert(latest_horizon);
            }
            p.status.clean_to = pieces.get(clean).map(|p| p.base).or(end_of(&pieces)).unwrap_or(log_start);
            p.lag_deadline_ms = lag_deadline_ms;
            let configured = cleanup.min_dirty_permille.unwrap_or(ctx.config.min_dirty_permille);
            let min_dirty_permille = if self.has_passed(lag_deadline_ms) { 0 } else { configured };
            Rule { min_dirty_permille, tombstones_due }
        });
        let dirty = self.with_progress(|p| p.status.clean_to);
        let idle_end = Box::pin(self.idle_with_tombstone(dirty)).await?;
        let waits_for_ledger = idle_end > end_of(&pieces);
        match idle_end {
            Some(_) if !waits_for_ledger => rule.min_dirty_permille = 0,
            // The last records can be rewritten only once a newer ledger has the producer state.
            Some(end) if !ends_with_snapshot && self.appender.room() == Room::Free => {
                self.appender.request_ledger(end);
            }
            _ => {}
        }
        if self.appender.is_internal() && plan::has_many_dirty_ledgers(&pieces) {
            rule.min_dirty_permille = 0;
        }
        let waits = waits_for_snapshot || waits_for_transaction || waits_for_lag || waits_for_ledger;
        let clean = match decide(&pieces, rule) {
            Decision::Run { clean } => clean,
            Decision::Wait if waits => return Ok(Outcome::NotYet),
            Decision::Wait => return Ok(Outcome::NotDue),
        };
        let Some(rewrite) = planner.front(&input) else { return Ok(Outcome::NotYet) };
        if rewrite.input.len() <= clean && rewrite.input.len() < input.len() {
            return Err(RewriteError::cannot(
                "compact",
                "it has more compacted ledgers than one swap can name",
            ));
        }
        ctx.compaction.running.fetch_add(1, Ordering::Relaxed);
        let _running = RunningGuard(&ctx.compaction);
        self.pass(&planner, Job { rewrite, clean, log_start }, permit).await.map(|()| Outcome::Compacted)
    }

    /// Describes the input to the planner. Ledgers after the first dirty one count as dirty without being read.
    async fn pieces(&self, input: &[(LedgerRecord, Offset)]) -> Result<Vec<Piece>, RewriteError> {
        let known = self.with_progress(|p| p.clean.clone());
        let mut pieces = Vec::with_capacity(input.len());
        let mut clean = true;
        for (l, base) in input {
            if clean && !known.contains(&l.id) {
                clean = self.is_clean(l).await?;
            }
            pieces.push(Piece {
                base: *base,
                span: l.records.unwrap_or(0),
                bytes: l.length.unwrap_or(0),
                clean,
            });
        }
        Ok(pieces)
    }

    async fn is_clean(&self, ledger: &LedgerRecord) -> Result<bool, RewriteError> {
        let handle = self.owner.ctx.source.open(ledger.clone());
        if handle.is_empty() {
            return Ok(false);
        }
        Ok(read_envelope(&*handle, handle.last_entry(), Offset(0)).await?.compaction == Compaction::Clean)
    }

    async fn discard_orphans(&self) -> Result<(), RewriteError> {
        let ledgers: Vec<_> = self.with_progress(|p| p.orphans.iter().copied().take(MAX_BATCH).collect());
        if !ledgers.is_empty() {
            self.swapper().discard(ledgers.clone()).await?;
            self.with_progress(|p| p.orphans.retain(|l| !ledgers.contains(l)));
        }
        Ok(())
    }
}

/// Decrements the gauge of running passes, however the pass ends.
struct RunningGuard<'a>(&'a CompactionCounters);

impl Drop for RunningGuard<'_> {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, Ordering::Relaxed);
    }
}

fn end_of(pieces: &[Piece]) -> Option<Offset> {
    pieces.last().map(|p| Offset(p.base.0.saturating_add_unsigned(p.span)))
}
