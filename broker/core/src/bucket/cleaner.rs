//! Deletes the objects that are no longer needed. The live broker with the lowest id does it for the cluster.

use std::{sync::Arc, time::Duration};

use tidemill_partition_log::tier::{self, Leftover, TierConfig, TierError};
use tidemill_types::{MemberRole, tier::TierKey};
use tokio::time::{Instant, sleep};

use super::{Bucket, Offload};
use crate::config::BrokerConfig;

/// The orphan scan lists the whole bucket, so it is rare. The first one is early enough for a broker that restarts daily.
const FIRST_SCAN: Duration = Duration::from_hours(1);
const SCAN_INTERVAL: Duration = Duration::from_hours(24);

/// Deleting waits for a catalog, so there is no use in looking more often than catalogs are written.
fn interval(config: &BrokerConfig) -> Duration {
    Duration::from_millis(config.offload_catalog_ms).min(TierConfig::default().garbage_delay)
}

impl Bucket {
    /// The bucket as partition logs use it.
    pub(crate) fn for_logs(&self, config: &BrokerConfig) -> tier::Bucket {
        let config = TierConfig {
            deletion_lag: Duration::from_millis(config.offload_deletion_lag_ms),
            max_wait: Duration::from_millis(config.offload_max_wait_ms),
            min_free_bytes: config.offload_min_free_bytes,
            collapse_after: config.offload_collapse_after,
            garbage_delay: interval(config),
            ..TierConfig::default()
        };
        tier::Bucket { store: self.store.clone(), cache: self.cache.clone(), config }
    }

    /// A quorum that was restored from a backup does not know the objects that were uploaded after it. They may be the only
    /// copy of their records.
    fn is_protected(&self, key: &TierKey) -> bool {
        match key.ledger {
            Some(ledger) => self.record.is_unknown(ledger) || self.record.is_from_backup(ledger),
            None => !self.record.skipped.is_empty(),
        }
    }
}

/// Runs until the broker stops.
pub(crate) async fn run(offload: Arc<Offload>) {
    let Some(bucket) = offload.bucket.as_ref().filter(|bucket| bucket.store.is_writable()) else { return };
    let mut scan_at = Instant::now() + FIRST_SCAN;
    let mut failing = false;
    loop {
        sleep(interval(offload.node.config())).await;
        if !is_cleaner(&offload) {
            offload.node.metrics().tier.note_leftover(Leftover::default());
            continue;
        }
        let result = delete_garbage(&offload, bucket).await;
        if let Some(error) = result.as_ref().err().filter(|_| !failing) {
            tracing::warn!(%error, "cannot delete objects that are no longer needed; will retry");
        }
        failing = result.is_err();
        if !failing && Instant::now() >= scan_at {
            let scanned = offload.ownership.logs().tier.delete_orphans(|key| bucket.is_protected(key)).await;
            scan_at = Instant::now() + if scanned.is_ok() { SCAN_INTERVAL } else { FIRST_SCAN };
            if let Err(error) = scanned {
                tracing::warn!(%error, "cannot scan the bucket for orphans; will retry");
            }
        }
    }
}

fn is_cleaner(offload: &Offload) -> bool {
    let table = offload.metadata.mirror().table();
    let live = table.members_of(MemberRole::Broker).filter(|m| m.session.is_some());
    live.map(|m| m.id).min() == Some(offload.node.member())
}

async fn delete_garbage(offload: &Offload, bucket: &Bucket) -> Result<(), TierError> {
    let (tier, metrics) = (&offload.ownership.logs().tier, &offload.node.metrics().tier);
    let leftover = tier.leftover().await?;
    metrics.note_leftover(leftover);
    if leftover.objects > 0
        && let Some(catalog) = bucket.store.latest_catalog().await?
    {
        tier.delete_garbage(catalog.revision).await?;
        metrics.note_leftover(tier.leftover().await?);
    }
    Ok(())
}
