//! What several kinds use.

mod condition;
mod duration;
mod metadata;
pub(crate) mod metadata_rules;
mod pod;
mod quantity;
mod reason;
mod reference;
pub(crate) mod setting_field;
mod verdict;

pub use condition::{Condition, ConditionChange, apply_conditions, find, is_true};
pub use duration::Duration;
pub use metadata::CommonMetadata;
pub use pod::{PodPart, PodTemplate, Resources, Toleration};
pub use quantity::Quantity;
pub use reason::Reason;
pub use reference::{ClusterRef, LocalRef};
pub use verdict::{Outcome, Verdict};

/// A text that is no quantity or duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not {what}")]
pub struct ParseError {
    /// What stood there.
    pub text: String,
    /// What is allowed.
    pub what: &'static str,
}
