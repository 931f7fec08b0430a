//! Turns Raft's timer off while it has no work.

use openraft::async_runtime::WatchReceiver;

use crate::types::Raft;

/// The timer sends a leader's heartbeats, which a leader without other members does not need.
pub(crate) async fn run(raft: Raft) {
    let mut metrics = raft.server_metrics();
    loop {
        let leads_alone = {
            let m = metrics.borrow_watched();
            m.state.is_leader() && m.membership_config.nodes().map(|(id, _)| *id).eq([m.id])
        };
        raft.runtime_config().tick(!leads_alone);
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
