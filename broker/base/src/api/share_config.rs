//! Reads and writes the settings of a share group in a group's configuration.

use std::time::Duration;

use tidemill_queue::keys;
use tidemill_types::{GroupConfig, GroupMode, StartAt};

use crate::api::ShareConfig;

/// Comes before each share setting that a consumer group stores.
pub const PREFIX: &str = "share.";

impl ShareConfig {
    /// Deliveries before a record is given up, unless configured. It is Kafka's default.
    pub const DEFAULT_MAX_DELIVERIES: u32 = 5;
    /// A member that is silent for this long is removed, as in Kafka.
    pub const SESSION_TIMEOUT: Duration = Duration::from_secs(45);

    /// Reads it from a group's configuration.
    pub fn of(config: &GroupConfig) -> Self {
        if config.mode != GroupMode::Stream {
            return Self {
                start_at: config.start_at.unwrap_or(StartAt::Earliest),
                settings: tidemill_queue::visible_settings(&config.settings),
            };
        }
        let default = Self::DEFAULT_MAX_DELIVERIES.to_string();
        let own = config.settings.iter().filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?, value)));
        let settings = [(keys::MAX_DELIVERIES, default.as_str())].into_iter().chain(own).collect();
        Self { start_at: config.start_at.unwrap_or(StartAt::Latest), settings }
    }

    /// The configuration that stores this instead of `old`.
    pub fn replacing(self, old: &GroupConfig) -> GroupConfig {
        let (mode, settings) = if has_fixed_topics(old) {
            (old.mode, self.settings)
        } else if self.settings.get(keys::TOPICS).is_some() {
            (GroupMode::Queue, self.settings)
        } else {
            (
                GroupMode::Stream,
                self.settings.iter().map(|(key, value)| (format!("{PREFIX}{key}"), value)).collect(),
            )
        };
        GroupConfig { mode, settings, start_at: Some(self.start_at), ..old.clone() }
    }

    /// The topics that the settings list.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.settings.get(keys::TOPICS).into_iter().flat_map(|list| list.split(','))
    }

    /// Replaces the list of topics. An empty list removes the setting.
    pub fn set_topics(&mut self, topics: &[&str]) {
        self.settings.set(keys::TOPICS, (!topics.is_empty()).then(|| topics.join(",")));
    }
}

/// Whether it is a FIFO queue or one with its own topic. Its workers do not expect other topics.
pub fn has_fixed_topics(config: &GroupConfig) -> bool {
    match config.mode {
        GroupMode::Stream => false,
        GroupMode::Queue => config.settings.get(keys::TOPICS).is_none(),
        GroupMode::FifoQueue => true,
    }
}
