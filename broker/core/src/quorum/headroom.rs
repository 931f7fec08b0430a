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
use tidemill_runtime::background::{Background, Next};
use tidemill_types::{BookieState, HEADROOM_LEVEL};
use tokio::sync::watch;

/// How often the level is read while it is too low and a bookie is read-only.
const INTERVAL: Duration = Duration::from_secs(2);

/// Keeps `allowed` current, and returns once it is true for good. It may start as true, because the quorum checks the level itself.
pub(super) async fn follow_level(
    background: Background,
    client: MetaClient,
    bookies: watch::Receiver<Arc<BookieTable>>,
    allowed: Arc<AtomicBool>,
) {
    let task = background.task("feature level for full disks").on_change(bookies.clone()).every(INTERVAL);
    let round = || async {
        if !bookies.borrow().iter().any(|bookie| bookie.state == BookieState::Ro) {
            return Ok(Next::Idle);
        }
        client.cluster_level().await.map(|level| {
            allowed.store(level >= HEADROOM_LEVEL, Ordering::Relaxed);
            if level >= HEADROOM_LEVEL { Next::Done } else { Next::Interval }
        })
    };
    task.run(round).await;
}
