//! Streams: topics with one partition that have a name among the queues. Each consumer reads from a position of its own.

use std::time::Duration;

use tidemill_types::Offset;

/// What a stream keeps. The default is everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamRetention {
    /// The age at which records are deleted.
    pub max_age_ms: Option<u64>,
    /// The size beyond which the oldest records are deleted.
    pub max_bytes: Option<u64>,
    /// The size of the ledgers, which are deleted as a whole.
    pub segment_bytes: Option<u64>,
}

/// Where a consumer starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamStart {
    /// At the oldest record.
    First,
    /// At the newest committed record.
    Last,
    /// After the newest committed record.
    Next,
    /// At the first record from this offset on, even if that is not written yet.
    Offset(Offset),
    /// At the first record from this time on, in ms since the Unix epoch, or else as [`Self::Next`].
    Time(i64),
    /// As [`Self::Time`], this long before now.
    Ago(Duration),
}

/// A consumer of a stream to start.
#[derive(Clone, Debug)]
pub struct StreamConsumerSpec {
    /// The stream's name.
    pub stream: String,
    /// Its first record.
    pub start: StreamStart,
    /// The most unsettled deliveries that it may have. It gets fewer while memory is short.
    pub prefetch: std::num::NonZeroU16,
}
