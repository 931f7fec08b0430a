//! Deletes the objects that are no longer needed. The live broker with the lowest id does it for the cluster.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemill_offload::{PointKey, StoreError};
use tidemill_partition_log::tier::{self, Leftover, TierConfig, TierError};
use tidemill_types::{
    MemberRole, Revision, TopicId,
    tier::{Garbage, TierKey},
};
use tokio::time::{Instant, sleep};

use super::{Bucket, Offload, catalog::CatalogError, fence};
use crate::config::BrokerConfig;

/// The orphan scan lists the whole bucket, so it is rare. The first one is early enough for a broker that restarts daily.
const FIRST_SCAN: Duration = Duration::from_hours(1);
const SCAN_INTERVAL: Duration = Duration::from_hours(24);
/// O9: a broker deletes nothing in its first rounds. If it runs on a copy, the original needs that long to notice and object.
const WAITING_ROUNDS: u32 = 3;

/// For each purged topic that has garbage, a revision at which it was known to be gone.
type Purged = BTreeMap<TopicId, Revision>;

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
            lost_ledgers: self.lost_ledgers.clone(),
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
    let (mut failing, mut purged) = (false, Purged::new());
    sleep(interval(offload.node.config()) * (WAITING_ROUNDS - 1)).await;
    loop {
        sleep(interval(offload.node.config())).await;
        if !is_cleaner(&offload) {
            offload.node.metrics().tier.note_leftover(Leftover::default());
            continue;
        }
        let result = delete_garbage(&offload, bucket, &mut purged).await;
        if let Some(error) = result.as_ref().err().filter(|_| !failing) {
            tracing::warn!(%error, "cannot delete objects that are no longer needed; will retry");
        }
        failing = result.is_err();
        if !failing && Instant::now() >= scan_at {
            let scanned = match check_exclusive(bucket).await {
                Ok(()) => offload.ownership.logs().tier.delete_orphans(|key| bucket.is_protected(key)).await,
                Err(error) => Err(error.into()),
            };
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

/// O9: fails unless this is the only deployment of the cluster that uses the prefix.
async fn check_exclusive(bucket: &Bucket) -> Result<(), StoreError> {
    let checking = async {
        if let Some(fence) = &bucket.fence {
            fence.verify(&bucket.store).await?;
        }
        fence::check_no_conflict(&bucket.store).await
    };
    checking.await.map_err(|error| match error {
        CatalogError::Store(error) => error,
        other => StoreError::Unavailable(other.to_string()),
    })
}

/// C5. Revisions start again after a restore of the quorum, so the time counts too.
fn is_before(garbage: &Garbage, point: PointKey) -> bool {
    garbage.revision <= point.revision && garbage.since_ms <= point.saved_ms
}

async fn delete_garbage(offload: &Offload, bucket: &Bucket, purged: &mut Purged) -> Result<(), TierError> {
    let (tier, metrics) = (&offload.ownership.logs().tier, &offload.node.metrics().tier);
    let leftover = tier.leftover().await?;
    metrics.note_leftover(leftover);
    if leftover.objects > 0
        && let Some(catalog) = bucket.store.latest_catalog().await?
    {
        check_exclusive(bucket).await?;
        let (point, earlier) = (bucket.store.latest_point().await?, std::mem::take(purged));
        let is_unused = |garbage: &Garbage| {
            let (table, topic) = (offload.metadata.mirror().table(), garbage.key.partition.topic);
            // A restore takes its topics from the newest catalog, so the recovery point does not keep a purged one.
            let is_gone = table.revision() >= garbage.revision && table.topic(topic).is_none();
            let gone_since = earlier.get(&topic).copied().unwrap_or(table.revision());
            let is_purged = is_gone && *purged.entry(topic).or_insert(gone_since) <= catalog.revision;
            garbage.revision <= catalog.revision
                && (is_purged || point.is_none_or(|point| is_before(garbage, point)))
        };
        tier.delete_garbage_if(Box::new(is_unused)).await?;
        metrics.note_leftover(tier.leftover().await?);
    }
    Ok(())
}
