//! Metrics of offloading. They are documented in `docs/ops/broker.md`.

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::{Registry, Unit},
};
use tidemill_partition_log::tier::{Leftover, TierCounters, TierStatus};

type Amount = Gauge<u64, AtomicU64>;

/// Metrics of the offloader and the cleaner.
#[derive(Clone, Debug, Default)]
pub(crate) struct TierMetrics {
    backlog_bytes: Amount,
    backlog_ledgers: Amount,
    backlog_age: Amount,
    stored_bytes: Amount,
    uploaded: Counter,
    dropped: Counter,
    failures: Counter,
    read_failures: Counter,
    deleted: Counter,
    orphans: Counter,
    leftover_objects: Amount,
    leftover_bytes: Amount,
}

impl TierMetrics {
    /// Bytes that wait for upload.
    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes.get()
    }

    pub(crate) fn fill(&self, r: &mut Registry) {
        for (name, help, unit, gauge) in [
            ("offload_backlog", "Sealed ledgers that wait for upload", Unit::Bytes, &self.backlog_bytes),
            (
                "offload_backlog_age",
                "Age of the oldest ledger that waits for upload",
                Unit::Seconds,
                &self.backlog_age,
            ),
            (
                "offload_stored",
                "Offloaded data of the partitions that this broker owns",
                Unit::Bytes,
                &self.stored_bytes,
            ),
            (
                "offload_leftover",
                "Objects that are no longer needed and not deleted yet",
                Unit::Bytes,
                &self.leftover_bytes,
            ),
        ] {
            r.register_with_unit(name, help, unit, gauge.clone());
        }
        r.register(
            "offload_backlog_ledgers",
            "Sealed ledgers that wait for upload",
            self.backlog_ledgers.clone(),
        );
        r.register(
            "offload_leftover_objects",
            "Objects that wait to be deleted",
            self.leftover_objects.clone(),
        );
        for (name, help, counter) in [
            ("offload_ledgers_uploaded", "Ledgers uploaded and verified", &self.uploaded),
            ("offload_ledgers_dropped", "Offloaded ledgers dropped from the bookies", &self.dropped),
            ("offload_failures", "Offload attempts that failed and will be retried", &self.failures),
            ("offload_read_failures", "Reads of offloaded ledgers that failed", &self.read_failures),
            ("offload_objects_deleted", "Objects deleted because they were no longer needed", &self.deleted),
            ("offload_orphans_deleted", "Objects deleted because no metadata named them", &self.orphans),
        ] {
            r.register(name, help, counter.clone());
        }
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

    pub(crate) fn note_leftover(&self, leftover: Leftover) {
        self.leftover_objects.set(leftover.objects);
        self.leftover_bytes.set(leftover.bytes);
    }
}
