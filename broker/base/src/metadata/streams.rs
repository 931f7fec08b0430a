//! The annotations that make a topic a stream.

pub use crate::topic_settings::{STREAM_KEY, is_stream};

/// The settings of a stream's declaration follow this prefix.
pub const STREAM_SETTING: &str = "annotation.stream.";
