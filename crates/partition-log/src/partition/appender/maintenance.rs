//! Periodic maintenance of the open ledger and the producers, orderly release, and status.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemill_types::Replication;
use tokio::time::{Instant, timeout};

use super::{Appender, producer_memory::SMALL_BYTES, state::OpenLedger};
use crate::{Activity, CompactionStatus, Description, LogState, failures::Position, schedule::Deadline};

/// The scan visits all producers, so it does not run on every tick. Lookups check expiry themselves.
const EXPIRY_INTERVAL: Duration = Duration::from_mins(1);
/// A log without an earlier deadline is visited after this time, which frees the memory of a few expired producers.
const MAX_REST: Duration = Duration::from_mins(10);
/// A badly placed ledger is rolled at this age at the earliest, so that a bookie that keeps failing causes few rolls.
const PLACEMENT_ROLL_AGE: Duration = Duration::from_mins(1);
/// Each partition checks its placement once in this many seconds, at its own time, so that a new node does not roll all at once.
const PLACEMENT_CHECK_SECONDS: u64 = 30;
/// An empty ledger that should roll, as when its bookie is drained, is closed once it is this old. The next write opens another.
const UNWANTED_CLOSE: Duration = Duration::from_secs(2);
/// How long a release waits for the writer to replace hung bookies, if the next owner could not fence the ledger without them.
const RELEASE_BESIDE_HUNG_BOOKIES: Duration = Duration::from_secs(45);

impl Appender {
    /// Asks for maintenance, once for all writes between two ticks. The caller holds the state's lock.
    #[inline]
    pub(super) fn note_change(&self) {
        if !self.has_changed.load(Ordering::Relaxed) {
            self.has_changed.store(true, Ordering::Relaxed);
            self.owner.maintain_soon();
        }
    }

    /// Returns whether the log is serving.
    pub(in crate::partition) fn maintain(self: &Arc<Self>, now: Duration) -> bool {
        let mut state = self.state.lock();
        // This maintenance began before the lock was taken, so it may have missed the latest write.
        if self.has_changed.swap(false, Ordering::Relaxed) {
            self.owner.maintain_soon();
        }
        if state.phase != LogState::Serving {
            return false;
        }
        let mut next = now + MAX_REST;
        let config = &self.owner.ctx.config;
        let (roll_bytes, roll_age) = (config.roll_bytes(&state.config), config.roll_age(&state.config));
        let replication = state.config.replication;
        let is_misplaced = state.open.as_mut().is_some_and(|o| self.is_misplaced(o, replication, now));
        if let Some(o) = state.open.as_ref().filter(|o| !o.closing) {
            // A ledger without data entries is never rolled.
            let due = o.data_entries > 0
                && (o.roll_requested
                    || self.could_add_replicas(o.replicas, state.config.replication)
                    || is_misplaced
                    || o.writer.length() >= roll_bytes
                    || now.saturating_sub(o.opened) >= roll_age);
            let is_unwanted = o.roll_requested && o.data_entries == 0;
            let idle_close = config.idle_close.min(if is_unwanted { UNWANTED_CLOSE } else { Duration::MAX });
            let idle = now.saturating_sub(o.last_append) >= idle_close
                && self.tail.in_flight() == 0
                && state.queued.is_empty();
            next = next.min(o.last_append.saturating_add(idle_close));
            if o.data_entries > 0 {
                next = next.min(o.opened.saturating_add(roll_age)).min(self.next_placement_check(o));
            }
            // A roll may be postponed, and nothing reports the acknowledgement of the snapshot.
            if due || !o.has_snapshot() {
                next = now;
            }
            state.want_close = idle;
            state.want_roll = due && !idle;
        } else if state.open.is_none() && state.queued.is_empty() {
            state.queued.shrink_to_fit();
            self.chain.shrink();
            self.tail.shrink();
        }
        if now.saturating_sub(Duration::from_secs(state.expired_at.into())) >= EXPIRY_INTERVAL {
            state.expired_at = super::state::seconds(now);
            let now_ms = state.sequenced.append_time_ms.max(self.quorum_bound());
            self.expire_producers(&mut state, now_ms);
            if let Some(transactions) = state.producers.transactions() {
                transactions.expire(self.expired_before(now_ms), self.chain.log_start());
            }
        }
        if self.charge_producers(&mut state) >= SMALL_BYTES {
            next = next.min(Duration::from_secs(state.expired_at.into()) + EXPIRY_INTERVAL);
        }
        self.owner.maintain_at(Deadline::Boot(next));
        self.drive_if_needed(&mut state);
        true
    }

