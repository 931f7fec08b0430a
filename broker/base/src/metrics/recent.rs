//! The latencies of writes, for the history of traffic. The exported histogram does not let its buckets be read.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// The last bucket also has all slower writes.
pub const LATENCY_BUCKETS: usize = 17;
const FIRST_BOUND_MICROS: u64 = 500;

/// The upper bound of a latency bucket: 0.5 ms, doubling.
pub fn latency_bound(bucket: usize) -> Duration {
    Duration::from_micros(FIRST_BOUND_MICROS << bucket.min(LATENCY_BUCKETS - 1))
}

/// The writes in each bucket since the broker started. Clones share the values.
#[derive(Clone, Debug, Default)]
pub struct WriteLatencies(Arc<[AtomicU64; LATENCY_BUCKETS]>);

impl WriteLatencies {
    /// Counts an acknowledged write.
    #[inline]
    pub fn count(&self, latency: Duration) {
        let micros = latency.as_secs().min(3_600) * 1_000_000 + u64::from(latency.subsec_micros());
        let bucket = micros.div_ceil(FIRST_BOUND_MICROS).next_power_of_two().trailing_zeros() as usize;
        self.0[bucket.min(LATENCY_BUCKETS - 1)].fetch_add(1, Ordering::Relaxed);
    }

    /// The number of writes in each bucket.
    pub fn counts(&self) -> [u64; LATENCY_BUCKETS] {
        std::array::from_fn(|bucket| self.0[bucket].load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_counts_in_the_first_bucket_that_holds_it() {
        let latencies = WriteLatencies::default();
        for micros in [0, 500, 501, 1_000, 1_001, 4_000, u64::MAX] {
            latencies.count(Duration::from_micros(micros));
        }
        assert_eq!(latencies.counts(), [2, 2, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
    }
}
