//! Decides when the next recovery point is due, and takes it.

use std::{convert::Infallible, sync::Arc, time::Duration};

use tidemill_broker_base::routing::Target;
use tidemill_offload::PointKey;
use tidemill_partition_log::tier;
use tidemill_runtime::background::Next;
use tidemill_types::{Offset, erasure::ErasureTime, units::Unit};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    Ended, Recovery,
    cut::Ends,
    steps::{HOLD_LEASE, Hold, Peer, Release, Status},
};
use crate::bucket::Bucket;

/// Longest time between two looks at the recovery point.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Partitions are briefly unavailable at every restart, so the first failures are retried soon. Later ones are not, because
/// each attempt pauses commits.
const QUICK_RETRIES: u32 = 8;
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The rest after a slow recovery point is one catalog interval, but long enough for every partition to start a compaction.
const MIN_REST: Duration = Duration::from_secs(2);
/// C4: a hold is renewed for this long, so that an outage of the bucket does not stop compaction.
const MAX_HOLD: Duration = Duration::from_mins(10);

/// The last recovery point that this broker saved.
struct Saved {
    began: Instant,
    /// The next one is not begun earlier, so that compaction gets its turn.
    rest_until: Instant,
    ends: Ends,
}

/// Runs until the broker stops.
pub(crate) async fn run(recovery: Arc<Recovery>) {
    let Ok(bucket) = recovery.offload.writable_bucket() else { return };
    let made = bucket.point_requests.made.subscribe();
    let task = recovery.offload.node.background().task("recovery points").on_change(made);
    let schedule = Schedule { recovery: &recovery, bucket, saved: None, seen: 0, handled: 0, failures: 0 };
    task.run_with(schedule, |schedule| Box::pin(schedule.round())).await;
}

struct Schedule<'a> {
    recovery: &'a Recovery,
    bucket: &'a Bucket,
    saved: Option<Saved>,
    /// The numbers of the newest request, and of the newest that needs no further attempt.
    seen: u64,
    handled: u64,
    failures: u32,
}

impl Schedule<'_> {
    /// It does not fail, because a recovery point is a problem only once it has stalled.
    async fn round(&mut self) -> Next {
        let requests = &self.bucket.point_requests;
        let number = *requests.made.borrow();
        if std::mem::replace(&mut self.seen, number) != number {
            self.failures = 0;
        }
        let mut pause = self.recovery.offload.catalog_interval().min(CHECK_INTERVAL);
        match Box::pin(self.recovery.advance(self.bucket, &mut self.saved, number > self.handled)).await {
            Ok(is_saved) => {
                self.handled = number;
                self.failures = 0;
                if is_saved {
                    requests.ended.send_replace(Ended { requests: number, is_saved: true });
                }
            }
            Err(why) => {
                tracing::debug!(why, "cannot take a recovery point yet");
                self.bucket.health.lock().recovery.wait_for(why);
                self.failures = self.failures.saturating_add(1);
                if self.failures <= QUICK_RETRIES {
                    pause = pause.min(RETRY_DELAY * self.failures);
                } else {
                    self.handled = number;
                    requests.ended.send_replace(Ended { requests: number, is_saved: false });
                }
            }
        }
        Next::After(pause)
    }
}

