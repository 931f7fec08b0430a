//! Kind Mirror: copies topics from another cluster and keeps their offsets.
#![allow(unreachable_pub, reason = "the derive of the schema makes copies of the types")]
#![allow(clippy::duplicated_attributes, reason = "columns of one type")]

mod config;
mod spec;
mod status;

pub use config::{config, validate};
pub use spec::{Mirror, MirrorSpec, NameSelection, Promotion, PromotionMode, Resync};
pub use status::{MirrorProblem, MirrorStatus, MirrorTopicCounts};
