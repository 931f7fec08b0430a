//! Lists a source's topics with their settings, and its groups with their offsets.

pub mod absences;
pub mod groups;
pub mod offsets;
pub mod topics;
mod types;

pub use self::types::{SkippedTopic, SourceGroup, SourceOffset, SourceTopic, SourceTopics};
