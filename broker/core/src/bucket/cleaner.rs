//! Deletes the objects that are no longer needed. The live broker with the lowest id does it for the cluster.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemill_broker_base::{config::BrokerConfig, metadata::live_brokers};
use tidemill_offload::{PointKey, StoreError};
use tidemill_partition_log::tier::{self, Leftover, TierConfig, TierError};
use tidemill_runtime::{background::Next, retry::Backoff};
use tidemill_types::{
    Revision, TopicId,
    erasure::ErasureTime,
    gate::Permit,
    tier::{Garbage, TierKey},
};

use super::{Bucket, Offload, catalog::CatalogError, fence};

/// The orphan scan lists the whole bucket, so it is rare. The first one is early enough for a broker that restarts daily.
const FIRST_SCAN: Duration = Duration::from_hours(1);
const SCAN_INTERVAL: Duration = Duration::from_hours(24);
const SCAN_RETRY: Backoff = Backoff::new(Duration::from_mins(2), FIRST_SCAN);
/// O9: a broker deletes nothing in its first rounds. If it runs on a copy, the original needs that long to notice and object.
const WAITING_ROUNDS: u32 = 3;

/// For each purged topic that has garbage, a revision at which it was known to be gone.
type Purged = BTreeMap<TopicId, Revision>;

/// Deleting waits for a catalog, so there is no use in looking more often than catalogs are written.
fn interval(config: &BrokerConfig) -> Duration {
    config.catalog_interval().min(TierConfig::default().garbage_delay)
}

/// `time`, or less if an orphan may have deleted records that the erasure time covers.
fn for_orphans(config: &BrokerConfig, time: Duration) -> Duration {
    config.erasure().map(ErasureTime::wait).map_or(time, |wait| time.min(wait))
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
            orphan_age: for_orphans(config, TierConfig::default().orphan_age),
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
    let tasks = offload.node.background();
    let interval = interval(offload.node.config());
    let garbage = tasks.task("bucket garbage").first_after(interval * WAITING_ROUNDS).every(interval);
    let [first, every] = [FIRST_SCAN, SCAN_INTERVAL].map(|time| for_orphans(offload.node.config(), time));
    let orphans = tasks.task("bucket orphans").first_after(first).every(every);
    tokio::join!(
        garbage
            .backoff(Backoff::new(interval / 8, interval))
            .run_with((&*offload, bucket, Purged::new()), |(offload, bucket, purged)| Box::pin(
                delete_garbage(offload, bucket, purged)
            ),),
        orphans.backoff(SCAN_RETRY).run(|| delete_orphans(&offload, bucket)),
    );
}

async fn delete_orphans(offload: &Offload, bucket: &Bucket) -> Result<Next, TierError> {
    let later = Next::After(for_orphans(offload.node.config(), FIRST_SCAN));
    if !is_cleaner(offload) || bucket.store.is_suspended() {
        return Ok(later);
    }
    let Some(permit) = permit_sweep(offload).await? else { return Ok(later) };
    check_exclusive(bucket).await?;
    offload.ownership.logs().tier.delete_orphans(|key| bucket.is_protected(key), permit).await?;
    Ok(Next::Interval)
}

/// While anything is held, nobody has confirmed that the restored metadata names all that is needed.
async fn permit_sweep(offload: &Offload) -> Result<Option<Permit>, StoreError> {
    let held = offload.metadata.client().has_holds().await;
    held.map(|is_held| offload.ownership.logs().tier.permit_sweep(is_held))
        .map_err(|error| StoreError::Unavailable(format!("cannot tell whether anything is held: {error}")))
}

fn is_cleaner(offload: &Offload) -> bool {
    let table = offload.metadata.mirror().table();
    live_brokers(&table).map(|m| m.id).min() == Some(offload.node.member())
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

/// O11: while a recovery point from before a restore is kept, it may need any manifest, and any ledger below the returned ID.
/// The points are released once no hold is left.
async fn kept_below(offload: &Offload, bucket: &Bucket) -> Result<Option<u64>, TierError> {
    let kept = bucket.store.kept_points().await?;
    let Some(newest) = kept.last() else { return Ok(None) };
    if permit_sweep(offload).await?.is_none() {
        return Ok(Some(newest.generation));
    }
    check_exclusive(bucket).await?;
    // That check may have completed a takeover, which holds everything.
    let Some(permit) = permit_sweep(offload).await? else { return Ok(Some(newest.generation)) };
    bucket.store.release_points(&kept, permit).await?;
    tracing::info!("no hold is left, so the recovery point from before the restore is no longer kept");
    Ok(None)
}

/// C5. Revisions start again after a restore of the quorum, so the time counts too.
fn is_before(garbage: &Garbage, point: PointKey) -> bool {
    garbage.revision <= point.revision && garbage.since_ms <= point.saved_ms
}

async fn delete_garbage(offload: &Offload, bucket: &Bucket, purged: &mut Purged) -> Result<(), TierError> {
    let (tier, metrics) = (&offload.ownership.logs().tier, &offload.node.metrics().tier);
    let leftover = if is_cleaner(offload) { tier.leftover().await? } else { Leftover::default() };
    metrics.note_leftover(leftover);
    if bucket.store.is_suspended() {
        return Ok(());
    }
    if leftover.objects == 0 && bucket.record.generation() > 0 && is_cleaner(offload) {
        kept_below(offload, bucket).await?;
    }
    if leftover.objects > 0
        && let Some(catalog) = bucket.store.latest_catalog().await?
    {
        check_exclusive(bucket).await?;
        let kept_below = kept_below(offload, bucket).await?;
        let (point, earlier) = (bucket.store.latest_point().await?, std::mem::take(purged));
        let permit = |garbage: &Garbage| {
            let (table, topic) = (offload.metadata.mirror().table(), garbage.key.partition.topic);
            // A restore takes its topics from the newest catalog, so the recovery point does not keep a purged one.
            let is_gone = table.revision() >= garbage.revision && table.topic(topic).is_none();
            let gone_since = earlier.get(&topic).copied().unwrap_or(table.revision());
            let is_purged = is_gone && *purged.entry(topic).or_insert(gone_since) <= catalog.revision;
            let is_held = table.topic(topic).is_some_and(|topic| topic.config.is_held());
            let is_kept = kept_below.is_some_and(|first| garbage.key.ledger.is_none_or(|id| id.0 < first));
            let is_unused = !is_kept
                && garbage.revision <= catalog.revision
                && (is_purged || point.is_none_or(|point| is_before(garbage, point)));
            if is_unused { tier.permit_sweep(is_held) } else { None }
        };
        tier.delete_garbage_if(Box::new(permit)).await?;
        metrics.note_leftover(tier.leftover().await?);
    }
    Ok(())
}
