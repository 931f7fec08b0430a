//! The use and capacity of each memory pool, read when the metrics are scraped.

use std::fmt;

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
    registry::Unit,
};

use crate::memory::Pool;

#[derive(Debug)]
pub(super) struct MemoryMetrics(pub(super) Vec<Pool>);

impl MemoryMetrics {
    fn gauge(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        name: &str,
        help: &str,
        of: fn(&Pool) -> u64,
    ) -> fmt::Result {
        let mut family = encoder.encode_descriptor(name, help, Some(&Unit::Bytes), MetricType::Gauge)?;
        for pool in &self.0 {
            ConstGauge::new(of(pool)).encode(family.encode_family(&[("pool", pool.spec().name)])?)?;
        }
        Ok(())
    }
}

impl Collector for MemoryMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.gauge(&mut encoder, "memory_used", "Memory that a pool uses.", Pool::used)?;
        self.gauge(
            &mut encoder,
            "memory_capacity",
            "Memory that a pool can use while the others leave room.",
            Pool::capacity,
        )
    }
}
