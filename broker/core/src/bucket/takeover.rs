//! O10: decides when the former writer of a prefix has stopped, and renews the stamp so that others see that this one has not.

use std::time::Duration;

use tidemill_broker_base::metadata::live_brokers;
use tidemill_offload::{CatalogKey, Stamp};
use tidemill_runtime::background::Next;
use tokio::time::Instant;

use super::{Bucket, Offload, catalog::CatalogError, fence::Fence};

/// The longest time between two renewals of the stamp.
pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// A writer counts as stopped after so many of its intervals, plus the margin.
const MISSED_RENEWALS: u32 = 3;
const MARGIN: Duration = Duration::from_secs(5);
/// The default catalog interval of the versions whose stamps name no interval.
const FORMER_INTERVAL: Duration = Duration::from_secs(60);
const MAX_INTERVAL: Duration = Duration::from_hours(24);
/// A longer gap between two reads counts only this much, because the store may have been down for the writer too.
const MAX_STEP: Duration = Duration::from_secs(5);

/// How long a stamp that is renewed at this interval must stay the same.
pub(super) fn required_silence(interval: Duration) -> Duration {
    interval.min(MAX_INTERVAL) * MISSED_RENEWALS + MARGIN
}

/// The interval of a writer that renews only with its catalogs, oldest first. The longest gap may be an outage.
pub(super) fn interval_of_catalogs(catalogs: &[CatalogKey]) -> Duration {
    let (mut longest, mut second) = (0, 0);
    for (earlier, later) in catalogs.iter().zip(catalogs.iter().skip(1)) {
        let gap = later.created_ms.abs_diff(earlier.created_ms);
        (longest, second) = (longest.max(gap), second.max(longest.min(gap)));
    }
    Duration::from_millis(second).max(FORMER_INTERVAL)
}

/// For how long this broker has seen the same stamp.
#[derive(Default)]
pub(super) struct Silence(Option<(Option<u64>, Instant, Duration)>);

impl Silence {
    /// Notes a read that returned this token, or no stamp.
    pub(super) fn observe(&mut self, token: Option<u64>) -> Duration {
        let same = self.0.filter(|(seen, ..)| *seen == token);
        let total = same.map_or(Duration::ZERO, |(_, at, total)| total + at.elapsed().min(MAX_STEP));
        self.0 = Some((token, Instant::now(), total));
        total
    }
}

/// Renews the stamp until the broker stops, also while the cluster is idle: a restored copy only reads the bucket, so nothing else
/// tells it that this cluster still runs.
pub(super) async fn keep_renewing(offload: &Offload, bucket: &Bucket) {
    let Some(fence) = bucket.fence.as_deref() else { return };
    let task =
        offload.node.background().task("bucket stamp").first_after(fence.interval).every(fence.interval);
    let renewer = Renewer { offload, bucket, fence, seen: None };
    task.run_with(renewer, |renewer| Box::pin(renewer.round())).await;
}

struct Renewer<'a> {
    offload: &'a Offload,
    bucket: &'a Bucket,
    fence: &'a Fence,
    seen: Option<Stamp>,
}

impl Renewer<'_> {
    /// It does not fail, because the monitor reports the bucket's problems.
    async fn round(&mut self) -> Next {
        if let Err(error) = self.renew().await {
            tracing::debug!(%error, "cannot renew the bucket's writer object");
        }
        Next::Interval
    }

    /// The first broker renews it, and any other does if the first has not.
    async fn renew(&mut self) -> Result<(), CatalogError> {
        let store = &self.bucket.store;
        if store.is_suspended() {
            return Ok(());
        }
        let stamp = store.stamp().await?;
        let is_stale = stamp == self.seen;
        self.seen = stamp;
        let is_first =
            live_brokers(&self.offload.metadata.mirror().table()).all(|m| self.offload.node.member() <= m.id);
        self.bucket.health.lock().unchanged.is_stamp_stuck = is_first && is_stale;
        if is_first || is_stale {
            store.probe().await?;
            self.fence.renew(store).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::Revision;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn silence_counts_only_while_the_same_stamp_is_read() {
        let (mut silence, second) = (Silence::default(), Duration::from_secs(1));
        assert_eq!(silence.observe(Some(1)), Duration::ZERO);
        tokio::time::advance(2 * second).await;
        assert_eq!(silence.observe(Some(1)), 2 * second);
        tokio::time::advance(600 * second).await;
        assert_eq!(silence.observe(Some(1)), 2 * second + MAX_STEP);
        assert_eq!(silence.observe(Some(2)), Duration::ZERO);
    }

    #[test]
    fn the_interval_of_an_earlier_version_comes_from_its_catalogs_without_one_outage() {
        let interval = |minutes: &[i64]| {
            let key = |minute: &i64| CatalogKey::new(minute * 60_000, Revision(1));
            interval_of_catalogs(&minutes.iter().map(key).collect::<Vec<_>>())
        };
        assert_eq!(interval(&[]), FORMER_INTERVAL);
        assert_eq!(interval(&[0, 1, 900, 901]), FORMER_INTERVAL);
        assert_eq!(interval(&[0, 10, 10, 20, 20]), Duration::from_mins(10));
    }
}
