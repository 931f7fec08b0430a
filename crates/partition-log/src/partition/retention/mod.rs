//! Retention and truncation: decides when to check a partition, and applies [`crate::retention::decide`] (broker rules 2.7).

mod full_disks;
mod future_stamps;
mod horizon;
pub(super) mod log_start;
mod reclaim;

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_types::{LedgerId, LedgerRecord, Offset, gate::Cause, meta::PartitionView};

use self::future_stamps::{FutureStamps, Look, is_future};
use super::{
    appender::Appender,
    chain::{Chain, closed_ledgers},
    entries::read_envelope,
    owner::Owner,
    swap::RewriteError,
    tail::Tail,
};
use crate::{
    FetchError,
    retention::{Decision, OpenPiece, Piece, Rule, decide},
    schedule::Deadline,
    tier::TierError,
};

/// Minimum time between two runs for one partition.
const INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(10);
/// The longest time until the queues that keep expired records are asked again. A short retention shortens it.
const MAX_QUEUE_PAUSE: Duration = Duration::from_secs(30);

/// What retention remembers between runs.
#[derive(Default)]
pub(super) struct RetentionState(Mutex<Schedule>);

#[derive(Default)]
struct Schedule {
    running: bool,
    /// Monotonic time in milliseconds, which takes half the memory of a `Duration`.
    not_before_ms: u64,
    kept: Summary,
    /// While a queue keeps expired records: when to ask it again, in seconds of monotonic time. Otherwise 0.
    ask_queues_at_s: u32,
    /// No ledger before this offset is left to reclaim.
    reclaimed_to: Offset,
    /// The log start at which nothing more could be freed on full disks.
    dropped_to: Offset,
    /// Boxed, because few partitions ever need it.
    future_stamps: Option<Box<FutureStamps>>,
}

/// The chain as of the last run that removed nothing. It tells when another run can find something.
#[derive(Clone, Copy, Default)]
struct Summary {
    /// The first and the last ledger.
    ends: Option<(LedgerId, LedgerId)>,
    /// Bytes of the closed ledgers after the first.
    bytes_after_first: u64,
    /// Append time of the last record in the first ledger that has not expired, or 0 if unknown. Nothing expires
    /// before it does.
    oldest_append_ms: i64,
}

pub(super) struct Retention<'a> {
    schedule: &'a Mutex<Schedule>,
    owner: &'a Owner,
    chain: &'a Chain,
    tail: &'a Tail,
    appender: &'a Arc<Appender>,
}

impl<'a> Retention<'a> {
    pub(super) fn new(
        state: &'a RetentionState,
        owner: &'a Owner,
        chain: &'a Chain,
        tail: &'a Tail,
        appender: &'a Arc<Appender>,
    ) -> Self {
        Self { schedule: &state.0, owner, chain, tail, appender }
    }

    /// Returns true if a run is due. The caller must then call [`Self::run`].
    pub(super) fn claim_run(&self, now: Duration) -> bool {
        let mut schedule = self.schedule.lock();
        if schedule.running || now < Duration::from_millis(schedule.not_before_ms) {
            self.owner.maintain_soon();
            return false;
        }
        schedule.running = self.may_have_expired(schedule.kept)
            || self.must_ask_queues(schedule.ask_queues_at_s, now)
            || self.can_reclaim(schedule.reclaimed_to)
            || self.can_drop(schedule.dropped_to);
        if schedule.running {
            self.owner.maintain_soon();
        }
        schedule.running
    }

    /// If nothing has expired yet, it asks for maintenance when something may have.
    fn may_have_expired(&self, kept: Summary) -> bool {
        let Some((first, last)) = self.chain.ends() else { return false };
        let open = self.appender.open_ledger();
        if first == last && open.is_some() {
            return false;
        }
        let rule = self.rule();
        let changed = kept.ends != Some((first, last));
        let rest = kept.bytes_after_first + open.map_or(0, |open| open.bytes);
        // The last run may have been during a wrong jump, when this time did not seem to be in the future.
        let is_stale = kept.oldest_append_ms < i64::MAX
            && is_future(kept.oldest_append_ms, self.owner.ctx.clock.realtime_ms());
        let oldest_ms = if changed || is_stale { 0 } else { kept.oldest_append_ms };
        let may_have_expired = rule.bytes.is_some_and(|limit| changed || rest >= limit)
            || rule.expired_at.is_some_and(|at| oldest_ms <= at);
        if !may_have_expired
            && let Some(kept_ms) = self.owner.ctx.retention_ms(&self.appender.config())
            && let Some(at) = oldest_ms.checked_add(kept_ms)
        {
            self.owner.maintain_at(Deadline::Confirmed(at));
        }
        may_have_expired
    }

