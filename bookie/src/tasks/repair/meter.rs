//! Measures how fast this bookie receives replicas, for the estimates of drains. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// A longer wait for the next piece ends a measurement: the bookie had nothing to copy.
const GAP: Duration = Duration::from_secs(2);
/// Fewer bytes than this say more about round trips than about disks and links.
const MIN_BYTES: f64 = 64.0 * 1024.0 * 1024.0;
/// After this time, what was measured counts half.
const MEMORY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Meter {
    last: Option<Instant>,
    bytes: f64,
    time: Duration,
}

impl Meter {
    /// Records a piece that was `ready` and is written `now`. Returns the bytes per second, once they are known.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a positive rate")]
    pub(super) fn record(&mut self, bytes: usize, ready: Instant, now: Instant) -> Option<u64> {
        let Some(last) = self.last.replace(now).filter(|last| ready <= *last + GAP) else {
            (self.bytes, self.time) = (0.0, Duration::ZERO);
            return None;
        };
        if self.time >= MEMORY && self.bytes >= 2.0 * MIN_BYTES {
            (self.bytes, self.time) = (self.bytes / 2.0, self.time / 2);
        }
        self.bytes += bytes as f64;
        self.time += now.saturating_duration_since(last);
        (self.bytes >= MIN_BYTES && !self.time.is_zero())
            .then(|| (self.bytes / self.time.as_secs_f64()) as u64)
    }
}
