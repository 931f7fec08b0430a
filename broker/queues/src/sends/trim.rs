//! Delete on acknowledgement: a partition's owner frees the records that no queue or group needs any more. It checks a
//! partition from a change of it or of its queues until a check of the whole log has left nothing to do.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use futures::{StreamExt, future::BoxFuture, stream};
use tidemill_broker_base::{error::RequestError, metadata::Topic, tenants::Origin};
use tidemill_partition_log::{LogState, PartitionLog, tier};
use tidemill_runtime::TimerQueue;
use tidemill_types::{
    Offset, PartitionId,
    erasure::ErasureTime,
    gate::{Cause, Permit},
};
use tokio::time::Instant;

use super::{Sends, window};
use crate::step::step_context;

/// How often partitions with closed ledgers are checked.
const INTERVAL: Duration = Duration::from_secs(2);
/// The pause between those checks doubles up to this while no further ledger closes.
const MAX_PAUSE: Duration = Duration::from_secs(16);
/// How often the last ledger is included. Emptying it costs a new one, so this is rare.
const WHOLE_INTERVAL: Duration = Duration::from_secs(300);
/// The same while the disks, the topic or its tenant are full. No new record will then close the last ledger.
const WHOLE_INTERVAL_WHEN_FULL: Duration = Duration::from_secs(4);
/// The longest time between two visits of an idle partition.
const MAX_VISIT_PAUSE: Duration = Duration::from_secs(30);
/// Partitions that are checked at once.
const CONCURRENCY: usize = 4;
/// Partitions that share one question to the coordinators of the groups.
const BATCH: usize = 64;
/// The limit of a check that includes the last ledger.
const WHOLE: Offset = Offset(i64::MAX);

/// When a partition is checked next.
struct Schedule {
    /// Where its last ledger began at the latest check.
    last_ledger: Offset,
    pause: Duration,
    closed_at: Instant,
    /// When the last ledger was last included.
    whole_at: Instant,
    /// When the partition or its queues last changed.
    changed_at: Instant,
    erasure: Option<ErasureTime>,
}

/// The partitions that have something to free, and when each is visited next.
#[derive(Default)]
struct Watched {
    schedules: BTreeMap<PartitionId, Schedule>,
    visits: TimerQueue<PartitionId>,
}

impl Schedule {
    fn new(now: Instant, erasure: Option<ErasureTime>) -> Self {
        Self {
            last_ledger: Offset(0),
            pause: INTERVAL,
            closed_at: now,
            whole_at: now,
            changed_at: now,
            erasure,
        }
    }

    /// Nothing announces a full disk or the end of a hold, so visits go on. They are rarer the longer nothing has changed.
    fn next_visit(&self, now: Instant, is_full: bool) -> Instant {
        let longest = ErasureTime::limit(self.erasure, MAX_VISIT_PAUSE);
        if is_full { now } else { now + ((now - self.changed_at) / 2).min(longest) }
    }

    /// The offset before which records may be deleted now, if a check is due.
    fn due(&mut self, now: Instant, log_start: Offset, last_ledger: Offset, is_full: bool) -> Option<Offset> {
        let interval = if is_full { WHOLE_INTERVAL_WHEN_FULL } else { WHOLE_INTERVAL };
        if now >= self.whole_at + ErasureTime::limit(self.erasure, interval) {
            self.whole_at = now;
            return Some(WHOLE);
        }
        let rolled = last_ledger != self.last_ledger;
        if last_ledger <= log_start || !(rolled || now >= self.closed_at) {
            return None;
        }
        self.pause = if rolled { INTERVAL } else { (2 * self.pause).min(MAX_PAUSE) };
        (self.last_ledger, self.closed_at) = (last_ledger, now + self.pause);
        Some(last_ledger)
    }
}

impl Sends {
    /// Makes these partitions be checked, if this broker owns them.
    pub(crate) fn trim_soon(&self, ids: impl Iterator<Item = PartitionId>) {
        self.untrimmed.lock().extend(ids);
    }
}

/// Runs until it is dropped.
pub(crate) fn run(sends: &Sends) -> BoxFuture<'_, ()> {
    let task = sends.node.background().task("delete on acknowledgement").every(INTERVAL);
    task.run_with((sends, Watched::default()), |(sends, watched)| Box::pin(round(sends, watched)))
}

