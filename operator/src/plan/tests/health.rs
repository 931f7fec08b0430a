use serde_json::json;
use tidemill_crd::{Outcome, apply_conditions};

use super::world::World;
use crate::observe::{HealthView, OffloadView, ProblemView};

fn failing(reason: &str, message: &str, offload: bool) -> Option<HealthView> {
    Some(HealthView::Reported(vec![ProblemView { reason: reason.into(), message: message.into(), offload }]))
}

/// Plans, stores the conditions, and returns one of them.
fn reconcile(w: &mut World, health: Option<HealthView>, type_: &str) -> (Option<bool>, String, String) {
    w.observed.health = health;
    let plan = w.plan();
    assert_eq!(plan.verdict.outcome, Outcome::Done, "health never affects Ready");
    let now = serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
    apply_conditions(&mut w.cluster.status.as_mut().unwrap().conditions, &plan.conditions, 1, &now);
    let condition = plan.conditions.into_iter().find(|c| c.type_ == type_).unwrap();
    (condition.status, condition.reason, condition.message)
}

#[test]
fn the_condition_names_the_cause_and_does_not_change_with_every_error() {
    let mut w = World::settled(1, 3, 1);
    let mut healthy = |health| reconcile(&mut w, health, "Healthy");
    assert_eq!(healthy(None).0, None);
    assert_eq!(healthy(Some(HealthView::Reported(Vec::new()))).0, Some(true));
    let lost = |message: &str| failing("ReadsFailing", message, false);
    let first = healthy(lost("partition t/0 cannot be read: request 1"));
    assert_eq!(first, (Some(false), "ReadsFailing".into(), "partition t/0 cannot be read: request 1".into()));
    assert_eq!(healthy(lost("partition t/0 cannot be read: request 2")), first);
    assert_eq!(healthy(Some(HealthView::Pending)), first);
    assert_eq!(
        healthy(lost("partition t/1 cannot be read: request 3")).2,
        "partition t/1 cannot be read: request 3"
    );
    assert_eq!(healthy(Some(HealthView::NoBroker)).1, "NoBroker");
}

#[test]
fn offload_is_not_ready_while_uploads_fail_although_the_bucket_responds() {
    let mut w = World::settled(1, 3, 1);
    w.change(&json!({"offload": {"bucket": "logs", "credentials": {"secretRef": {"name": "keys"}}}}));
    w.observed.offload =
        Some(OffloadView { url: "s3://logs".into(), healthy: true, ..OffloadView::default() });
    let message = "partition t/0 cannot be uploaded to the bucket: 413";
    let refused = reconcile(&mut w, failing("UploadsFailing", message, true), "OffloadReady");
    assert_eq!(refused, (Some(false), "UploadsFailing".into(), message.into()));
    assert_eq!(
        reconcile(&mut w, failing("NoOwner", "partition t/0 has no owner", false), "OffloadReady").0,
        Some(true)
    );
}

#[test]
fn a_node_that_holds_a_quorum_is_reported_and_the_cluster_stays_ready() {
    let mut w = World::settled(1, 3, 1);
    let warning =
        ProblemView { reason: "NodeHoldsAckQuorum".into(), message: "node a".into(), offload: false };
    for warnings in [Some(vec![warning]), None] {
        w.observed.warnings = warnings;
        assert_eq!(w.condition("Spread"), "NodeHoldsAckQuorum: node a");
        assert_eq!(w.plan().verdict.outcome, Outcome::Done);
    }
    w.observed.warnings = Some(Vec::new());
    assert_eq!(w.condition("Spread"), "");
}

#[test]
fn the_warnings_after_a_restore_leave_the_cluster_ready_and_spread() {
    let mut w = World::settled(1, 3, 1);
    let warning =
        |reason: &str| ProblemView { reason: reason.into(), message: String::new(), offload: false };
    w.observed.warnings = Some(["RestoreHold", "Drill", "WaitingForBucket"].map(warning).to_vec());
    assert_eq!(w.condition("Spread"), "");
    assert_eq!(w.plan().verdict.outcome, Outcome::Done);
}
