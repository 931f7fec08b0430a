//! Metrics of the object store. They are documented in `docs/reference/metrics.md`.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
    registry::Registry,
};
use tidemill_offload::{BlockCache, Operation, Store, StoreStats};

/// Reads the store's counters at each scrape. A broker without a bucket has none of these series.
#[derive(Clone, Debug, Default)]
pub struct BucketMetrics(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    observed: OnceLock<(Arc<StoreStats>, BlockCache)>,
    healthy: AtomicBool,
    uploads_fail: AtomicBool,
    catalog_ms: AtomicI64,
    recovery_point_ms: AtomicI64,
    recovery_stalled: AtomicBool,
}

impl BucketMetrics {
    pub(crate) fn fill(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(self.clone()));
    }

    pub fn observe(&self, store: &Store, cache: &BlockCache) {
        self.0.observed.get_or_init(|| (store.stats().clone(), cache.clone()));
    }

    pub fn note_uploads(&self, fail: bool) {
        self.0.uploads_fail.store(fail, Relaxed);
    }

    pub fn note_recovery(&self, status: &tidemill_proto::v1::OffloadStatus) {
        self.0.recovery_point_ms.store(status.recovery_point_ms, Relaxed);
        self.0.recovery_stalled.store(status.recovery_point_stalled, Relaxed);
    }

    pub fn note(&self, healthy: bool, catalog_ms: i64) {
        self.0.healthy.store(healthy, Relaxed);
        self.0.catalog_ms.store(catalog_ms, Relaxed);
    }
}

impl Collector for BucketMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let Some((stats, cache)) = self.0.observed.get() else { return Ok(()) };
        for (name, help, counts) in [
            (
                "store_requests",
                "Requests to the object store",
                Operation::ALL.map(|(o, l)| (l, stats.requests(o))),
            ),
            (
                "store_errors",
                "Requests to the object store that failed",
                Operation::ALL.map(|(o, l)| (l, stats.errors(o))),
            ),
        ] {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            for (operation, count) in counts {
                ConstCounter::new(count).encode(family.encode_family(&[("operation", operation)])?)?;
            }
        }
        for (name, help, bytes) in [
            ("store_uploaded_bytes", "Bytes uploaded to the object store", stats.uploaded_bytes()),
            ("store_downloaded_bytes", "Bytes downloaded from the object store", stats.downloaded_bytes()),
        ] {
            ConstCounter::new(bytes).encode(encoder.encode_descriptor(
                name,
                help,
                None,
                MetricType::Counter,
            )?)?;
        }
        let cached = i64::try_from(cache.used_bytes()).unwrap_or(i64::MAX);
        let catalog_seconds = self.0.catalog_ms.load(Relaxed) / 1_000;
        for (name, help, value) in [
            (
                "store_up",
                "Whether the last check of the object store succeeded and uploads do not keep failing",
                (self.0.healthy.load(Relaxed) && !self.0.uploads_fail.load(Relaxed)).into(),
            ),
            ("store_cache_bytes", "Memory held by blocks from the object store", cached),
            (
                "store_catalog_timestamp_seconds",
                "Time at which the newest catalog was last up to date",
                catalog_seconds,
            ),
            (
                "store_recovery_point_timestamp_seconds",
                "Time that a restore from the bucket returns to",
                self.0.recovery_point_ms.load(Relaxed) / 1_000,
            ),
            (
                "store_recovery_point_stalled",
                "Whether the next recovery point has been due for too long",
                self.0.recovery_stalled.load(Relaxed).into(),
            ),
        ] {
            ConstGauge::new(value).encode(encoder.encode_descriptor(
                name,
                help,
                None,
                MetricType::Gauge,
            )?)?;
        }
        Ok(())
    }
}
