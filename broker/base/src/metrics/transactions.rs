//! Transaction metrics. They are documented in `docs/reference/metrics.md`.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use tidemill_types::usage::Usage;

use super::declare::declare_metrics;

declare_metrics! {
    /// The metrics. Clones share the values.
    pub struct TransactionMetrics {
        pub committed: Counter => "transactions_committed",
            "Transactions whose commit markers were written";
        pub aborted: Counter => "transactions_aborted",
            "Transactions whose abort markers were written";
        pub timed_out: Counter => "transactions_timed_out", "Transactions aborted by their timeout";
        pub orphans: Counter => "transactions_orphaned",
            "Transactions that a partition aborted because no coordinator knew them";
        open: Gauge => "transactions_open",
            "Transactions that are open or wait for markers at this broker's coordinators";
        oldest: Gauge<f64, AtomicU64> => "transaction_oldest_open" in Seconds,
            "Age of the oldest unfinished transaction at this broker's coordinators and partitions";
        stable_lag: Gauge => "last_stable_offset_lag",
            "Largest distance between the high watermark and the last stable offset in any partition";
        /// For each coordinator with unfinished transactions: their number, and when the oldest began.
        coordinators: Arc<Mutex<BTreeMap<u32, (i64, i64)>>>;
        /// The coordinators that are near their limit on ids.
        crowded: Arc<Mutex<BTreeMap<u32, Usage>>>;
    }
}

impl TransactionMetrics {
    /// `started_ms` has the start time of each unfinished transaction of a coordinator.
    pub fn note_coordinator(&self, index: u32, started_ms: impl Iterator<Item = i64>) {
        let (count, oldest) =
            started_ms.fold((0, i64::MAX), |(count, oldest), ms| (count + 1, oldest.min(ms)));
        let mut coordinators = self.coordinators.lock();
        if count == 0 {
            coordinators.remove(&index);
        } else {
            coordinators.insert(index, (count, oldest));
        }
    }

    /// Records how many transactional ids a coordinator has.
    pub fn note_ids(&self, index: u32, ids: usize, limit: usize) {
        let usage = Usage::count("the transactional ids of one coordinator", ids as u64, limit as u64);
        let mut crowded = self.crowded.lock();
        if usage.is_near_limit() {
            crowded.insert(index, usage);
        } else {
            crowded.remove(&index);
        }
    }

    /// The ids of each coordinator that is near its limit.
    pub fn near_limit(&self) -> Vec<Usage> {
        self.crowded.lock().values().copied().collect()
    }

    /// Updates the gauges with the oldest start time and the largest lag among the partitions.
    pub(crate) fn note_partitions(&self, oldest_ms: Option<i64>, lag: i64, now_ms: i64) {
        let coordinators = self.coordinators.lock();
        self.open.set(coordinators.values().map(|(count, _)| count).sum());
        let oldest = coordinators.values().map(|(_, ms)| *ms).chain(oldest_ms).min().unwrap_or(now_ms);
        self.oldest
            .set(Duration::from_millis(now_ms.saturating_sub(oldest).try_into().unwrap_or(0)).as_secs_f64());
        self.stable_lag.set(lag);
    }
}
