//! Opens one partition that was acquired.

use std::{sync::Arc, time::Duration};

use tidemill_meta_client::Session;
use tidemill_partition_log::{LogState, PartitionLog};
use tidemill_types::{Epoch, Owner, PartitionId, TopicConfig, meta::PartitionView};
use tokio::time::Instant;

use super::Ownership;

/// How long one take-over counts against the bound of those that run at once. One that takes longer (bookies are down)
/// goes on beside the others.
const SLOW_TAKEOVER: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Reads the partition's records after the `Acquire` and takes its log over. Returns when it serves.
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
                // Ends with the log, whatever becomes of it.
                let report = tokio::spawn(ready(ownership.clone(), log, since));
                if tokio::time::timeout(SLOW_TAKEOVER, report).await.is_err() {
                    tracing::warn!(partition = %id, "the takeover is slow and continues in the background");
                }
            } else {
                log.abandon();
            }
        }
        _ => ownership.owned.remove_epoch(id, epoch),
    }
}

async fn ready(ownership: Arc<Ownership>, log: Arc<PartitionLog>, since: Instant) {
    let state = log.ready().await;
    if state == LogState::Serving {
        ownership.node.metrics().take_overs.inc();
        ownership.node.metrics().take_over_duration.observe(since.elapsed().as_secs_f64());
    }
    // Those who wait for the partition look again.
    ownership.owned.touch();
}

/// A linearizable read, again and again: this task is ended with the session.
async fn read(ownership: &Ownership, id: PartitionId) -> Option<PartitionView> {
    loop {
        match ownership.logs.meta.partition(id).await {
            Ok(view) => return view,
            Err(error) => {
                tracing::warn!(partition = %id, %error, "cannot read the partition's metadata; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}
