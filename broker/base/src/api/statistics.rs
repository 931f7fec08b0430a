//! Sizes, rates, lag, connections and recent traffic, gathered from all brokers. Rates are averages over the last 30 seconds.

pub use tidemill_proto::v1::MissingBroker;
use tidemill_queue::QueueActivity;

use super::{QueueInfo, QueueStats};

/// Selects one page of a list.
#[derive(Clone, Debug, Default)]
pub struct ListQuery {
    /// Only rows that contain this text, in any case.
    pub search: String,
    /// The column to sort by. If it is empty, the list's first one.
    pub sort_by: String,
    /// Reverses the order, which is ascending for text and descending for numbers. Unknown values are always last.
    pub reverse: bool,
    /// The number of rows to skip.
    pub offset: usize,
    /// The most rows: 1 to 1,000, or 0 for 100.
    pub limit: usize,
}

/// One page of a list.
#[derive(Clone, Debug)]
pub struct ListPage<T> {
    /// The rows on this page.
    pub rows: Vec<T>,
    /// The number of rows on all pages.
    pub total: usize,
    /// The brokers that did not contribute.
    pub missing: Vec<MissingBroker>,
    /// Whether rows may be absent, because a broker or a coordinator did not respond.
    pub incomplete: bool,
}

impl QueueInfo {
    /// The queue's state with these counts: `empty`, `waiting`, `active`, `paused` or `unknown`.
    #[must_use]
    pub fn state(&self, stats: Option<QueueStats>) -> String {
        let counts = stats.map(|s| (s.in_flight, s.available + s.unread + s.delayed + s.moving));
        QueueActivity::word(self.paused, counts)
    }
}

/// The recent backlog of a queue, or the recent lag of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BacklogSamples {
    /// The oldest first. `None` is unknown.
    pub values: Vec<Option<u64>>,
    /// The time between two values.
    pub step_ms: u64,
}
