//! The topic keys that code refers to.

pub use tidemill_topic_config::settings::*;
use tidemill_types::TopicConfig;

/// It is `true` on the topic of a stream.
pub const STREAM_KEY: &str = "annotation.stream";

/// Whether the topic is an AMQP stream.
#[must_use]
pub fn is_stream(config: &TopicConfig) -> bool {
    config.settings.get(STREAM_KEY) == Some("true")
}