impl Recovery {
    /// Saves a recovery point if one is due or requested, and returns whether it did. An error says what holds it back.
    async fn advance(
        &self,
        bucket: &Bucket,
        saved: &mut Option<Saved>,
        is_requested: bool,
    ) -> Result<bool, String> {
        let postpone = |why: String| bucket.health.lock().recovery.postpone(why);
        let previous = bucket.store.latest_point().await.map_err(|e| e.to_string())?;
        bucket.health.lock().recovery.point_ms = previous.map(|key| key.time_ms);
        if bucket.store.is_suspended() {
            postpone("the cluster only reads the bucket".to_owned());
            return Ok(false);
        }
        let peers = self.peers();
        let first = peers.first().ok_or("no broker has a session with the metadata quorum")?;
        if !is_requested && first.target != Target::Local {
            return self.follow(bucket, first).await.map(|()| false);
        }
        // Without a recovery point in the bucket, the one that this broker remembers is of no use.
        if let Some(last) = saved.as_ref().filter(|_| !is_requested && previous.is_some()) {
            if Instant::now() < last.rest_until {
                return Ok(false);
            }
            if let Some(why) = self.reason_to_wait(last, &self.ends(&peers).await?) {
                postpone(why);
                return Ok(false);
            }
        }
        bucket.health.lock().recovery.begin();
        bucket.store.probe().await.map_err(|e| e.to_string())?;
        let (id, began) = (Uuid::new_v4().as_u64_pair().1, Instant::now());
        let taken = tokio::select! {
            biased;
            taken = self.take(bucket, &peers, id, previous, is_requested) => taken,
            never = self.renew_hold(&peers, id) => match never {},
        };
        if let Err(why) = self.ask_all(&peers, Release(id)).await {
            tracing::debug!(why, "cannot end the hold of a recovery point; it will expire");
        }
        let (time_ms, ends) = taken?;
        let rest = began.elapsed().min(self.offload.catalog_interval().max(MIN_REST));
        let rest_until = (Instant::now() + rest).max(began + self.offload.catalog_interval());
        *saved = Some(Saved { began, rest_until, ends });
        bucket.health.lock().recovery.point_ms = Some(time_ms);
        postpone(String::new());
        Ok(true)
    }

    async fn take(
        &self,
        bucket: &Bucket,
        peers: &[Peer],
        id: u64,
        previous: Option<PointKey>,
        is_requested: bool,
    ) -> Result<(i64, Ends), String> {
        let mut cut = Box::pin(self.take_cut(peers, id)).await?;
        Box::pin(self.save(bucket, &mut cut, previous, is_requested)).await?;
        Ok((cut.point.time_ms, cut.ends))
    }

    async fn renew_hold(&self, peers: &[Peer], id: u64) -> Infallible {
        let began = Instant::now();
        while began.elapsed() + HOLD_LEASE < MAX_HOLD {
            sleep(HOLD_LEASE / 3).await;
            if let Err(why) = self.ask_all(peers, Hold(id)).await {
                tracing::debug!(why, "cannot renew the hold of a recovery point");
            }
        }
        std::future::pending().await
    }

    /// Copies the status of the broker that takes the recovery points.
    async fn follow(&self, bucket: &Bucket, first: &Peer) -> Result<(), String> {
        let status = self.ask(&first.target, Status).await;
        let (due_ms, why) = status.map_err(|e| format!("broker {}: {e}", first.name))?;
        let progress = &mut bucket.health.lock().recovery;
        match due_ms.map(Duration::from_millis) {
            Some(due_for) => {
                let now = Instant::now();
                progress.waiting = Some((now.checked_sub(due_for).unwrap_or(now), why));
            }
            None => progress.postpone(why),
        }
        Ok(())
    }

    /// A recovery point seals every ledger with new records. So it is due after the shortest `offload.max.wait.ms` among the
    /// topics that have any, and at once if none has.
    fn reason_to_wait(&self, last: &Saved, ends: &Ends) -> Option<String> {
        let (table, default_ms) =
            (self.offload.metadata.mirror().table(), self.offload.node.config().offload_max_wait_ms);
        let changed = ends
            .values()
            .filter(|now| now.end > last.ends.get(&now.partition).map_or(Offset(0), |then| then.end));
        let topics = changed.filter_map(|now| table.topic(now.partition.topic));
        let (wait_ms, topic) = topics
            .filter(|topic| !topic.name.is_internal() && tier::is_enabled(&topic.config))
            .map(|topic| {
                (topic.config.settings.parse::<u64>("offload.max.wait.ms").unwrap_or(default_ms), topic)
            })
            .min_by_key(|(wait_ms, _)| *wait_ms)?;
        // Objects are deleted only after a recovery point.
        let wait = ErasureTime::limit(self.offload.node.config().erasure(), Duration::from_millis(wait_ms));
        (last.began.elapsed() < wait).then(|| {
            let wait = Unit::Millis.format(wait_ms);
            format!("topic {} has new records, which wait for up to {wait} (offload.max.wait.ms)", topic.name)
        })
    }
}
