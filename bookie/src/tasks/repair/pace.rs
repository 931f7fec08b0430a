//! How large the pieces of a repair are, and how long it pauses between them. Pure.
//!
//! A write that arrives behind a piece waits until the piece is on the disk. So pieces shrink while more than one write in a hundred is
//! slow, and grow while fewer are. If the smallest pieces still disturb the writers, the repair pauses between them.

use std::time::Duration;

use crate::write_latency::Observed;

/// The smallest piece, in bytes. It adds little to the sync that it shares.
pub(super) const SMALLEST: u32 = 256 << 10;
const FIRST: u32 = 1 << 20;
/// A repair keeps at least one part in this many of the time, and this rate if the disk allows it. While replicas are missing, the next
/// loss may be one too many, however busy the writers are.
const LEAST_SHARE: f64 = 8.0;
const LEAST_BYTES_PER_SECOND: f64 = 4.0 * 1024.0 * 1024.0;
/// The growth for each fast write. A slow one undoes that of 99 fast ones, so the pace settles where the p99 is at its limit.
const STEP: f64 = 0.002;
const FAST_PER_SLOW: f64 = 99.0;
/// Reads grow while they take less than this, and shrink above twice this. That keeps the queue of a slow link or source short.
const READ_TIME: Duration = Duration::from_millis(100);

/// The pace of all repairs of a bookie.
#[derive(Debug)]
pub(super) struct Pace {
    largest: u32,
    /// The size of a piece beside writers. Below [`SMALLEST`], its share of that is the share of the time that is spent copying.
    budget: f64,
    read_bytes: u32,
}

impl Pace {
    /// `largest` is the size of a piece while nobody writes.
    pub(super) fn new(largest: u32) -> Self {
        let largest = largest.max(SMALLEST);
        Self { largest, budget: f64::from(FIRST.min(largest)), read_bytes: SMALLEST }
    }

    /// The most bytes to write at once.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "between 0 and `largest`")]
    pub(super) fn piece(&self, has_writers: bool) -> u32 {
        if has_writers { (self.budget as u32).max(SMALLEST) } else { self.largest }
    }

    /// The most bytes to read at once.
    pub(super) fn read_bytes(&self, has_writers: bool) -> u32 {
        self.read_bytes.min(self.piece(has_writers))
    }

    pub(super) fn has_read(&mut self, took: Duration) {
        if took < READ_TIME {
            self.read_bytes = self.read_bytes.saturating_mul(2).min(self.largest);
        } else if took > READ_TIME * 2 {
            self.read_bytes = (self.read_bytes / 2).max(SMALLEST);
        }
    }

    /// Adapts to the writes that ran beside a piece. Returns the pause before the next piece.
    pub(super) fn has_written(&mut self, bytes: usize, took: Duration, beside: Observed) -> Duration {
        let balance = f64::from(beside.fast) - FAST_PER_SLOW * f64::from(beside.slow);
        // One hiccup of the disk makes many writes slow at once.
        let factor = (STEP * balance).exp().clamp(0.125, 2.0);
        let smallest = f64::from(SMALLEST);
        self.budget = (self.budget * factor).clamp(smallest / LEAST_SHARE, f64::from(self.largest));
        let longest = Duration::from_secs_f64(bytes as f64 / LEAST_BYTES_PER_SECOND).saturating_sub(took);
        took.mul_f64((smallest / self.budget - 1.0).max(0.0)).min(longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u32 = 1 << 20;

    /// Copies beside writers, of whom a twentieth are slow behind pieces above `tolerated`. Returns the share of slow writes, the mean
    /// piece and the last pause.
    fn settle(pace: &mut Pace, tolerated: u32, took: Duration) -> (f64, u32, Duration) {
        let (mut slow_writes, mut kib, mut pause) = (0, 0, Duration::ZERO);
        for _ in 0..2_000 {
            let piece = pace.piece(true);
            let slow = u32::from(piece > tolerated);
            pause = pace.has_written(piece as usize, took, Observed { fast: 20 - slow, slow });
            slow_writes += slow;
            kib += piece / 1_024;
        }
        (f64::from(slow_writes) / 40_000.0, kib / 2_000 * 1_024, pause)
    }

    #[test]
    fn pieces_settle_where_one_write_in_a_hundred_is_slow() {
        let (slow, piece, pause) = settle(&mut Pace::new(4 * MIB), 2 * MIB, Duration::from_millis(5));
        assert!(slow < 0.011 && (3 * MIB / 2..5 * MIB / 2).contains(&piece), "{slow}, {piece}");
        assert_eq!(pause, Duration::ZERO);
    }

    #[test]
    fn a_repair_keeps_a_minimum_and_recovers_when_the_writers_do() {
        let (mut pace, ms) = (Pace::new(4 * MIB), Duration::from_millis);
        assert_eq!(settle(&mut pace, 0, ms(2)).2.as_micros().div_ceil(1_000), 14, "an eighth of the time");
        assert_eq!(settle(&mut pace, 0, ms(50)).2.as_millis(), 12, "4 MiB/s");
        assert_eq!([true, false].map(|has_writers| pace.piece(has_writers)), [SMALLEST, 4 * MIB]);
        assert_eq!((settle(&mut pace, u32::MAX, ms(2)).2, pace.piece(true)), (Duration::ZERO, 4 * MIB));
    }

    #[test]
    fn reads_shrink_on_a_slow_link() {
        let mut pace = Pace::new(MIB);
        let sizes = [1, 1, 1, 150, 900, 900, 900].map(|ms| {
            pace.has_read(Duration::from_millis(ms));
            pace.read_bytes(false) >> 10
        });
        assert_eq!(sizes, [512, 1_024, 1_024, 1_024, 512, 256, 256]);
    }
}
