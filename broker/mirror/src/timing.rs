//! How often a source is asked.

use std::time::Duration;

/// The intervals of a mirror's loops. Only tests change them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Between two reads of the source's topics and their configuration, and between two moves of a partition's log start.
    pub topics: Duration,
    /// Between two reads of its groups.
    pub positions: Duration,
    /// How long a topic, a group or a leader epoch must be missing before that is believed. A source broker's view may be stale.
    pub patience: Duration,
    /// How long the source's high watermarks must stand still before a planned promotion.
    pub quiet: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            topics: Duration::from_secs(10),
            positions: Duration::from_secs(2),
            patience: Duration::from_secs(10),
            quiet: Duration::from_secs(10),
        }
    }
}
