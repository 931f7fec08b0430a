//! The recovery point as this broker knows it, and what holds the next one back.

use std::time::Duration;

use tidemill_partition_log::tier;
use tidemill_proto::v1::OffloadStatus;
use tokio::time::Instant;

use super::{Bucket, Health, Offload};

/// A recovery point may take this many catalog intervals, 15 minutes by default, before it counts as stalled.
const STALL_INTERVALS: u32 = 15;
/// Sealing and uploading take a few seconds however short the interval is.
const MIN_STALL: Duration = Duration::from_secs(20);
const MAX_EXCLUDED: usize = 100;

#[derive(Clone, Default)]
pub(super) struct Progress {
    /// The time of the newest recovery point in the bucket.
    pub(super) point_ms: Option<i64>,
    /// Since when the next one is due, and what it waits for.
    pub(super) waiting: Option<(Instant, String)>,
    /// Why the next one is not due yet, if it would include anything new.
    pub(super) postponed: String,
}

impl Progress {
    /// Notes a new reason without restarting the time.
    pub(super) fn wait_for(&mut self, why: String) {
        let since = self.waiting.as_ref().map_or_else(Instant::now, |(since, _)| *since);
        self.waiting = Some((since, why));
    }

    pub(super) fn is_stalled(&self, interval: Duration) -> bool {
        let limit = interval.saturating_mul(STALL_INTERVALS).max(MIN_STALL);
        self.waiting.as_ref().is_some_and(|(since, _)| since.elapsed() >= limit)
    }

    /// Notes that a recovery point is due, and keeps the reason why the last attempt failed.
    pub(super) fn begin(&mut self) {
        self.waiting.get_or_insert_with(|| (Instant::now(), "it is being taken".to_owned()));
    }

    /// Notes that no recovery point is due.
    pub(super) fn postpone(&mut self, why: String) {
        (self.waiting, self.postponed) = (None, why);
    }

    pub(super) fn held_back_by(&self) -> String {
        self.waiting.as_ref().map_or(&self.postponed, |(_, why)| why).clone()
    }
}

impl Offload {
    pub(super) fn catalog_interval(&self) -> Duration {
        self.node.config().catalog_interval()
    }

    /// The fields of the status that concern the recovery point.
    pub(super) fn recovery_status(&self, bucket: &Bucket) -> OffloadStatus {
        let Health { recovery: progress, unchanged, .. } = bucket.health.lock().clone();
        let table = self.metadata.mirror().table();
        let excluded = table.topics().filter(|t| !t.name.is_internal() && !tier::is_enabled(&t.config));
        OffloadStatus {
            recovery_point_ms: progress.point_ms.map_or(0, |ms| unchanged.confirmed_point.time_of(ms)),
            recovery_point_stalled: progress.is_stalled(self.catalog_interval()),
            recovery_point_held_back_by: progress.held_back_by(),
            excluded_topics: excluded.take(MAX_EXCLUDED).map(|t| t.name.to_string()).collect(),
            ..OffloadStatus::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_recovery_point_stalls_15_intervals_after_it_became_due_whatever_it_waits_for() {
        let (mut progress, minute) = (Progress::default(), Duration::from_secs(60));
        tokio::time::advance(100 * minute).await;
        assert!(!progress.is_stalled(minute));
        progress.wait_for("orders/0".to_owned());
        tokio::time::advance(14 * minute).await;
        progress.wait_for("orders/1".to_owned());
        assert!(!progress.is_stalled(minute));
        tokio::time::advance(minute).await;
        assert!(progress.is_stalled(minute));
        assert_eq!(progress.held_back_by(), "orders/1");
    }
}
