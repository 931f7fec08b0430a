//! Metrics of offloading. They are documented in `docs/reference/metrics.md`.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use tidemill_partition_log::{
    LogContext,
    tier::{Leftover, TierCounters, TierStatus},
};

use super::declare::declare_metrics;

type Amount = Gauge<u64, AtomicU64>;

declare_metrics! {
    /// Metrics of the offloader and the cleaner.
    pub struct TierMetrics {
        backlog_bytes: Amount => "offload_backlog" in Bytes, "Sealed ledgers that wait for upload";
        backlog_age: Amount => "offload_backlog_age" in Seconds,
            "Age of the oldest ledger that waits for upload";
        stored_bytes: Amount => "offload_stored" in Bytes,
            "Offloaded data of the partitions that this broker owns";
        leftover_bytes: Amount => "offload_leftover" in Bytes,
            "Objects that are no longer needed and not deleted yet";
        backlog_ledgers: Amount => "offload_backlog_ledgers", "Sealed ledgers that wait for upload";
        leftover_objects: Amount => "offload_leftover_objects", "Objects that wait to be deleted";
        uploaded: Counter => "offload_ledgers_uploaded", "Ledgers uploaded and verified";
        dropped: Counter => "offload_ledgers_dropped", "Offloaded ledgers dropped from the bookies";
        failures: Counter => "offload_failures", "Offload attempts that failed and will be retried";
        read_failures: Counter => "offload_read_failures", "Reads of offloaded ledgers that failed";
        deleted: Counter => "offload_objects_deleted", "Objects deleted because they were no longer needed";
        orphans: Counter => "offload_orphans_deleted", "Objects deleted because no metadata named them";
        erasure_time: Amount => "erasure_time" in Seconds, "The erasure time, or 0 without one";
        dead_age: Amount => "dead_bytes_age" in Seconds,
            "With an erasure time, the longest that deleted records may have been in a ledger or an unused object";
        /// When the oldest object that waits to be deleted was last needed, in ms of quorum time.
        leftover_since_ms: Arc<Mutex<Option<i64>>>;
    }
}

impl TierMetrics {
    /// Bytes that wait for upload.
    pub fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes.get()
    }

    /// Copies the counters, and sums up the owned partitions. `now_ms` is quorum time.
    pub(crate) fn note(&self, counted: &TierCounters, partitions: &[&TierStatus], now_ms: Option<i64>) {
        for (metric, counter) in [
            (&self.uploaded, &counted.uploaded_ledgers),
            (&self.dropped, &counted.dropped_ledgers),
            (&self.failures, &counted.failures),
            (&self.read_failures, &counted.read_failures),
            (&self.deleted, &counted.deleted_objects),
            (&self.orphans, &counted.deleted_orphans),
        ] {
            metric.inc_by(counter.load(Ordering::Relaxed).saturating_sub(metric.get()));
        }
        self.backlog_bytes.set(partitions.iter().map(|p| p.pending_bytes).sum());
        self.backlog_ledgers.set(partitions.iter().map(|p| p.pending_ledgers as u64).sum());
        self.stored_bytes.set(partitions.iter().map(|p| p.offloaded_bytes).sum());
        let oldest = partitions.iter().filter_map(|p| p.pending_since_ms).min();
        let age_ms = oldest.zip(now_ms).map_or(0, |(since, now)| now.saturating_sub(since));
        self.backlog_age.set(u64::try_from(age_ms / 1_000).unwrap_or(0));
    }

    pub fn note_leftover(&self, leftover: Leftover) {
        self.leftover_objects.set(leftover.objects);
        self.leftover_bytes.set(leftover.bytes);
        *self.leftover_since_ms.lock() = leftover.since_ms;
    }

    /// The age that [`Self::note_erasure`] last found, in whole seconds.
    pub fn dead_bytes_age(&self) -> std::time::Duration {
        std::time::Duration::from_secs(self.dead_age.get())
    }

    pub(crate) fn note_erasure(&self, time_ms: u64, logs: &LogContext) {
        if time_ms == 0 {
            return;
        }
        self.erasure_time.set(time_ms / 1_000);
        let oldest = logs.dead_since_ms().into_iter().chain(*self.leftover_since_ms.lock()).min();
        let age_ms =
            oldest.zip(logs.meta.quorum_time_ms()).map_or(0, |(since, now)| now.saturating_sub(since));
        self.dead_age.set(u64::try_from(age_ms / 1_000).unwrap_or(0));
    }
}
