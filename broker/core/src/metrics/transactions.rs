//! Transaction metrics. They are documented in `docs/ops/broker.md`.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use parking_lot::Mutex;
use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::{Registry, Unit},
};

/// The metrics. Clones share the values.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransactionMetrics {
    pub(crate) committed: Counter,
    pub(crate) aborted: Counter,
    pub(crate) timed_out: Counter,
    pub(crate) orphans: Counter,
    open: Gauge,
    oldest: Gauge<f64, AtomicU64>,
    stable_lag: Gauge,
    /// For each coordinator with unfinished transactions: their number, and when the oldest began.
    coordinators: Arc<Mutex<BTreeMap<u32, (i64, i64)>>>,
}

impl TransactionMetrics {
    pub(crate) fn fill(&self, r: &mut Registry) {
        r.register(
            "transactions_committed",
            "Transactions whose commit markers were written",
            self.committed.clone(),
        );
        r.register(
            "transactions_aborted",
            "Transactions whose abort markers were written",
            self.aborted.clone(),
        );
        r.register("transactions_timed_out", "Transactions aborted by their timeout", self.timed_out.clone());
        r.register(
            "transactions_orphaned",
            "Transactions that a partition aborted because no coordinator knew them",
            self.orphans.clone(),
        );
        r.register(
            "transactions_open",
            "Transactions that are open or wait for markers at this broker's coordinators",
            self.open.clone(),
        );
        r.register_with_unit(
            "transaction_oldest_open",
            "Age of the oldest unfinished transaction at this broker's coordinators and partitions",
            Unit::Seconds,
            self.oldest.clone(),
        );
        r.register(
            "last_stable_offset_lag",
            "Largest distance between the high watermark and the last stable offset in any partition",
            self.stable_lag.clone(),
        );
    }

    /// `started_ms` has the start time of each unfinished transaction of a coordinator.
    pub(crate) fn note_coordinator(&self, index: u32, started_ms: impl Iterator<Item = i64>) {
        let (count, oldest) =
            started_ms.fold((0, i64::MAX), |(count, oldest), ms| (count + 1, oldest.min(ms)));
        let mut coordinators = self.coordinators.lock();
        if count == 0 {
            coordinators.remove(&index);
        } else {
            coordinators.insert(index, (count, oldest));
        }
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
