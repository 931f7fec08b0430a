//! `RaiseFeatureLevel`: only what every voter's binary knows.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use tidemill_metadata::State;
use tidemill_proto::meta::{
    RaiseFeatureLevelRequest, RaiseFeatureLevelResponse, raise_feature_level_response::Outcome,
};
use tidemill_runtime::audit::Actor;
use tidemill_types::{
    ErrorCode,
    meta::{Command, ControlAction, ControlCommand},
};
use tonic::Status;

use super::{MetaService, peers, proven_term, refuse, refuse_for_now};
use crate::{audit, node::Node};

/// Retry hint, ms.
const AGAIN_MS: u64 = 200;

pub(super) async fn raise(
    service: &MetaService,
    actor: Actor,
    r: RaiseFeatureLevelRequest,
) -> Result<RaiseFeatureLevelResponse, Status> {
    let node = &service.node;
    node.cluster.check(&r.cluster)?;
    if proven_term(node.check.wait().await, AGAIN_MS)?.is_none() {
        let outcome = Some(Outcome::Leader(service.hint()));
        return Ok(RaiseFeatureLevelResponse { outcome, highest: 0 });
    }
    // Nobody joins while the level goes up.
    let Ok(_changing) = node.changing.try_lock() else {
        return Err(refuse_for_now(ErrorCode::NotReady, "a membership change is in progress", AGAIN_MS));
    };
    let known = highest(node).await;
    let level = node.machine.with(State::feature_level);
    let answer = |level, highest| RaiseFeatureLevelResponse { outcome: Some(Outcome::Level(level)), highest };
    if r.dry_run {
        return Ok(answer(level, known.unwrap_or(0)));
    }
    let highest = known.map_err(|why| refuse_for_now(ErrorCode::QuorumUnavailable, &why, AGAIN_MS))?;
    let wanted = if r.level == 0 { highest.max(level) } else { r.level };
    if wanted > highest {
        let why = format!(
            "not every voter supports level {wanted}; the highest common level is {highest}. Upgrade all voters first"
        );
        return Err(refuse(ErrorCode::FeatureLevelTooLow, &why));
    }
    if wanted < level {
        let why = format!("the feature level is {level} and cannot be lowered");
        return Err(refuse(ErrorCode::Conflict, &why));
    }
    if wanted > level {
        let change =
            audit::of_cluster("raise feature level").with("level", format_args!("{level} -> {wanted}"));
        let pending = change.begin(actor).await;
        if !propose(node, wanted).await {
            let status = refuse_for_now(ErrorCode::NotReady, "the level was not committed yet", AGAIN_MS);
            pending.finish(&audit::failure(&status)).await;
            return Err(status);
        }
        pending.finish(&tidemill_runtime::audit::Outcome::Changed).await;
    }
    Ok(answer(node.machine.with(State::feature_level), highest))
}

/// The highest level that every voter's binary knows.
pub(super) async fn highest(node: &Arc<Node>) -> Result<u32, String> {
    let membership = node.raft.server_metrics().borrow_watched().membership_config.clone();
    let others = membership.voter_ids().filter(|id| *id != node.id).map(|id| {
        let known = membership.get_node(&id).map(|p| p.address.clone()).unwrap_or_default();
        let address = node.book.address(id, &known);
        async move { peers::status_of(node, &address).await.map(|s| s.feature_level.max(1)) }
    });
    let mut lowest = tidemill_metadata::FEATURE_LEVEL;
    for level in futures::future::join_all(others).await {
        lowest = lowest.min(level?);
    }
    Ok(lowest)
}

/// The leader's own command; every voter's binary was asked before.
pub(super) async fn propose(node: &Node, level: u32) -> bool {
    let action = ControlAction::RaiseFeatureLevel { level };
    node.propose_own(None, Command::Control(ControlCommand { epoch: None, action })).await
}
