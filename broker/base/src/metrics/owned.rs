//! The number of partitions that a broker serves.

use std::fmt;

use prometheus_client::{
    encoding::{EncodeMetric, MetricEncoder},
    metrics::{MetricType, gauge::Gauge},
};

/// A broker that is cut off holds its partitions until it hears from the quorum again, but others serve them.
#[derive(Debug)]
pub(super) struct ServedPartitions {
    pub(super) held: Gauge,
    pub(super) unavailable: Gauge,
}

impl EncodeMetric for ServedPartitions {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_gauge(&if self.unavailable.get() == 0 { self.held.get() } else { 0 })
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}