async fn round(sends: &Sends, Watched { schedules, visits }: &mut Watched) {
    let now = Instant::now();
    for id in std::mem::take(&mut *sends.untrimmed.lock()) {
        schedules.entry(id).or_insert_with(|| Schedule::new(now, sends.node.config().erasure())).changed_at =
            now;
        visits.set(id, now);
    }
    let mut checks = Vec::new();
    for id in std::iter::from_fn(|| visits.pop_due(now)).collect::<Vec<_>>() {
        let log = sends.ownership.owned().log(id).filter(|log| may_have_unneeded(sends, log));
        let (Some(log), Some(schedule)) = (log, schedules.get_mut(&id)) else {
            schedules.remove(&id);
            continue;
        };
        let is_full = is_full(sends, &log);
        visits.set(id, schedule.next_visit(now, is_full));
        // A check that is due during a hold stays due.
        if log.state() == LogState::Serving
            && permit(sends, &log).is_some()
            && let Some(limit) = schedule.due(now, log.log_start(), log.last_ledger_start(), is_full)
        {
            checks.push((log, limit));
        }
    }
    for batch in checks.chunks(BATCH) {
        let done = Box::pin(check(sends, batch)).await;
        for (log, limit) in batch {
            if *limit == WHOLE && done.contains(&log.id()) && !is_full(sends, log) {
                schedules.remove(&log.id());
            }
        }
    }
}

fn may_have_unneeded(sends: &Sends, log: &PartitionLog) -> bool {
    log.high_watermark() > log.log_start()
        && sends.catalog.deletes_on_ack(log.id().topic)
        && !log.write_mode().is_mirror()
}

fn is_full(sends: &Sends, log: &PartitionLog) -> bool {
    let is_refused = |topic: String| sends.writes.tenants().check_storage(&topic, Origin::Client).is_err();
    log.disks_are_full()
        || log.is_full()
        || sends.metadata.topic_name_of(log.id().topic).is_some_and(is_refused)
}

/// C4: a recovery point that is being saved may have acknowledged messages as not acknowledged. After a restore, the settings
/// that decide what is needed may be out of date.
fn permit(sends: &Sends, log: &PartitionLog) -> Option<Permit> {
    let is_saving = sends.ownership.logs().tier.holds_history()
        && sends
            .metadata
            .mirror()
            .table()
            .topic(log.id().topic)
            .is_some_and(|topic| tier::is_enabled(&topic.config));
    if is_saving { None } else { sends.catalog.permit_freeing(log.id().topic) }
}

/// What the queues of a partition have settled: everything before `end` that is not `needed`.
struct Settled {
    log: Arc<PartitionLog>,
    topic: Topic,
    limit: Offset,
    needed: Vec<Range<Offset>>,
    end: Offset,
}

/// Checks each log up to its limit. Returns those in which a later check would free nothing more, unless something changes.
async fn check(sends: &Sends, batch: &[(Arc<PartitionLog>, Offset)]) -> Vec<PartitionId> {
    let failed = |id: PartitionId, error: RequestError| {
        tracing::debug!(partition = %id, %error, "cannot delete acknowledged records; will retry");
    };
    let (mut done, mut found, mut questions) = (Vec::new(), Vec::new(), Vec::new());
    for (log, limit) in batch {
        questions.push(async move { (log.id(), Box::pin(ask_queues(sends, log, *limit)).await) });
    }
    for (id, result) in stream::iter(questions).buffer_unordered(CONCURRENCY).collect::<Vec<_>>().await {
        match result {
            Ok(Some(settled)) => found.push(settled),
            Ok(None) => done.push(id),
            Err(error) => failed(id, error),
        }
    }
    if found.is_empty() {
        return done;
    }
    // The groups are asked last, so that a commit counts if it came before an acknowledgement.
    let ids: Vec<PartitionId> = found.iter().map(|settled| settled.log.id()).collect();
    let groups = sends.calls.slowest_groups(&step_context(), &ids).await;
    let mut deletions = Vec::new();
    for settled in found {
        let id = settled.log.id();
        let committed = match &groups {
            Ok(groups) => groups.get(&id).map(|(offset, _)| *offset),
            Err(error) => {
                tracing::debug!(partition = %id, %error, "cannot ask the groups, so any may need the records");
                Some(Offset(0))
            }
        };
        deletions.push(async move { (id, Box::pin(free(sends, settled, committed)).await) });
    }
    for (id, result) in stream::iter(deletions).buffer_unordered(CONCURRENCY).collect::<Vec<_>>().await {
        match result {
            Ok(is_done) => done.extend(is_done.then_some(id)),
            Err(error) => failed(id, error),
        }
    }
    done
}

