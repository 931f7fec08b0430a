//! Compares the latency of writes during a repair with their latency without one. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// Four for each power of two, in microseconds.
const BUCKETS: usize = 120;
/// A p99 needs this many writes.
const MIN_SAMPLES: u32 = 100;
/// Writes are forgotten in generations of at least this size and length. With weights that only fade, a burst would set the p99 long
/// after its end, and no write would count as slow.
const GENERATION: u32 = 256;
const GENERATION_TIME: Duration = Duration::from_secs(1);
/// A write that starts this soon after a copy may still feel it.
const SETTLE: Duration = Duration::from_millis(100);
/// A writer is expected to continue for this long after its last write.
const QUIET_AFTER: Duration = Duration::from_secs(5);
/// No producer notices a wait below this beside its two round trips.
const NEVER_SLOW: Duration = Duration::from_millis(1);

/// Writes during a repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Observed {
    pub(crate) fast: u32,
    /// Those that took over one and a half times the usual p99.
    pub(crate) slow: u32,
}

/// The writes of one bookie.
#[derive(Debug)]
pub(crate) struct WriteLatency {
    /// Histograms of the writes that no copy has disturbed: this generation and the one before it.
    calm: [u32; BUCKETS],
    earlier: [u32; BUCKETS],
    /// The size of this generation, and the time of its first write.
    samples: u32,
    since: Option<Instant>,
    last_write: Option<Instant>,
    /// The copies that are being written, and when the last one ended.
    copies: u32,
    last_copy: Option<Instant>,
    slow_above: Option<Duration>,
    observed: Observed,
}

impl WriteLatency {
    pub(crate) fn new() -> Self {
        Self {
            calm: [0; BUCKETS],
            earlier: [0; BUCKETS],
            samples: 0,
            since: None,
            last_write: None,
            copies: 0,
            last_copy: None,
            slow_above: None,
            observed: Observed::default(),
        }
    }

    /// Records a write that arrived at `began` and has just been answered.
    pub(crate) fn record(&mut self, began: Instant, now: Instant) {
        let took = now.saturating_duration_since(began);
        self.last_write = Some(now);
        if self.copies == 0 && self.last_copy.is_none_or(|at| at + SETTLE <= began) {
            self.calm[bucket(took)] += 1;
            self.samples += 1;
            let since = *self.since.get_or_insert(now);
            if self.samples >= GENERATION && since + GENERATION_TIME <= now {
                (self.earlier, self.calm, self.samples, self.since) = (self.calm, [0; BUCKETS], 0, None);
            }
        } else if let Some(limit) = self.slow_above {
            let count = if took > limit { &mut self.observed.slow } else { &mut self.observed.fast };
            *count = count.saturating_add(1);
        }
    }

    pub(crate) fn has_writers(&self, now: Instant) -> bool {
        self.last_write.is_some_and(|at| now < at + QUIET_AFTER)
    }

    /// The p99 without copies, rounded up by at most a quarter. `None` after too few writes.
    pub(crate) fn usual_p99(&self) -> Option<Duration> {
        let (samples, mut above) = (self.samples + self.earlier.iter().sum::<u32>(), 0);
        let index = self.calm.iter().zip(&self.earlier).rposition(|(count, earlier)| {
            above += count + earlier;
            above > samples / 100
        })?;
        (samples >= MIN_SAMPLES).then(|| Duration::from_micros((5 + index as u64 % 4) << (index / 4)))
    }

    pub(crate) fn copy_begins(&mut self) {
        self.copies += 1;
        self.slow_above = self.usual_p99().map(|p99| (p99 * 3 / 2).max(NEVER_SLOW));
    }

    pub(crate) fn copy_ends(&mut self, now: Instant) {
        self.copies = self.copies.saturating_sub(1);
        self.last_copy = Some(now);
    }

    /// The writes beside copies since the last call.
    pub(crate) fn take_observed(&mut self) -> Observed {
        std::mem::take(&mut self.observed)
    }
}

fn bucket(took: Duration) -> usize {
    let micros = u32::try_from(took.as_micros()).unwrap_or(u32::MAX).max(4);
    let shift = micros.ilog2() - 2;
    (shift * 4 + ((micros >> shift) & 3)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_beside_a_copy_are_compared_with_those_before_it() {
        let (mut latency, start, ms) = (WriteLatency::new(), Instant::now(), Duration::from_millis);
        for n in 0..1_000 {
            assert_eq!(latency.usual_p99().is_some(), n >= 100);
            let took = [(995, 500), (950, 10), (0, 2)].into_iter().find(|(from, _)| n >= *from).unwrap().1;
            latency.record(start, start + ms(took));
        }
        let usual = latency.usual_p99().unwrap();
        assert!((ms(10)..ms(13)).contains(&usual), "{usual:?}");

        latency.copy_begins();
        for took in [2, 14, 20] {
            latency.record(start, start + ms(took));
        }
        latency.copy_ends(start + ms(20));
        latency.record(start + ms(30), start + ms(90));
        latency.record(start + ms(200), start + ms(202));
        assert_eq!(latency.take_observed(), Observed { fast: 2, slow: 2 });
        assert_eq!(latency.usual_p99(), Some(usual));
        assert_eq!([1, 6].map(|s| latency.has_writers(start + Duration::from_secs(s))), [true, false]);
        assert_eq!([Duration::ZERO, Duration::MAX].map(bucket), [0, BUCKETS - 1]);
    }

    #[test]
    fn a_burst_is_forgotten_after_two_generations() {
        let (mut latency, mut now, ms) = (WriteLatency::new(), Instant::now(), Duration::from_millis);
        for (writes, took) in [(10_000, 200), (2 * GENERATION, 2)] {
            for _ in 0..writes {
                now += ms(5);
                latency.record(now - ms(took), now);
            }
        }
        assert!(latency.usual_p99().unwrap() < ms(3));
    }
}
