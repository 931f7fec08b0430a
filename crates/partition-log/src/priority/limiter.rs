//! Chooses the rate of background work from the latency of writes. It does no I/O and reads no clock.
//!
//! There is no limit until writes become slow, so a broker with spare capacity is never throttled. The slowest write of each window
//! stands for the tail latency, and is compared with that of windows with little background work.

use std::time::Duration;

/// A window is evaluated once it is this long and has [`MIN_WRITES`].
const WINDOW: Duration = Duration::from_millis(100);
const MIN_WRITES: u32 = 4;
/// A window that lasts this long has too few writes to yield to.
const QUIET: Duration = Duration::from_millis(250);
/// Writes that are faster than this are all equally good.
const MIN_LATENCY: Duration = Duration::from_millis(1);
/// The limit is never lower, in bytes per second.
const MIN_RATE: u64 = 64 << 20;
/// The limit also lets each reader move this multiple of the write rate, so that it always catches up.
const CATCH_UP_FACTOR: u64 = 2;
/// No read waits longer, however many there are.
const MAX_WAIT: Duration = Duration::from_millis(100);

/// Work that yields to writes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Background {
    /// A catch-up read of a partition that has this many readers.
    Read { readers: usize },
    /// The upload of a ledger.
    Upload,
}

#[derive(Debug, Default)]
struct Window {
    start: Duration,
    writes: u32,
    written_bytes: u64,
    slowest: Duration,
    background_bytes: u64,
    /// The most readers that one partition had.
    readers: u64,
    has_upload: bool,
}

/// Rates are in bytes per second.
#[derive(Debug)]
pub(super) struct Limiter {
    window: Window,
    /// The moving average of a window's slowest write, without the effect of background work.
    usual: Duration,
    limit: Option<u64>,
    /// The limit is as low as it may be.
    at_floor: bool,
    /// When the bytes so far are paid for.
    next: Duration,
}

impl Limiter {
    pub(super) fn new() -> Self {
        Self {
            window: Window::default(),
            usual: MIN_LATENCY,
            limit: None,
            at_floor: false,
            next: Duration::ZERO,
        }
    }

    /// A write has ended.
    pub(super) fn written(&mut self, now: Duration, latency: Duration, bytes: u64) {
        self.advance(now);
        self.window.writes += 1;
        self.window.written_bytes += bytes;
        self.window.slowest = self.window.slowest.max(latency);
    }

    /// Background work has read `bytes`. Returns how long it must wait.
    pub(super) fn delay(&mut self, now: Duration, work: Background, bytes: u64) -> Duration {
        self.advance(now);
        self.window.background_bytes += bytes;
        match work {
            Background::Read { readers } => self.window.readers = self.window.readers.max(readers as u64),
            Background::Upload => self.window.has_upload = true,
        }
        let Some(limit) = self.limit else { return Duration::ZERO };
        let start = self.next.max(now);
        let cost = Duration::from_micros(bytes.saturating_mul(1_000_000) / limit);
        self.next = (start + cost).min(now + MAX_WAIT);
        start - now
    }

    fn advance(&mut self, now: Duration) {
        let elapsed = now.saturating_sub(self.window.start);
        if elapsed >= QUIET {
            (self.limit, self.at_floor) = (None, false);
        } else if elapsed >= WINDOW && self.window.writes >= MIN_WRITES {
            self.evaluate(elapsed);
        } else {
            return;
        }
        self.window = Window { start: now, ..Window::default() };
    }

