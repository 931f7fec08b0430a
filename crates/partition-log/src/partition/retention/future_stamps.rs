//! When a ledger was really written, if a wrong jump of the time has left its append times in the future. Pure.
//!
//! Append times never go back, so such a partition keeps stamping that time, and would keep its records until then.

use std::time::Duration;

use tidemill_types::Offset;

/// An append time that is further ahead than this is not explained by the difference between two brokers' clocks.
const MAX_AHEAD_MS: i64 = 5_000;

/// The ends of the closed ledgers that this owner has seen, each with the boot time when it first did. They ascend.
#[derive(Default)]
pub(super) struct FutureStamps(Vec<(Offset, Duration)>);

/// A look at the chain.
#[derive(Clone, Copy)]
pub(super) struct Look {
    pub(super) log_start: Offset,
    /// The end of the last closed ledger.
    pub(super) closed_end: Offset,
    pub(super) now_ms: i64,
    pub(super) boottime: Duration,
}

pub(super) fn is_future(stamp_ms: i64, now_ms: i64) -> bool {
    stamp_ms.saturating_sub(now_ms) > MAX_AHEAD_MS
}

impl FutureStamps {
    /// A time by which the closed ledger that ends at `end` was written.
    ///
    /// `later_ms` is the quorum's time at some moment after the ledger was closed. Unlike this memory, it outlasts an owner.
    pub(super) fn written_ms(&mut self, end: Offset, later_ms: Option<i64>, look: Look) -> i64 {
        self.0.retain(|(seen, _)| *seen > look.log_start);
        if self.0.last().is_none_or(|(seen, _)| *seen < look.closed_end) {
            self.0.push((look.closed_end, look.boottime));
        }
        // The age is monotonic, so clocks that are wrongly behind shorten nothing.
        let seen = self.0.iter().find(|(seen, _)| *seen >= end).map_or(look.boottime, |(_, at)| *at);
        let age_ms = i64::try_from(look.boottime.saturating_sub(seen).as_millis()).unwrap_or(0);
        look.now_ms.saturating_sub(age_ms).min(later_ms.unwrap_or(i64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look(closed_end: i64, now_ms: i64, seconds: u64) -> Look {
        let (log_start, closed_end) = (Offset(0), Offset(closed_end));
        Look { log_start, closed_end, now_ms, boottime: Duration::from_secs(seconds) }
    }

    #[test]
    fn a_ledger_from_the_future_counts_from_when_it_was_first_seen_closed() {
        let mut stamps = FutureStamps::default();
        assert_eq!([105_000, 105_001].map(|ms| is_future(ms, 100_000)), [false, true]);
        assert_eq!(stamps.written_ms(Offset(5), None, look(5, 101_000, 1)), 101_000);
        let later = look(9, 130_000, 30);
        assert_eq!([5, 9].map(|end| stamps.written_ms(Offset(end), None, later)), [101_000, 130_000]);
        assert_eq!(stamps.written_ms(Offset(9), Some(120_000), later), 120_000);
    }

    #[test]
    fn a_step_of_the_clocks_does_not_age_it() {
        let mut stamps = FutureStamps::default();
        stamps.written_ms(Offset(5), None, look(5, 1_000, 0));
        assert_eq!(stamps.written_ms(Offset(5), None, look(5, 900_000, 2)), 898_000);
    }
}
