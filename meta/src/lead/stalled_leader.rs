//! A leader whose disk has stalled hands over.
//!
//! Raft commits without the leader's own disk while all followers work, so nothing else would end its term until its queue is full.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use tidemill_types::disk::DiskCondition;

use super::handover::hand_over_to;
use crate::{node::Node, service::peers, types::NodeId};

const INTERVAL: Duration = Duration::from_secs(2);

/// Runs until it is dropped.
pub(super) async fn run(node: &Arc<Node>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        if node.watchdog.condition() != DiskCondition::Stalled || node.has_lost_the_lead() {
            continue;
        }
        if let Some(to) = successor(node).await {
            tracing::warn!(
                to,
                "the leader's disk has stalled, and other voters work; transferring the leadership"
            );
            hand_over_to(node, to).await;
        }
    }
}

/// The working voter with the longest log. `None` if the working ones are no majority, because they could not elect it.
async fn successor(node: &Node) -> Option<NodeId> {
    let membership = node.raft.server_metrics().borrow_watched().membership_config.clone();
    let requests = membership.voter_ids().filter(|id| *id != node.id).map(|id| {
        let address = node.book.address(id, membership.get_node(&id).map_or("", |peer| &peer.address));
        async move {
            let status = peers::status_of(node, &address).await.ok()?;
            let is_working = DiskCondition::from(status.disk()) == DiskCondition::Working;
            (status.node == id && is_working).then_some((status.last_log, id))
        }
    });
    let working: Vec<(u64, NodeId)> = join_all(requests).await.into_iter().flatten().collect();
    let is_majority = 2 * working.len() > membership.voter_ids().count();
    working.into_iter().max().filter(|_| is_majority).map(|(_, id)| id)
}
