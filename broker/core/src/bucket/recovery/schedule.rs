//! Decides when the next recovery point is due, and takes it.

use std::{convert::Infallible, sync::Arc, time::Duration};

use tidemill_offload::PointKey;
use tidemill_partition_log::tier;
use tidemill_types::{Offset, units::Unit};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    Recovery,
    cut::Ends,
    steps::{HOLD_LEASE, Hold, Peer, Release, Status},
};
use crate::{bucket::Bucket, routing::Target};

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
const METRICS_INTERVAL: Duration = Duration::from_secs(1);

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
    tokio::join!(take_points(&recovery, bucket), update_metrics(&recovery, bucket));
}

/// It runs on its own, because an attempt lasts for as long as its uploads do.
async fn update_metrics(recovery: &Recovery, bucket: &Bucket) {
    loop {
        sleep(METRICS_INTERVAL).await;
        let status = recovery.offload.recovery_status(bucket);
        recovery.offload.node.metrics().bucket.note_recovery(&status);
    }
}

async fn take_points(recovery: &Recovery, bucket: &Bucket) {
    let (interval, requests) = (recovery.offload.catalog_interval(), &bucket.point_requests);
    let mut made = requests.made.subscribe();
    let (mut saved, mut handled, mut failures) = (None, 0, 0_u32);
    loop {
        let number = *made.borrow_and_update();
        let mut pause = interval.min(CHECK_INTERVAL);
        match Box::pin(recovery.advance(bucket, &mut saved, number > handled)).await {
            Ok(is_saved) => {
                (handled, failures) = (number, 0);
                if is_saved {
                    requests.served.send_replace(number);
                }
            }
            Err(why) => {
                tracing::debug!(why, "cannot take a recovery point yet");
                bucket.health.lock().recovery.wait_for(why);
                failures = failures.saturating_add(1);
                if failures <= QUICK_RETRIES {
                    pause = pause.min(RETRY_DELAY * failures);
                } else {
                    handled = number;
                }
            }
        }
        tokio::select! {
            biased;
            _requested = made.changed() => failures = 0,
            () = sleep(pause) => {}
        }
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
        if !self.offload.has_recovery_points().await.map_err(|e| e.to_string())? {
            postpone("recovery points need feature level 12".to_owned());
            return Ok(false);
        }
        let previous = bucket.store.latest_point().await.map_err(|e| e.to_string())?;
        bucket.health.lock().recovery.point_ms = previous.map(|key| key.time_ms);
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
            taken = self.take(bucket, &peers, id, previous) => taken,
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
    ) -> Result<(i64, Ends), String> {
        let mut cut = Box::pin(self.take_cut(peers, id)).await?;
        Box::pin(self.save(bucket, &mut cut, previous)).await?;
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
        (last.began.elapsed() < Duration::from_millis(wait_ms)).then(|| {
            let wait = Unit::Millis.format(wait_ms);
            format!("topic {} has new records, which wait for up to {wait} (offload.max.wait.ms)", topic.name)
        })
    }
}
