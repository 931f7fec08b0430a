//! A leader that is told to stop hands over first: the others need not wait for an election time-out.

use std::{sync::Arc, time::Duration};

use openraft::async_runtime::WatchReceiver;

use crate::{node::Node, types::NodeId};

/// The others elect one by themselves when it takes longer.
const PATIENCE: Duration = Duration::from_millis(500);

/// Makes the voter that has most of the log the leader, when this member leads and there is one. Best effort.
pub(crate) async fn hand_over(node: &Arc<Node>) {
    if let Some(to) = successor(node) {
        hand_over_to(node, to).await;
    }
}

/// Asks the voter `to` to take the leadership over. Best effort.
pub(super) async fn hand_over_to(node: &Node, to: NodeId) {
    // Raft takes no request while it waits for a disk that hangs.
    if !matches!(tokio::time::timeout(PATIENCE, node.raft.trigger().transfer_leader(to)).await, Ok(Ok(()))) {
        return;
    }
    let mut metrics = node.raft.server_metrics();
    let handed = tokio::time::timeout(PATIENCE, metrics.wait_until(|m| !m.state.is_leader()));
    match handed.await {
        Ok(_) => tracing::info!(to, "leadership was transferred"),
        Err(_) => tracing::info!(to, "the leadership transfer timed out"),
    }
}

fn successor(node: &Arc<Node>) -> Option<NodeId> {
    let m = node.raft.metrics().borrow_watched().clone();
    if !m.state.is_leader() {
        return None;
    }
    let replicated = m.replication.unwrap_or_default();
    let stalled = node.duties.warnings.lock().stalled_voters.clone();
    m.membership_config
        .voter_ids()
        .filter(|id| *id != node.id && !stalled.contains(id))
        .max_by_key(|id| replicated.get(id).copied().flatten().map(|l| l.index))
}
