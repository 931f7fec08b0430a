//! Opens one partition that was acquired.

use std::{sync::Arc, time::Duration};

use tidemill_meta_client::Session;
use tidemill_partition_log::{LogState, PartitionLog};
use tidemill_runtime::retry::Backoff;
use tidemill_types::{Epoch, Owner, PartitionId, TopicConfig, meta::PartitionView};
use tokio::time::Instant;

use super::Ownership;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
/// The most partitions whose metadata a broker reads at once. When many brokers open partitions together, their renewals wait behind
/// these reads in the quorum.
pub(super) const MAX_READS: usize = 32;

/// Reads the partition's records after the `Acquire` and takes its log over. Returns when it serves, however slow that is,
/// or when an attempt has failed: a partition whose bookies are down must not keep the others from being opened.
pub(super) async fn open(
    ownership: Arc<Ownership>,
    session: Session,
    (id, epoch): (PartitionId, Epoch),
    since: Instant,
    config: Arc<TopicConfig>,
) {
    let owner = Owner { broker: ownership.node.member(), session: session.id() };
    match read(&ownership, id).await {
        // Only this session, in this epoch: an epoch that was given up meanwhile is not served again.
        Some(view) if view.partition.epoch == epoch && view.partition.owner == Some(owner) => {
            let log = PartitionLog::open(ownership.logs.clone(), view, epoch, config);
            if ownership.owned.opened(id, &log) {
                // Maintenance may have looked for the log before it was in the table.
                log.maintain_soon();
                // Ends with the log, whatever becomes of it.
                tokio::spawn(ready(ownership.clone(), log.clone(), since));
                log.first_attempt().await;
            } else {
                log.abandon();
            }
        }
        _ => ownership.owned.remove_epoch(id, epoch),
    }
}

async fn ready(ownership: Arc<Ownership>, log: Arc<PartitionLog>, since: Instant) {
    let state = log.taken_over().await;
    if state == LogState::Serving {
        ownership.node.metrics().take_overs.inc();
        ownership.node.metrics().take_over_duration.observe(since.elapsed().as_secs_f64());
    }
    // Those who wait for the partition look again.
    ownership.owned.touch();
}

/// A linearizable read, again and again: this task is ended with the session.
async fn read(ownership: &Ownership, id: PartitionId) -> Option<PartitionView> {
    let _slot = ownership.metadata_reads.acquire().await.ok()?;
    let mut backoff = BACKOFF.start();
    loop {
        match ownership.logs.meta.partition(id).await {
            Ok(view) => return view,
            Err(error) => {
                tracing::warn!(partition = %id, %error, "cannot read the partition's metadata; retrying");
                backoff.pause().await;
            }
        }
    }
}
