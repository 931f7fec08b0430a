//! One broker's traffic in the last hours.

use std::{collections::VecDeque, time::Duration};

use serde::{Deserialize, Serialize};
use tidemill_broker_base::metrics::recent::LATENCY_BUCKETS;

/// The time that one sample covers.
pub(super) const INTERVAL: Duration = Duration::from_secs(5);
/// Six hours, in less than 1 MiB.
pub(super) const MAX_SAMPLES: usize = 4_320;

/// Counts since the broker started.
#[derive(Clone, Copy, Default)]
pub(super) struct Totals {
    /// Records written, bytes written and bytes read.
    pub(super) amounts: [u64; 3],
    pub(super) latency: [u64; LATENCY_BUCKETS],
}

/// The traffic of some time. Brokers send it to each other, so the order of the fields is the format.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Sample {
    /// The amounts of [`Totals`] per second.
    pub(super) rates: [f64; 3],
    /// Writes in each latency bucket, up to the last one that has any.
    pub(super) latency: Vec<u64>,
}

impl Sample {
    /// Adds the writes of `other`, and its rates times `weight`.
    pub(super) fn add(&mut self, other: &Self, weight: f64) {
        for (sum, rate) in self.rates.iter_mut().zip(other.rates) {
            *sum += rate * weight;
        }
        self.latency.resize(self.latency.len().max(other.latency.len()), 0);
        for (sum, writes) in self.latency.iter_mut().zip(&other.latency) {
            *sum += writes;
        }
    }
}

/// A sample's position is its age, so the histories of brokers line up whatever their clocks say.
#[derive(Default)]
pub(super) struct History {
    totals: Totals,
    /// The newest first.
    samples: VecDeque<Sample>,
}

impl History {
    /// Records what has happened in the `elapsed` time since the last call.
    pub(super) fn record(&mut self, totals: Totals, elapsed: Duration) {
        let before = std::mem::replace(&mut self.totals, totals);
        let seconds = elapsed.max(INTERVAL / 2).as_secs_f64();
        let rates =
            [0, 1, 2].map(|i: usize| totals.amounts[i].saturating_sub(before.amounts[i]) as f64 / seconds);
        let mut latency: Vec<u64> = totals
            .latency
            .iter()
            .zip(before.latency)
            .map(|(now, before)| now.saturating_sub(before))
            .collect();
        while latency.last() == Some(&0) {
            latency.pop();
        }
        latency.shrink_to_fit();
        // A broker that was paused fills the intervals that it has missed.
        let intervals = (elapsed + INTERVAL / 2).as_millis() / INTERVAL.as_millis();
        for _ in 1..usize::try_from(intervals).unwrap_or(usize::MAX).min(MAX_SAMPLES) {
            self.push(Sample { rates, latency: Vec::new() });
        }
        self.push(Sample { rates, latency });
    }

    fn push(&mut self, sample: Sample) {
        self.samples.truncate(MAX_SAMPLES - 1);
        self.samples.push_front(sample);
    }

    /// The averages of up to `steps` runs of samples, the newest first.
    pub(super) fn steps(&self, steps: usize, samples_per_step: usize) -> Vec<Sample> {
        let samples: Vec<&Sample> = self.samples.iter().collect();
        let mut averages = Vec::new();
        for run in samples.chunks(samples_per_step.max(1)).take(steps) {
            let mut average = Sample::default();
            for sample in run {
                average.add(sample, 1.0 / run.len() as f64);
            }
            averages.push(average);
        }
        averages
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(records: u64, slow_writes: u64) -> Totals {
        let mut totals = Totals { amounts: [records, 10 * records, 0], ..Totals::default() };
        totals.latency[2] = slow_writes;
        totals
    }

    #[test]
    fn steps_average_the_rates_and_add_up_the_writes() {
        let mut history = History::default();
        for (records, writes) in [(50, 1), (150, 3), (350, 7)] {
            history.record(totals(records, writes), INTERVAL);
        }
        let newest = Sample { rates: [30.0, 300.0, 0.0], latency: vec![0, 0, 6] };
        let oldest = Sample { rates: [10.0, 100.0, 0.0], latency: vec![0, 0, 1] };
        assert_eq!(history.steps(9, 2), [newest.clone(), oldest]);
        assert_eq!(history.steps(1, 2), [newest]);
    }

    #[test]
    fn a_pause_keeps_older_samples_at_their_age_and_the_history_is_bounded() {
        let mut history = History::default();
        history.record(totals(50, 0), INTERVAL);
        history.record(totals(80, 0), 3 * INTERVAL);
        let records: Vec<String> = history.steps(9, 1).iter().map(|s| s.rates[0].to_string()).collect();
        assert_eq!(records, ["2", "2", "2", "10"]);
        history.record(totals(80, 0), Duration::from_secs(100_000));
        assert_eq!(history.samples.len(), MAX_SAMPLES);
    }
}
