//! Who may append to a log. It is part of the log's configuration, so it changes under the appender's lock.

use tidemill_types::{Offset, TopicConfig, mirror};

/// Who may append to a log. The marker of a transaction that has records in the log is appended in every mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteMode {
    /// Clients.
    Writable,
    /// Nobody, because `read.only` is set.
    ReadOnly,
    /// Only the topic's mirror.
    Copying,
    /// Nobody, because the topic's mirror has stopped or is being promoted.
    Frozen,
}

impl WriteMode {
    /// The mode of a log with this configuration. A mirror also copies into a topic that has `read.only` set.
    #[must_use]
    pub fn of(config: &TopicConfig) -> Self {
        if mirror::is_mirrored(config) {
            if mirror::is_mirroring(config) { Self::Copying } else { Self::Frozen }
        } else if mirror::is_set_read_only(config) {
            Self::ReadOnly
        } else {
            Self::Writable
        }
    }

    /// Whether the topic is a mirror that is not promoted yet.
    #[must_use]
    pub fn is_mirror(self) -> bool {
        matches!(self, Self::Copying | Self::Frozen)
    }

    /// Explains to a client why it can or cannot write.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::Writable => "the topic is writable",
            Self::ReadOnly => "the topic is read-only, because read.only is true",
            Self::Copying | Self::Frozen => "the topic is a mirror, which is read-only until it is promoted",
        }
    }
}

/// Where a log that takes no records ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FinalEnd {
    /// The first offset of the log.
    pub log_start: Offset,
    /// The offset after its last entry. Everything before it is durable.
    pub end: Offset,
    /// The transactions that are still open. Each will move the end by its marker. A mirror has none.
    pub open_transactions: usize,
}
