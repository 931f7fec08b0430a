//! Custom resources of Tidemill (Cluster, Topic, ConsumerGroup, Exchange, Mirror, Schema, User) and their pure plans.
//!
//! ```text
//! shared     conditions and the verdict table, cluster references, sizes, durations, parts of pod templates
//! object     the metadata that every object has
//! cluster    kind Cluster
//! topic      kind Topic, and what the data plane is asked for
//! group      kind ConsumerGroup
//! exchange   kind Exchange
//! binding    spec.bindings, which all three have
//! mirror     kind Mirror
//! schema     kind Schema
//! user       kind User, and the access that it gets
//! structure  whether a manifest has the form of its definition
//! validation whether an API server and the operator would accept a manifest
//! plan       what there is to do for a Topic, a ConsumerGroup, an Exchange, a Mirror or a Schema
//! render     the children of a Cluster, with their `names` and their `stage` of TLS
//! wire       between plans and messages of the cluster's interface
//! generate   the definitions as an API server wants them: crds/*.yaml is written from here
//! ```
//!
//! Nothing here does I/O. The schema, its defaults and its CEL rules are derived from the types; what a derive cannot say is
//! added by `generate`.
//!
//! The feature `kube` makes the kinds Kubernetes resources and adds `generate`. Without it the crate reads, validates and
//! plans manifests, and compiles no Kubernetes library.

pub mod binding;
pub mod cluster;
pub mod digest;
pub mod exchange;
#[cfg(feature = "kube")]
pub mod generate;
pub mod group;
pub mod mirror;
pub mod names;
pub mod object;
pub mod plan;
pub mod render;
pub mod schema;
mod shared;
pub mod stage;
pub mod structure;
pub mod topic;
pub mod user;
pub mod validation;
pub mod wire;

pub use cluster::{Cluster, ClusterSpec, ClusterStatus};
pub use exchange::{Exchange, ExchangeSpec, ExchangeStatus};
pub use group::{ConsumerGroup, ConsumerGroupSpec, ConsumerGroupStatus};
pub use mirror::{Mirror, MirrorSpec, MirrorStatus};
pub use schema::{Schema, SchemaSpec, SchemaStatus};
pub use shared::{
    ClusterRef, CommonMetadata, Condition, ConditionChange, Duration, LocalRef, Outcome, ParseError, PodPart,
    PodTemplate, Quantity, Reason, Resources, Toleration, Verdict, apply_conditions, find, is_true,
};
pub use topic::{Topic, TopicSpec, TopicStatus};
pub use user::{User, UserSpec, UserStatus};

/// API group of all kinds.
pub const GROUP: &str = "tidemill.dev";
/// Served and stored version of all kinds.
pub const VERSION: &str = "v1alpha1";
