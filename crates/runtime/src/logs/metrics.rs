//! The metrics of a destination.

use std::fmt;

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, NoLabelSet},
    metrics::MetricType,
    registry::Unit,
};

use super::destination::Destination;

#[derive(Debug)]
pub(super) struct DestinationMetrics(pub(super) Destination);

impl Collector for DestinationMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let backlog = self.0.backlog();
        // Alerts fire above 0, so the lines of a write that is merely under way must not count.
        let pending = if self.0.is_behind() { backlog.lines } else { 0 };
        let help = "Lines that wait to be written, while the destination is behind.";
        encoder
            .encode_descriptor("pending_lines", help, None, MetricType::Gauge)?
            .encode_gauge(&pending.cast_signed())?;
        let help = "Age of the oldest line that waits to be written, or 0.";
        encoder
            .encode_descriptor("delay", help, Some(&Unit::Seconds), MetricType::Gauge)?
            .encode_gauge(&backlog.delay.as_secs().cast_signed())?;
        let help = "Lines that were dropped because too many were waiting.";
        encoder
            .encode_descriptor("dropped_lines", help, None, MetricType::Counter)?
            .encode_counter::<NoLabelSet, _, u64>(&backlog.dropped, None)
    }
}
