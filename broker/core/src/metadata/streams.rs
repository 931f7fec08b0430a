//! The annotations that make a topic a stream.

use tidemill_types::TopicConfig;

/// It is `true` on the topic of a stream.
pub(crate) const STREAM_KEY: &str = "annotation.stream";
/// The settings of a stream's declaration follow this prefix.
pub(crate) const STREAM_SETTING: &str = "annotation.stream.";

pub(crate) fn is_stream(config: &TopicConfig) -> bool {
    config.settings.get(STREAM_KEY) == Some("true")
}
