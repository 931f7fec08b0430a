//! Finds out whether the cluster's feature level allows ledgers on read-only bookies.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tidemill_ledger::BookieTable;
use tidemill_meta_client::MetaClient;
use tidemill_types::{
    BookieState, HEADROOM_LEVEL,
    meta::{Answer, Query},
};
use tokio::sync::watch;

/// How often the level is read while it is too low and a bookie is read-only.
const INTERVAL: Duration = Duration::from_secs(2);

/// Keeps `allowed` current, and returns once it is true for good. It may start as true, because the quorum checks the level itself.
pub(super) async fn follow_level(
    client: MetaClient,
    mut bookies: watch::Receiver<Arc<BookieTable>>,
    allowed: Arc<AtomicBool>,
) {
    let has_read_only = |table: &Arc<BookieTable>| table.iter().any(|b| b.state == BookieState::Ro);
    loop {
        if bookies.wait_for(has_read_only).await.is_err() {
            return;
        }
        match client.read(&Query::Cluster).await {
            Ok((Answer::Cluster(cluster), _)) => {
                let is_allowed = cluster.feature_level >= HEADROOM_LEVEL;
                allowed.store(is_allowed, Ordering::Relaxed);
                if is_allowed {
                    return;
                }
            }
            Ok(_) => tracing::debug!("unexpected response to a read of the feature level; will retry"),
            Err(error) => tracing::debug!(%error, "cannot read the feature level; will retry"),
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
