//! The topic keys that code refers to.

pub use tidemill_topic_config::settings::*;