/// `None` if the topic has no queue, or no longer deletes on acknowledgement.
async fn ask_queues(
    sends: &Sends,
    log: &Arc<PartitionLog>,
    limit: Offset,
) -> Result<Option<Settled>, RequestError> {
    let (ctx, id) = (&step_context(), log.id());
    // A queue that was created before this point keeps everything that it has not read.
    sends.metadata.refresh_metadata(ctx).await?;
    let Some(name) =
        sends.metadata.live_topic_name(id.topic).filter(|_| sends.catalog.deletes_on_ack(id.topic))
    else {
        return Ok(None);
    };
    let (topic, end) = (sends.metadata.topic(&name)?, log.high_watermark().min(limit));
    let queues = sends.unsettled(ctx, id, Cause::Acknowledgement).await?;
    let Some(from) = queues.iter().map(|queue| queue.from).min() else { return Ok(None) };
    let needed = queues.into_iter().flat_map(|queue| queue.runs).collect();
    Ok(Some(Settled { log: log.clone(), topic, limit, needed, end: end.min(from) }))
}

/// `committed` is the position of the slowest group. Returns whether a later check with this limit would free nothing more,
/// unless something changes.
async fn free(sends: &Sends, settled: Settled, committed: Option<Offset>) -> Result<bool, RequestError> {
    let Settled { ref log, topic, limit, needed, mut end } = settled;
    let failed = |e| sends.ownership.read_error(&topic, log.id(), &e);
    let unneeded_end = end;
    if let Some(committed) = committed.filter(|committed| *committed < end) {
        end = end.min(sends.kept_for_group(log, committed).await.map_err(failed)?);
    }
    // A new owner rebuilds the deduplication window from the log.
    if let Some(window_ms) = sends.catalog.longest_window(&topic) {
        let since_ms = sends.node.now_ms().saturating_sub_unsigned(window_ms);
        end = end.min(window::appended_after(log, since_ms).await.map_err(failed)?);
    } else if end > log.log_start() && !is_full(sends, log) {
        sends.load_implicit_window(log).await;
    }
    let Some(permit) = permit(sends, log) else { return Ok(false) };
    let floor = needed.iter().map(|run| run.start).fold(end, Offset::min);
    if floor > log.log_start() {
        log.advance_log_start(floor, permit).await.map_err(failed)?;
    }
    let has_rewritten = floor < end && log.retain(needed.clone(), end, permit).await.map_err(failed)?;
    let is_erasing = limit == WHOLE && log.erase_unneeded(needed, end, permit).await.map_err(failed)?;
    Ok(end == unneeded_end && !has_rewritten && !is_erasing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_ledgers_are_checked_soon_and_the_last_one_rarely() {
        let start = Instant::now();
        let mut schedule = Schedule::new(start, None);
        let mut due = |seconds, last_ledger| {
            schedule
                .due(start + Duration::from_secs(seconds), Offset(5), Offset(last_ledger), false)
                .map(|limit| limit.0)
        };
        assert_eq!([due(0, 5), due(100, 5), due(102, 9), due(104, 9)], [None, None, Some(9), Some(9)]);
        assert_eq!([due(106, 9), due(107, 12), due(300, 12)], [None, Some(12), Some(i64::MAX)]);
    }

    #[test]
    fn an_idle_partition_is_visited_rarely_unless_it_is_full() {
        let start = Instant::now();
        let schedule = Schedule::new(start, None);
        let pause = |seconds, is_full| {
            let now = start + Duration::from_secs(seconds);
            (schedule.next_visit(now, is_full) - now).as_secs()
        };
        assert_eq!([pause(0, false), pause(10, false), pause(200, false), pause(200, true)], [0, 5, 30, 0]);
    }

    #[test]
    fn on_full_disks_the_last_ledger_is_checked_soon() {
        let start = Instant::now();
        let mut schedule = Schedule::new(start, None);
        let due = [2, 4, 6, 8].map(|seconds| {
            schedule.due(start + Duration::from_secs(seconds), Offset(5), Offset(5), true).is_some()
        });
        assert_eq!(due, [false, true, false, true]);
    }
}
