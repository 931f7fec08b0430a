//! The status of a Topic.

use k8s_openapi::jiff::Timestamp;
use tidemill_crd::{
    Cluster, Topic, TopicStatus, Verdict,
    topic::{EffectiveConfig, TopicPlacement, assignments, placement_condition},
};

use super::{owners::is_steady, pass::Judged};
use crate::controller::{bindings, driver::Report};

/// Adds the result of a reconcile to `report`, and returns its verdict.
pub(super) fn record(
    topic: &Topic,
    cluster: Option<&Cluster>,
    judged: Judged,
    report: &mut Report<TopicStatus>,
) -> Verdict {
    report.conditions.extend(judged.conditions);
    let new = &mut report.status;
    if judged.bindings.is_some() {
        new.bindings = bindings::status(new.bindings, &topic.spec.bindings, judged.bindings);
    }
    let Some(state) = judged.state else { return judged.verdict };
    // The topic of another object says nothing about this one's placement.
    if state.claim.as_ref().is_some_and(|claim| Some(&claim.uid) == topic.metadata.uid.as_ref()) {
        report.conditions.extend(placement_condition(&state));
        if let Some(ownership) = state.ownership.as_ref().filter(|_| cluster.is_some_and(is_steady)) {
            new.assignments = assignments(ownership);
        }
    }
    // 0: nothing was said of owners.
    if let Some(brokers) = i32::try_from(state.brokers).ok().filter(|n| *n > 0) {
        new.placement = Some(TopicPlacement { brokers });
    }
    new.pending_purge_at = state.tombstone.and_then(|t| at(t.purge_at_ms));
    new.topic_id = Some(state.id.to_string());
    new.topic_name = Some(state.name);
    new.partitions = i32::try_from(state.partitions).ok();
    new.effective = Some(EffectiveConfig(state.config.into_iter().collect()));
    new.cluster_id = cluster.and_then(|c| c.status.as_ref()?.cluster_id.clone());
    judged.verdict
}

/// A moment as Kubernetes writes it, to the second.
fn at(ms: i64) -> Option<String> {
    Timestamp::from_second(ms.div_euclid(1_000)).ok().map(|at| at.to_string())
}
