//! The topic keys that are stored as settings, and the values that each allows.

pub use tidemill_topic_config::settings::*;
