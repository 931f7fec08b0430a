//! The metrics of drains, with one series for each bookie.

use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};
use tidemill_proto::meta::DrainStatus;

/// A name, its help, and its value for one bookie.
type Family = (&'static str, &'static str, fn(&DrainStatus) -> u64);

const FAMILIES: [Family; 6] = [
    ("drain_active", "1 while the bookie is draining (leader only)", |d| d.draining.into()),
    (
        "drain_remaining_seconds",
        "Estimated time until the bookie is empty, whether or not its drain has started (leader only)",
        |d| d.remaining_ms.div_ceil(1_000),
    ),
    ("drain_remaining_bytes", "Payload bytes that a drain of the bookie has to copy (leader only)", |d| {
        d.remaining_bytes
    }),
    ("drain_moved_bytes", "Payload bytes that have left the bookie during its drain (leader only)", |d| {
        d.moved_bytes
    }),
    (
        "drain_missing_bytes",
        "Stored bytes of the bookie that the other bookies have no room for (leader only)",
        |d| d.missing_bytes,
    ),
    ("drain_stalled", "1 while the bookie's drain makes no progress (leader only)", |d| d.stalled.into()),
];

pub(crate) fn encode(drains: &[DrainStatus], out: &mut DescriptorEncoder<'_>) -> std::fmt::Result {
    for (name, help, value) in FAMILIES {
        let mut family = out.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for drain in drains {
            // A bookie that starts on an empty disk has the name of the one before it.
            let uuid = uuid::Uuid::from_slice(&drain.bookie).unwrap_or_default().to_string();
            let bookie = drain.name.replace(|c: char| c == '"' || c == '\\' || c.is_control(), "_");
            let labels = [("bookie", bookie.as_str()), ("uuid", uuid.as_str())];
            ConstGauge::new(i64::try_from(value(drain)).unwrap_or(i64::MAX))
                .encode(family.encode_family(&labels)?)?;
        }
    }
    Ok(())
}
