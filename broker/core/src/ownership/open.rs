//! Opens one partition that was acquired.

use std::{sync::Arc, time::Duration};

use tidemill_meta_client::Session;
use tidemill_partition_log::{LogState, PartitionLog};
use tidemill_types::{Epoch, Owner, PartitionId, TopicConfig, meta::PartitionView};
use tokio::time::Instant;

use crate::broker::Broker;

/// How long one take-over counts against the bound of those that run at once. One that takes longer (bookies are down)
/// goes on beside the others.
const SLOW_TAKEOVER: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Reads the partition's records after the `Acquire` and takes its log over. Returns when it serves.
pub(super) async fn open(
    broker: Arc<Broker>,
    session: Session,
    (id, epoch): (PartitionId, Epoch),
    since: Instant,
    config: Arc<TopicConfig>,
) {
    let owner = Owner { broker: broker.member, session: session.id() };
    match read(&broker, id).await {
        // Only this session, in this epoch: an epoch that was given up meanwhile is not served again.
        Some(view) if view.partition.epoch == epoch && view.partition.owner == Some(owner) => {
            let log = PartitionLog::open(broker.logs.clone(), view, epoch, config);
            if broker.owned.opened(id, &log) {
                // Ends with the log, whatever becomes of it.
                let report = tokio::spawn(ready(broker.clone(), log, since));
                if tokio::time::timeout(SLOW_TAKEOVER, report).await.is_err() {
                    tracing::warn!(partition = %id, "the takeover is slow and continues in the background");
                }
            } else {
                log.abandon();
            }
        }
        _ => broker.owned.remove_epoch(id, epoch),
    }
}

async fn ready(broker: Arc<Broker>, log: Arc<PartitionLog>, since: Instant) {
    let state = log.ready().await;
    if state == LogState::Serving {
        broker.metrics.take_overs.inc();
        broker.metrics.take_over_duration.observe(since.elapsed().as_secs_f64());
    }
    // Those who wait for the partition look again.
    broker.owned.touch();
}

/// A linearizable read, again and again: this task is ended with the session.
async fn read(broker: &Broker, id: PartitionId) -> Option<PartitionView> {
    loop {
        match broker.logs.meta.partition(id).await {
            Ok(view) => return view,
            Err(error) => {
                tracing::warn!(partition = %id, %error, "cannot read the partition's metadata; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}
