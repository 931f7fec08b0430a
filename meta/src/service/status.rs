//! `Status`: who this member is and what it sees; needs no leader.

use std::sync::Arc;

use openraft::{ServerState, async_runtime::WatchReceiver};
use tidemill_proto::meta::{LeaderHint, StatusResponse, Voter};
use tidemill_types::{ErrorCode, disk::DiskCondition};
use tonic::Status;

use super::refuse;
use crate::node::Node;

pub(super) async fn status(node: &Arc<Node>) -> Result<StatusResponse, Status> {
    let stopping = |e: &dyn std::fmt::Display| refuse(ErrorCode::NotReady, &e.to_string());
    // Raft serves no request while it writes a vote, and clients take a member for dead if its status is late.
    let has_members = node.raft.server_metrics().borrow_watched().membership_config.nodes().next().is_some();
    let initialized = has_members || node.raft.is_initialized().await.map_err(|e| stopping(&e))?;
    let mut m = node.raft.metrics().borrow_watched().clone();
    let has_lost_the_lead = m.state.is_leader() && node.has_lost_the_lead();
    if has_lost_the_lead {
        m.state = ServerState::Follower;
    }
    let role = match m.state {
        _ if !initialized => "uninitialized",
        ServerState::Learner => "learner",
        ServerState::Follower => "follower",
        ServerState::Candidate => "candidate",
        ServerState::Leader => "leader",
        ServerState::Shutdown => return Err(stopping(&"this member is stopping")),
    };
    let (leader, address) = node.leader();
    let condition = node.watchdog.condition();
    // The status must not wait for a disk that hangs.
    let (log_bytes, space) = if condition == DiskCondition::Working {
        let (disk, folder) = (node.disk.clone(), node.dir.join("log"));
        let (items, space) =
            tidemill_runtime::work::blocking(move || (disk.list(&folder), disk.space(&folder)))
                .await
                .map_err(|e| stopping(&e))?;
        (items.map_or(0, |items| items.iter().map(|i| i.len).sum()), space.ok())
    } else {
        (0, None)
    };
    let membership = &m.membership_config;
    let voters = membership
        .voter_ids()
        .map(|id| {
            let peer = membership.get_node(&id).cloned().unwrap_or_default();
            Voter { node: id, address: node.book.address(id, &peer.address), member: peer.member }
        })
        .collect();
    let mut spread = node.duties.warnings.lock().status().filter(|_| !has_lost_the_lead);
    if let Some(spread) = &mut spread {
        spread.warnings.extend(node.duties.time.warnings(node));
    }
    Ok(StatusResponse {
        node: node.id,
        member: node.member.0.as_bytes().to_vec(),
        cluster: node.cluster.bytes(),
        role: role.to_owned(),
        term: m.current_term,
        leader: Some(LeaderHint { node: leader, address }),
        last_log: m.last_log_index.unwrap_or(0),
        applied: m.last_applied.map_or(0, |a| a.index),
        snapshot: m.snapshot.map_or(0, |a| a.index),
        voters,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        log_bytes,
        snapshot_bytes: node.store.snapshot_bytes(),
        feature_level: tidemill_metadata::FEATURE_LEVEL,
        degraded: if m.state.is_leader() { node.duties.degraded() } else { Vec::new() },
        node_name: node.config.node.clone(),
        zone: node.config.zone.clone(),
        spread,
        wall_ms: Some(node.clock.realtime_ms()),
        disk: tidemill_proto::meta::DiskCondition::from(condition).into(),
        total_bytes: space.as_ref().map_or(0, |space| space.total),
        free_bytes: space.as_ref().map_or(0, |space| space.free),
        is_log_behind: tidemill_runtime::logs::is_behind(),
        placement: node.duties.placement.status(),
        repair: (m.state == ServerState::Leader).then(|| node.duties.audited()).flatten(),
    })
}
