//! How far a bookie has sorted its segments, from its metrics.

use std::time::Duration;

use super::tidemill::metric;
use crate::outcome::MIB;

/// A bookie looks for segments to sort every 10 s, and starts in the third round after writes stop at the latest.
pub(super) const SORT_DELAY: Duration = Duration::from_secs(35);
/// After that, a bookie that has done nothing for a whole round will not do more.
pub(super) const SORT_PAUSE: Duration = Duration::from_secs(12);
/// Logs with fewer bytes than this count as sorted. They hold the last few entries, fences and checkpoints.
pub(super) const EMPTY_LOGS: u64 = 1 << 20;
/// A bookie can leave this many bytes unsorted for ten minutes.
const SMALL_REMAINDER: f64 = 32.0 * MIB;

/// It is meant for a bookie that has deleted nothing.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Sorting {
    /// Bytes of the entries as they arrived.
    received: f64,
    /// The same, less what packing has saved.
    live: f64,
    /// They include headers and indexes, so they overstate the sorted entries a little.
    rewritten: f64,
    waiting_segments: f64,
}

impl Sorting {
    /// `None` if the binary cannot sort.
    pub(super) fn parse(page: &str) -> anyhow::Result<Option<Self>> {
        if !page.contains("tidemill_bookie_sorted_segments_total") {
            return Ok(None);
        }
        Ok(Some(Self {
            received: metric(page, "tidemill_bookie_payload_bytes_total")?,
            live: metric(page, "tidemill_bookie_live_bytes")?,
            rewritten: metric(page, "tidemill_bookie_rewritten_bytes_total")?,
            waiting_segments: metric(page, "tidemill_bookie_unsorted_segments")?,
        }))
    }

    fn remainder(self) -> f64 {
        (self.live - self.rewritten).max(0.0)
    }

    /// From 0 to 1.
    pub(super) fn share(self) -> f64 {
        1.0 - self.remainder() / self.received
    }

    /// Whether a sealed segment is being sorted or waits for it. The active one does not count.
    pub(super) fn has_backlog(self) -> bool {
        self.waiting_segments > 0.0
    }

    /// Whether it is right that a bookie in this state does nothing.
    pub(super) fn may_rest(self) -> bool {
        !self.has_backlog() || self.remainder() < SMALL_REMAINDER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of 1,000 MiB that were received.
    fn bookie(live: f64, rewritten: f64, waiting_segments: f64) -> Sorting {
        Sorting { received: 1_000.0 * MIB, live: live * MIB, rewritten: rewritten * MIB, waiting_segments }
    }

    #[test]
    fn packed_entries_count_with_their_original_size() {
        assert!((bookie(700.0, 450.0, 2.0).share() - 0.75).abs() < 1e-9);
        assert!((bookie(600.0, 630.0, 0.0).share() - 1.0).abs() < 1e-9);
    }

    #[test]
    fn a_bookie_must_not_rest_with_a_large_backlog() {
        let (done, last, stuck) =
            (bookie(600.0, 630.0, 0.0), bookie(610.0, 600.0, 1.0), bookie(700.0, 450.0, 2.0));
        let turned_off = bookie(1_000.0, 0.0, 0.0);
        assert_eq!([done, last, stuck, turned_off].map(Sorting::may_rest), [true, true, false, true]);
    }
}
