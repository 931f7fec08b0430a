//! The backoff of requests to the quorum.

use std::time::Duration;

use tidemill_runtime::retry::Backoff;

/// Short enough that a request reaches a new leader soon after an election.
pub(crate) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
