//! Numbers in the requests and responses of queues.

use std::time::Duration;

use tidemill_client::v1;

/// All messages that are not settled yet.
pub fn total(counts: &v1::QueueCounts) -> u64 {
    counts.available + counts.unread + counts.in_flight + counts.delayed + counts.moving
}

/// Saturates, so that the broker refuses a value that is too large.
pub(super) fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
