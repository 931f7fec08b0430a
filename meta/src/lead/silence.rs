//! When most sessions fall silent together, the leader checks whether it is the one that cannot be reached.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::hand_over;
use crate::{node::Node, service::peers};

/// A member hands over for this reason at most this often. Each new leader restarts all session timeouts, so a check that fails on every
/// member must not keep dead sessions alive.
const HANDOVER_EVERY: Duration = Duration::from_secs(60);

/// Transfers the leadership if no follower can forward a request to this member. Otherwise the silent members could have used a follower
/// too, so the fault is theirs, and their sessions expire when the keeper's grace period ends.
pub(super) async fn run(node: &Arc<Node>) {
    loop {
        node.duties.most_are_silent().await;
        tracing::warn!(
            sessions = node.duties.spared(),
            "most sessions fell silent together; waiting two more session timeouts before they expire"
        );
        let last_handover = *node.duties.last_handover.lock();
        let may_hand_over = last_handover.is_none_or(|at| at.elapsed() >= HANDOVER_EVERY);
        if may_hand_over && is_unreachable(node).await && node.duties.spared() > 0 {
            tracing::warn!("no follower can reach this leader; transferring the leadership");
            *node.duties.last_handover.lock() = Some(Instant::now());
            hand_over(node).await;
        }
    }
}

/// Whether there are other voters, and none of them can forward a request to this member.
async fn is_unreachable(node: &Node) -> bool {
    let membership = node.raft.server_metrics().borrow_watched().membership_config.clone();
    let mut checks = FuturesUnordered::new();
    for id in membership.voter_ids().filter(|id| *id != node.id) {
        let known = membership.get_node(&id).map(|peer| peer.address.as_str()).unwrap_or_default();
        checks.push(peers::read_through(node, node.book.address(id, known)));
    }
    let has_followers = !checks.is_empty();
    while let Some(checked) = checks.next().await {
        match checked {
            Ok(()) => return false,
            Err(why) => tracing::debug!(why, "a follower cannot reach this leader"),
        }
    }
    has_followers
}