    /// What requests are waiting for, if anything.
    pub(in crate::partition) fn waits_for(&self) -> Option<(Activity, Position)> {
        let state = self.state.lock();
        let activity = match state.phase {
            LogState::Recovering => Activity::Takeover,
            LogState::Serving if self.tail.in_flight() > 0 || !state.queued.is_empty() => Activity::Write,
            _ => return None,
        };
        Some((activity, (self.tail.high_watermark(), self.tail.lac())))
    }

    /// The start of this partition's next round of checks, unless the ledger is still too young by then.
    fn next_placement_check(&self, open: &OpenLedger) -> Duration {
        let phase = self.owner.id.topic.0.wrapping_add(self.owner.id.index.into()) % PLACEMENT_CHECK_SECONDS;
        let next_round =
            (open.placement_checked.as_secs() + phase + 1).next_multiple_of(PLACEMENT_CHECK_SECONDS);
        Duration::from_secs(next_round - phase).max(open.opened + PLACEMENT_ROLL_AGE)
    }

    /// Whether the ledger should be rolled now to place it better.
    fn is_misplaced(&self, open: &mut OpenLedger, wanted: Replication, now: Duration) -> bool {
        if open.data_entries == 0 || now < self.next_placement_check(open) {
            return false;
        }
        let is_misplaced = self.owner.could_improve_placement(&open.writer, wanted);
        if !is_misplaced {
            open.placement_checked = now;
        }
        is_misplaced
    }

    /// Whether a new ledger would get more replicas than one that was created while bookies were missing (R28).
    fn could_add_replicas(&self, replicas: usize, wanted: Replication) -> bool {
        replicas < usize::from(wanted.copies) && self.owner.available_replicas(wanted) > replicas
    }

    /// A time that has certainly passed, so that a wrong local clock expires no producer.
    pub(super) fn quorum_bound(&self) -> i64 {
        self.owner.ctx.meta.quorum_time_ms().map_or(i64::MIN, |q| q.min(self.owner.ctx.clock.realtime_ms()))
    }

    pub(in crate::partition) async fn release(self: &Arc<Self>) -> LogState {
        {
            let mut state = self.state.lock();
            match state.phase {
                LogState::Closed | LogState::Dropped => return state.phase,
                // No entry is in memory yet, and no ledger is open.
                LogState::Recovering => {
                    drop(state);
                    self.drop_log("released before the takeover finished");
                    return LogState::Dropped;
                }
                LogState::Serving | LogState::Releasing => state.phase = LogState::Releasing,
            }
            if state.driver_running {
                self.tail.wake_driver.notify_one();
            }
            self.drive_if_needed(&mut state);
        }
        let (began, mut wait) = (Instant::now(), self.owner.ctx.config.produce_wait);
        let mut was_needed = false;
        loop {
            let stopped = self.wait_for_phase(|s| matches!(s, LogState::Closed | LogState::Dropped));
            if let Ok(state) = timeout(wait, stopped).await {
                return state;
            }
            let is_needed = self.state.lock().open.as_ref().is_some_and(|o| o.writer.would_block_recovery());
            // The bookies may have been replaced a moment ago, so the close gets one more wait.
            if !(is_needed || was_needed) || began.elapsed() >= RELEASE_BESIDE_HUNG_BOOKIES {
                self.drop_log("writes in flight did not finish in time");
                return LogState::Dropped;
            }
            (was_needed, wait) = (is_needed, wait.max(Duration::from_secs(1)));
        }
    }

    pub(in crate::partition) fn describe(&self, compaction: Option<CompactionStatus>) -> Description {
        let state = self.state.lock();
        let queued: usize = state.queued.iter().map(|o| o.bytes).sum();
        Description {
            partition: self.owner.id,
            epoch: self.owner.epoch,
            state: state.phase,
            high_watermark: self.tail.high_watermark(),
            log_start: self.chain.log_start(),
            ledgers: self.chain.with(<[_]>::len),
            open_ledger: state.open.as_ref().map(|o| o.ledger),
            degraded: state.open.as_ref().is_some_and(|o| o.degraded),
            pending_bytes: queued + self.tail.pending_bytes(),
            producers: state.producers.len(),
            cached_bytes: self.tail.cached_bytes(),
            compaction,
        }
    }
}
