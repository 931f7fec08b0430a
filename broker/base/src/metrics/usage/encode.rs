//! Builds the series of usage at each scrape.

use std::fmt;

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, NoLabelSet},
    metrics::MetricType,
    registry::Unit,
};

use super::{Amounts, Direction, Stored, UsageMetrics, meter::LOCALITIES};

impl Collector for UsageMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut collected = self.0.collected.lock();
        collected.collect(&self.0);
        let traffic = [
            ("topic", collected.topics.series()),
            ("user", collected.users.series()),
            ("tenant", collected.tenants.clone().into_iter().collect()),
        ];
        let sizes =
            [("topic", collected.stored_topics.clone()), ("tenant", collected.stored_tenants.clone())];
        let unmeasured = collected.unmeasured_partitions;
        drop(collected);
        for (label, rows) in &traffic {
            encode_traffic(&mut encoder, label, ("written", Direction::Written), rows)?;
            encode_traffic(&mut encoder, label, ("read", Direction::Read), rows)?;
        }
        for (label, rows) in &sizes {
            encode_sizes(&mut encoder, label, rows)?;
        }
        let help = "Partitions of this broker that are missing from the stored bytes.";
        encoder
            .encode_descriptor("unmeasured_partitions", help, None, MetricType::Gauge)?
            .encode_gauge(&unmeasured)?;
        Ok(())
    }
}

fn encode_traffic(
    encoder: &mut DescriptorEncoder<'_>,
    label: &str,
    (verb, direction): (&str, Direction),
    rows: &[(String, Amounts)],
) -> fmt::Result {
    let (bytes, records) = (format!("{label}_{verb}"), format!("{label}_{verb}_records"));
    {
        let help =
            format!("Bytes {verb} by this broker's clients, by {label} and by whether they crossed zones.");
        let mut family = encoder.encode_descriptor(&bytes, &help, Some(&Unit::Bytes), MetricType::Counter)?;
        for (name, amounts) in rows {
            for (locality, value) in LOCALITIES.into_iter().zip(&amounts[direction.start() + 1..]) {
                let labels = [(label, name.as_str()), ("locality", locality)];
                family.encode_family(&labels)?.encode_counter::<NoLabelSet, u64, u64>(value, None)?;
            }
        }
    }
    let help = format!("Records {verb} by this broker's clients, by {label}.");
    let mut family = encoder.encode_descriptor(&records, &help, None, MetricType::Counter)?;
    for (name, amounts) in rows {
        let labels = [(label, name.as_str())];
        family
            .encode_family(&labels)?
            .encode_counter::<NoLabelSet, u64, u64>(&amounts[direction.start()], None)?;
    }
    Ok(())
}

fn encode_sizes(encoder: &mut DescriptorEncoder<'_>, label: &str, rows: &[(String, Stored)]) -> fmt::Result {
    let metric = format!("{label}_stored");
    let help = format!("Bytes of one replica of this broker's partitions, by {label} and tier.");
    let mut family = encoder.encode_descriptor(&metric, &help, Some(&Unit::Bytes), MetricType::Gauge)?;
    for (name, sizes) in rows {
        for (tier, value) in ["bookies", "bucket"].into_iter().zip(sizes) {
            let labels = [(label, name.as_str()), ("tier", tier)];
            family.encode_family(&labels)?.encode_gauge(value)?;
        }
    }
    Ok(())
}
