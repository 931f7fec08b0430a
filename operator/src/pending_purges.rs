//! The metric of topics that will be purged because their Topic was deleted.

use std::{collections::BTreeMap, fmt, sync::Arc};

use parking_lot::Mutex;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};

/// The most series for one Cluster. A later purge appears once earlier ones have run.
const MAX_TOPICS: usize = 10_000;

/// The namespace and name of a Cluster.
pub type ClusterKey = (String, String);
/// When a purge is due, in seconds since the Unix epoch, and the name of its topic.
pub type Purge = (i64, String);

/// The last known purges of each Cluster.
#[derive(Clone, Debug, Default)]
pub struct PendingPurges(Arc<Mutex<BTreeMap<ClusterKey, Vec<Purge>>>>);

impl PendingPurges {
    /// Replaces the purges of a Cluster.
    pub fn set(&self, cluster: ClusterKey, mut purges: Vec<Purge>) {
        purges.sort_unstable();
        purges.truncate(MAX_TOPICS);
        self.0.lock().insert(cluster, purges);
    }

    /// Forgets all other Clusters.
    pub fn retain(&self, clusters: &[ClusterKey]) {
        self.0.lock().retain(|cluster, _| clusters.contains(cluster));
    }
}

impl Collector for PendingPurges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let help = "When the records of a deleted Topic will be purged";
        let mut metric =
            encoder.encode_descriptor("topic_purge_timestamp_seconds", help, None, MetricType::Gauge)?;
        for ((namespace, name), purges) in &*self.0.lock() {
            for (at, topic) in purges {
                let labels = [
                    ("cluster_namespace", namespace.as_str()),
                    ("cluster_name", name.as_str()),
                    ("topic", topic.as_str()),
                ];
                ConstGauge::new(*at).encode(metric.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_series_ends_with_its_purge_or_its_cluster() {
        let metrics = tidemill_runtime::Metrics::new();
        let purges = crate::metrics::OperatorMetrics::new(&metrics).pending_purges;
        let cluster = ("n".to_owned(), "c".to_owned());
        let series = r#"purge_timestamp_seconds{cluster_namespace="n",cluster_name="c",topic="t"} 7"#;
        purges.set(cluster.clone(), vec![(7, "t".to_owned())]);
        purges.retain(std::slice::from_ref(&cluster));
        assert!(metrics.encode().contains(series), "{}", metrics.encode());
        purges.set(cluster.clone(), Vec::new());
        assert!(!metrics.encode().contains(series));
        purges.set(cluster, vec![(7, "t".to_owned())]);
        purges.retain(&[]);
        assert!(!metrics.encode().contains(series));
    }
}
