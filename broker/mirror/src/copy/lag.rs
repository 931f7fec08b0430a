//! How far a partition is behind its source, in time.

use std::{collections::VecDeque, time::Duration};

use tidemill_types::Offset;
use tokio::time::Instant;

/// An idle partition hears from its source every second. After this long without a response, the source counts as unreachable.
pub(super) const SILENCE: Duration = Duration::from_secs(3);
/// Samples closer together than this, or than [`PRECISION`] allows, are merged.
const MIN_SPACING: Duration = Duration::from_millis(10);
/// Merging overstates the lag by at most one part in this many, and keeps the samples of a week's lag to a few hundred.
const PRECISION: u32 = 32;

/// The source's high watermarks that are not durable here yet.
#[derive(Debug)]
pub(super) struct Lag {
    /// Each with the time from which the source is taken to have had it. Both increase.
    samples: VecDeque<(Offset, Instant)>,
    durable: Offset,
    source_end: Option<Offset>,
    last_contact: Instant,
}

impl Lag {
    pub(super) fn new(durable: Offset, now: Instant) -> Self {
        Self { samples: VecDeque::new(), durable, source_end: None, last_contact: now }
    }

    /// The source has reported its high watermark.
    pub(super) fn sample(&mut self, end: Offset, now: Instant) {
        // What was written during an outage may be as old as the outage.
        let at = if self.is_silent(now) { self.last_contact } else { now };
        (self.source_end, self.last_contact) = (Some(end), now);
        if end <= self.samples.back().map_or(self.durable, |(last, _)| *last) {
            return;
        }
        let age = self.samples.front().map_or(Duration::ZERO, |(_, oldest)| at - *oldest);
        match self.samples.back_mut() {
            Some((last, since)) if at - *since < MIN_SPACING.max(age / PRECISION) => *last = end,
            _ => self.samples.push_back((end, at)),
        }
    }

    /// The log is durable up to `end`.
    pub(super) fn advance(&mut self, end: Offset) {
        self.durable = self.durable.max(end);
        while self.samples.front().is_some_and(|(sampled, _)| *sampled <= self.durable) {
            self.samples.pop_front();
        }
    }

    /// Since when the source has had records after `end`.
    pub(super) fn oldest_after(&self, end: Offset) -> Option<Instant> {
        self.samples_after(end).next().map(|(_, at)| at)
    }

    pub(super) fn samples_after(&self, end: Offset) -> impl Iterator<Item = (Offset, Instant)> {
        self.samples.iter().copied().filter(move |(sampled, _)| *sampled > end)
    }

    /// When the source last reported its high watermark, if it has.
    pub(super) fn last_contact(&self) -> Option<Instant> {
        self.source_end.map(|_| self.last_contact)
    }

    /// The source's last known high watermark.
    pub(super) fn source_end(&self) -> Option<Offset> {
        self.source_end
    }

    fn is_silent(&self, now: Instant) -> bool {
        now - self.last_contact > SILENCE
    }

    /// The lag is the time since then.
    pub(super) fn behind_since(&self, now: Instant) -> Option<Instant> {
        let is_unknown = self.source_end.is_none() || self.is_silent(now);
        self.samples.front().map(|(_, at)| *at).or(is_unknown.then_some(self.last_contact))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clock() -> impl Fn(u64) -> Instant {
        let start = Instant::now();
        move |secs| start + Duration::from_secs(secs)
    }

    #[test]
    fn lag_is_the_age_of_the_oldest_high_watermark_that_is_not_durable() {
        let at = clock();
        let mut lag = Lag::new(Offset(0), at(0));
        for (secs, end) in [(1, 0), (2, 10), (3, 10), (4, 20)] {
            lag.sample(Offset(end), at(secs));
        }
        for (durable, since) in [(9, Some(at(2))), (10, Some(at(4))), (20, None)] {
            lag.advance(Offset(durable));
            assert_eq!(lag.behind_since(at(5)), since);
        }
    }

    #[test]
    fn without_contact_it_grows_from_the_last_one_until_the_outage_is_copied() {
        let at = clock();
        let mut lag = Lag::new(Offset(5), at(0));
        lag.sample(Offset(5), at(1));
        assert_eq!([2, 60].map(|secs| lag.behind_since(at(secs))), [None, Some(at(1))]);
        lag.sample(Offset(9), at(100));
        assert_eq!(lag.behind_since(at(100)), Some(at(1)));
        lag.advance(Offset(9));
        assert_eq!(lag.behind_since(at(100)), None);
    }

    #[test]
    fn a_long_lag_keeps_few_samples_and_is_never_understated() {
        let at = clock();
        let mut lag = Lag::new(Offset(0), at(0));
        for secs in 1..=100_000_u64 {
            lag.sample(Offset(secs.cast_signed()), at(secs));
        }
        assert!(lag.samples.len() < 400, "{}", lag.samples.len());
        lag.advance(Offset(50_000));
        let since = lag.behind_since(at(100_000)).unwrap();
        assert!((at(48_000)..=at(50_001)).contains(&since));
    }
}
