//! The state of the connection to one member.

use std::time::Duration;

use futures::future::{BoxFuture, Shared};
use tokio::time::Instant;
use tonic::transport::Channel;

/// A slow member may stay silent for this many times its recent response time, and at most this many times the configured timeout.
pub(crate) const SLOW_FACTOR: u32 = 4;

/// A connection that is open or being opened. All requests share it, so that a burst of them opens only one.
pub(crate) type Connection = Shared<BoxFuture<'static, Result<Channel, String>>>;

#[derive(Debug, Default)]
pub(crate) struct Link {
    pub(crate) connection: Option<Connection>,
    /// Counts the connections that were given up, so that a late failure on one of them does not close its successor.
    pub(crate) generation: u64,
    pub(crate) responded: Option<Instant>,
    /// Whether a probe is running on this generation.
    pub(crate) probing: bool,
    /// The generation of the member's quorum, as reported on this connection.
    pub(crate) restore: Option<u64>,
    /// The same, as last reported on any connection.
    pub(crate) reported: u64,
    response_time: Duration,
}

impl Link {
    /// Gives the connection up, unless it is newer than `generation`.
    pub(crate) fn close(&mut self, generation: u64) {
        if generation == self.generation {
            self.connection = None;
            self.generation += 1;
            self.probing = false;
            self.restore = None;
        }
    }

    /// Records how long a response took. The estimate rises at once and falls by half, so one lucky response does not hide an overload.
    pub(crate) fn measure(&mut self, elapsed: Duration) {
        self.response_time = elapsed.max(self.response_time / 2);
    }

    /// How long the member may be silent before requests go elsewhere.
    pub(crate) fn silence_limit(&self, timeout: Duration) -> Duration {
        self.response_time.min(timeout).saturating_mul(SLOW_FACTOR).max(timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_silence_limit_follows_the_response_time_within_bounds() {
        let mut link = Link::default();
        let limits = [5, 1_000, 3_000, 5, 5, 5].map(|ms| {
            link.measure(Duration::from_millis(ms));
            link.silence_limit(Duration::from_secs(2)).as_millis()
        });
        assert_eq!(limits, [2_000, 4_000, 8_000, 6_000, 3_000, 2_000]);
    }

    #[test]
    fn a_late_failure_leaves_the_next_connection_alone() {
        let mut link = Link::default();
        link.close(0);
        link.probing = true;
        link.close(0);
        assert_eq!((link.generation, link.probing), (1, true));
    }
}
