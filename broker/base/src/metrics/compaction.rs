//! Compaction metrics. They are documented in `docs/reference/metrics.md`.

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use tidemill_partition_log::CompactionCounters;

use super::declare::declare_metrics;

declare_metrics! {
    /// Metrics of key compaction.
    pub(crate) struct CompactionMetrics {
        running: Gauge => "compactions_running", "Compactions in progress";
        passes: Counter => "compactions", "Compactions completed";
        failed: Counter => "compactions_failed", "Compactions that failed and will be retried";
        read_bytes: Counter => "compaction_read" in Bytes, "Bytes read by compactions";
        written_bytes: Counter => "compaction_written" in Bytes, "Bytes of batches written by compactions";
        kept: Counter => "compaction_records_kept", "Records kept by compactions";
        dropped: Counter => "compaction_records_dropped", "Records removed by compactions";
        dirty: Gauge<f64, AtomicU64> => "compaction_max_dirty" in Ratios,
            "Highest ratio of uncompacted bytes in any partition";
        progress: Gauge<f64, AtomicU64> => "compaction_progress" in Ratios,
            "Share of its input that the running compaction has read";
    }
}

impl CompactionMetrics {
    /// Takes over what was counted, the largest dirty share of all partitions, and how far the pass is that runs.
    pub(crate) fn note(&self, counted: &CompactionCounters, max_dirty_permille: u16, progress_percent: u8) {
        let now = |c: &AtomicU64| c.load(Ordering::Relaxed);
        self.running.set(i64::try_from(now(&counted.running)).unwrap_or(i64::MAX));
        for (metric, counter) in [
            (&self.passes, &counted.passes),
            (&self.failed, &counted.failed),
            (&self.read_bytes, &counted.read_bytes),
            (&self.written_bytes, &counted.written_bytes),
            (&self.kept, &counted.kept_records),
            (&self.dropped, &counted.dropped_records),
        ] {
            metric.inc_by(now(counter).saturating_sub(metric.get()));
        }
        self.dirty.set(f64::from(max_dirty_permille) / 1_000.0);
        self.progress.set(f64::from(progress_percent) / 100.0);
    }
}