    /// If it is too early, it asks for maintenance at that time.
    fn must_ask_queues(&self, at_s: u32, now: Duration) -> bool {
        let at = Duration::from_secs(at_s.into());
        if now < at {
            self.owner.maintain_at(Deadline::Boot(at));
        }
        at_s > 0 && now >= at
    }

    /// Nothing announces that a queue has settled its oldest message, so a run that waits for one plans the next.
    fn note_waiting(&self, is_waiting: bool) {
        let ctx = &self.owner.ctx;
        let at = ctx.clock.boottime() + (ctx.config.retention / 4).clamp(INTERVAL, MAX_QUEUE_PAUSE);
        let at_s = u32::try_from(at.as_secs()).unwrap_or(u32::MAX);
        self.schedule.lock().ask_queues_at_s = if is_waiting { at_s } else { 0 };
    }

    fn can_reclaim(&self, reclaimed_to: Offset) -> bool {
        self.chain.log_start() > reclaimed_to && self.has_dead_ledger() && self.can_create_ledger()
    }

    fn can_drop(&self, dropped_to: Offset) -> bool {
        self.chain.log_start() > dropped_to && self.has_dead_ledger() && !self.can_create_ledger()
    }

    fn can_create_ledger(&self) -> bool {
        self.owner.can_create_ledger(self.appender.config().replication)
    }

    fn rule(&self) -> Rule {
        self.owner.ctx.retention_rule(&self.appender.config())
    }

    pub(super) async fn run(&self) {
        let result = tokio::select! {
            result = self.run_once() => result,
            () = self.appender.stopped() => Ok(()),
        };
        let interval = match result {
            Ok(()) | Err(RewriteError::Stopped) => INTERVAL,
            Err(RewriteError::Retry(error)) => {
                tracing::warn!(partition = %self.owner.id, error, "retention failed; will retry");
                INTERVAL_AFTER_FAILURE
            }
        };
        let mut schedule = self.schedule.lock();
        schedule.running = false;
        let next = self.owner.ctx.clock.boottime() + interval;
        schedule.not_before_ms = u64::try_from(next.as_millis()).unwrap_or(u64::MAX);
    }

    async fn run_once(&self) -> Result<(), RewriteError> {
        let Ok(_permit) = self.owner.ctx.trims.acquire().await else { return Ok(()) };
        let view = self.appender.refresh().await?;
        let Some(kept) = self.remove_expired(&view).await? else { return Ok(()) };
        let (reclaimed_to, dropped_to) = {
            let mut schedule = self.schedule.lock();
            schedule.kept = kept;
            (schedule.reclaimed_to, schedule.dropped_to)
        };
        // A view from before the last move of the log start would name ledgers that are gone.
        let current = view.partition.log_start == self.chain.log_start();
        if current && self.can_reclaim(reclaimed_to) && Box::pin(self.reclaim(&view)).await? {
            self.schedule.lock().reclaimed_to = view.partition.log_start;
        }
        if current && self.can_drop(dropped_to) && self.drop_last_ledger(&view).await? {
            self.schedule.lock().dropped_to = view.partition.log_start;
        }
        Ok(())
    }

