//! What there is to do for a Topic, a ConsumerGroup, an Exchange, a Mirror or a Schema: pure, the same for the operator and for `tidemill apply`.
//!
//! ```text
//! observe ──> plan_topic / plan_group ──> actions, verdict (the table), conditions ──> apply
//! ```
//!
//! A plan is a function of the object and of what was seen. Carrying its actions out and planning again gives no action (tested
//! against the quorum's own state machine). What it cannot know, because somebody else may have been faster, the quorum judges:
//! a refusal of its is turned into a verdict by [`refused`].

mod bindings;
mod declares;
mod delegation;
mod difference;
mod exchange;
mod gate;
mod group;
mod group_difference;
mod handover;
mod limits;
mod mirror;
mod policies;
mod protection;
mod refusal;
mod schema;
mod schema_refs;
mod storage;
mod topic;

pub use bindings::{BindingsPlan, inherit_bindings, plan_bindings};
pub use declares::{Declares, allows_namespace};
pub use delegation::Need;
pub use exchange::{ExchangePlan, exchange_blocked, exchange_ready, plan_exchange};
pub use gate::ClusterGate;
pub use group::{
    GroupAction, GroupObject, GroupObserved, GroupPlan, GroupSeen, GroupWish, QueueSeen, TopicPartition,
    plan_group, plan_group_in,
};
pub use group_difference::{shown_assignor, shown_retention, shown_start};
pub use handover::{HANDOVER, Handover, HandoverObserved, claimant, handover, successor};
pub use limits::{STORAGE_FULL, WITHIN_LIMITS, limits_condition, storage_condition, tenants};
pub use mirror::{
    MirrorPlan, is_beside_its_cluster, mirror_blocked, mirror_conditions, mirror_verdict, plan_mirror,
    problem_text,
};
pub use policies::plan_policies;
pub use refusal::{Refusal, refused};
pub use schema::{
    SchemaPlan, latest_condition, plan_schema, plan_schema_handover, schema_blocked, schema_refused,
    schema_request, schema_verdict,
};
pub use schema_refs::{FindSchema, ResolvedReferences, confirm_reference, resolve_references};
pub use storage::{QueueTopics, StorageAction, new_storage_config, topics_to_observe};
pub use topic::{
    Claim, Tombstone, TopicAction, TopicObject, TopicObserved, TopicPlan, TopicSeen, plan_topic,
};

/// The owner's name of a claim: `Topic NAMESPACE/NAME`.
#[must_use]
pub fn owner(kind: &str, namespace: &str, name: &str) -> String {
    format!("{kind} {namespace}/{name}")
}

/// The uid under which `tidemill apply` claims: the same from wherever a manifest is applied.
#[must_use]
pub fn manifest_uid(namespace: &str, name: &str) -> String {
    format!("{MANIFEST}{namespace}/{name}")
}

/// Whether a claim belongs to a manifest that was applied without Kubernetes.
#[must_use]
pub fn is_manifest_uid(uid: &str) -> bool {
    uid.starts_with(MANIFEST)
}

const MANIFEST: &str = tidemill_types::Claim::MANIFEST;

/// Whether the claim is that of an earlier custom resource of this one's name. That one is gone: there is one of a name at a time.
pub(crate) fn is_former(claim: &Claim, uid: &str, owner: &str) -> bool {
    claim.owner == owner && claim.uid != uid && ![&claim.uid, uid].iter().any(|uid| uid.starts_with(MANIFEST))
}