    fn evaluate(&mut self, elapsed: Duration) {
        let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        let per_second = |bytes: u64| bytes.saturating_mul(1_000_000) / micros;
        let rate = per_second(self.window.background_bytes);
        let readers = self.window.readers + u64::from(self.window.has_upload);
        let floor = MIN_RATE.max(per_second(self.window.written_bytes) * CATCH_UP_FACTOR * readers);
        let (slowest, usual) = (self.window.slowest.max(MIN_LATENCY), self.usual);

        // If writes are slow although background work is minimal, it is not the cause. One stall must not count for much.
        if rate <= floor || self.at_floor || slowest * 2 < usual {
            self.usual = (usual * 7 + slowest.min(usual * 4)) / 8;
        }
        let limit = if slowest > usual * 2 && (rate > floor || self.limit.is_some()) {
            let divisor = if slowest > usual * 4 { 4 } else { 2 };
            Some(self.limit.map_or(rate, |limit| limit.min(rate)) / divisor)
        } else {
            let is_fast = slowest * 2 <= usual * 3;
            let raised = self.limit.map(|limit| if is_fast { limit + limit / 8 } else { limit });
            // A limit that nothing comes near is dropped.
            raised.filter(|limit| limit / 4 <= rate)
        };
        self.at_floor = limit.is_some_and(|limit| limit <= floor);
        self.limit = limit.map(|limit| limit.max(floor));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const READ: Background = Background::Read { readers: 1 };

    /// One window with ten writes, which add up to `written` MiB, and reads of `read` MiB. Returns the next limit in MiB/s.
    fn window(limiter: &mut Limiter, latency_ms: u64, written: u64, read: u64) -> Option<u64> {
        let now = limiter.window.start;
        for _ in 0..10 {
            limiter.written(now, Duration::from_millis(latency_ms), written * MIB / 10);
        }
        limiter.delay(now, READ, read * MIB);
        limiter.advance(now + WINDOW);
        limiter.limit.map(|limit| limit / MIB)
    }

    #[test]
    fn the_limit_falls_while_writes_are_slow_and_rises_when_they_are_fast() {
        let mut limiter = Limiter::new();
        assert_eq!(window(&mut limiter, 2, 0, 100), None, "twice the usual latency is allowed");
        assert_eq!(window(&mut limiter, 10, 0, 100), Some(250));
        assert_eq!(window(&mut limiter, 2, 0, 25), Some(250));
        assert_eq!(window(&mut limiter, 3, 0, 25), Some(125));
        assert_eq!(window(&mut limiter, 3, 0, 12), Some(64));
        assert_eq!(window(&mut limiter, 1, 0, 6), Some(72));
        assert_eq!(window(&mut limiter, 1, 0, 0), None, "the reader has finished");
    }

    #[test]
    fn a_few_slow_writes_limit_nothing_and_a_limit_ends_with_the_writes() {
        let mut limiter = Limiter::new();
        assert_eq!(window(&mut limiter, 10, 0, 100), Some(250));
        for _ in 0..2 {
            let start = limiter.window.start;
            for _ in 1..MIN_WRITES {
                limiter.written(start, QUIET, 100);
            }
            limiter.delay(start + WINDOW, READ, 100 * MIB);
            assert_eq!(limiter.delay(start + QUIET, READ, MIB), Duration::ZERO);
            assert_eq!(limiter.limit, None);
        }
    }

    #[test]
    fn every_reader_and_the_upload_stay_twice_as_fast_as_the_writes() {
        let mut limiter = Limiter::new();
        assert_eq!(window(&mut limiter, 50, 10, 40), Some(200));
        limiter.delay(WINDOW, Background::Read { readers: 3 }, 0);
        limiter.delay(WINDOW, Background::Upload, 0);
        assert_eq!(window(&mut limiter, 50, 10, 20), Some(800));
    }

    #[test]
    fn latency_that_throttling_does_not_lower_becomes_the_usual_one() {
        let mut limiter = Limiter::new();
        let mut limit = window(&mut limiter, 10, 0, 100);
        assert_eq!(limit, Some(250));
        for _ in 0..60 {
            limit = window(&mut limiter, 10, 0, limit.map_or(100, |limit| (limit / 10).min(100)));
        }
        assert_eq!(limit, None);
    }

    #[test]
    fn concurrent_reads_take_turns_and_none_waits_long() {
        let mut limiter = Limiter::new();
        assert_eq!(window(&mut limiter, 10, 0, 100), Some(250));
        let waits = [10, 10, 10, 10, 10].map(|mib| limiter.delay(WINDOW, READ, mib * MIB).as_millis());
        assert_eq!(waits, [0, 40, 80, 100, 100]);
    }
}