    /// Moves the log start past expired ledgers. Returns a summary of the chain if none has expired.
    async fn remove_expired(&self, view: &PartitionView) -> Result<Option<Summary>, FetchError> {
        // Only the first manifest can expire in part. The metadata has the times of offloaded ledgers.
        let unfolded = match self.owner.ctx.tier.unfold(view, 1).await {
            Err(TierError::Changed) => return Ok(None),
            unfolded => unfolded?,
        };
        let times: HashMap<_, _> = unfolded.segments.iter().map(|s| (s.ledger, s.last_append_ms)).collect();
        let closed: Vec<_> = closed_ledgers(&unfolded.view).collect();
        let mut pieces = pieces_of(&closed);
        let open = self.appender.open_ledger();
        let open = open.map(|o| OpenPiece { base: o.base, bytes: o.bytes, has_state: o.has_snapshot });
        let (topic, from) = (self.appender.config(), self.chain.log_start());
        let mut rule = self.owner.ctx.retention_rule(&topic);
        let mut has_asked = false;
        let end_of = |p: &Piece| Offset(p.base.0.saturating_add_unsigned(p.records));
        let (closed_end, clock) = (pieces.last().map_or(from, end_of), &self.owner.ctx.clock);
        let look =
            Look { log_start: from, closed_end, now_ms: clock.realtime_ms(), boottime: clock.boottime() };
        let to = loop {
            match decide(&pieces, open, rule, from) {
                Decision::NeedTime(i) => {
                    let stamp_ms = match times.get(&closed[i].0.id) {
                        Some(ms) => *ms,
                        None => self.last_append_ms(closed[i].0).await?,
                    };
                    // The next ledger may have been created long before this one was closed.
                    let later_ms = closed.get(i + 2).map(|(ledger, _)| ledger.created_ms);
                    pieces[i].last_append_ms = Some(if is_future(stamp_ms, look.now_ms) {
                        let mut schedule = self.schedule.lock();
                        schedule.future_stamps.get_or_insert_default().written_ms(
                            end_of(&pieces[i]),
                            later_ms,
                            look,
                        )
                    } else {
                        stamp_ms
                    });
                }
                Decision::TrimTo(_) | Decision::OpenFirst if !has_asked => {
                    has_asked = true;
                    rule.needed_from = self.owner.ctx.needed_from(self.owner.id, &topic).await;
                }
                Decision::TrimTo(to) => break to,
                Decision::OpenFirst => break self.without_new_ledger(&unfolded.view, &pieces).await?,
                Decision::Keep => {
                    self.note_waiting(rule.needed_from.is_some());
                    return Ok(Some(Summary::of(view, &pieces, rule)));
                }
            }
        };
        if to.min(self.appender.last_stable_offset()) > from
            && let Some(permit) = self.appender.config().permit(Cause::Retention, None)
        {
            let to = self.advance_log_start(to, permit).await?;
            tracing::info!(partition = %self.owner.id, %from, %to, "retention moved the log start");
        }
        Ok(None)
    }

    /// All records have expired, and no open ledger holds the producer state. Returns how far the log start can move now, and asks
    /// for a new ledger if that is not the end. On full disks that ledger comes only after the older ones are freed.
    async fn without_new_ledger(&self, view: &PartitionView, pieces: &[Piece]) -> Result<Offset, FetchError> {
        if self.ends_with_snapshot(view).await? {
            return Ok(pieces.last().map_or(Offset(0), |p| p.base));
        }
        let large = pieces.last().filter(|p| p.records > 0 && p.bytes >= full_disks::MIN_DROPPED_BYTES);
        if let Some(last) = large.filter(|_| !self.can_create_ledger() && pieces.len() == view.ledgers.len())
        {
            return Ok(Offset(last.base.0.saturating_add_unsigned(last.records)));
        }
        self.appender.request_ledger(Offset(0));
        Ok(pieces.iter().rfind(|p| p.records > 0).map_or(Offset(0), |p| p.base))
    }

    /// The append time of the last record in a closed ledger. Every kind of entry carries it.
    async fn last_append_ms(&self, ledger: &LedgerRecord) -> Result<i64, FetchError> {
        let handle = self.owner.ctx.source.open(ledger.clone());
        if handle.is_empty() {
            return Ok(i64::MIN);
        }
        Ok(read_envelope(&*handle, handle.last_entry(), self.chain.log_start()).await?.append_time_ms)
    }
}

fn pieces_of(closed: &[(&LedgerRecord, Offset)]) -> Vec<Piece> {
    let piece = |&(l, base): &(&LedgerRecord, Offset)| Piece {
        base,
        records: l.records.unwrap_or(0),
        bytes: l.length.unwrap_or(0),
        last_append_ms: None,
    };
    closed.iter().map(piece).collect()
}

impl Summary {
    fn of(view: &PartitionView, pieces: &[Piece], rule: Rule) -> Self {
        let chain = &view.partition.chain;
        // Ledgers before the log start do not count against the size limit.
        let is_live = |p: &&Piece| {
            p.records > 0 && p.base.0.saturating_add_unsigned(p.records) > view.partition.log_start.0
        };
        Self {
            ends: chain.first().zip(chain.last()).map(|(first, last)| (first.ledger, last.ledger)),
            bytes_after_first: pieces.iter().skip_while(|p| !is_live(p)).skip(1).map(|p| p.bytes).sum(),
            oldest_append_ms: rule.expired_at.map_or(0, |at| {
                pieces.iter().filter_map(|p| p.last_append_ms).find(|ms| *ms > at).unwrap_or(i64::MAX)
            }),
        }
    }
}
