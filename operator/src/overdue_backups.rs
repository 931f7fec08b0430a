//! The metric of overdue backups. It is read from the Clusters' status at each scrape, so a deleted Cluster leaves no series behind.

use std::{fmt, sync::Arc};

use kube::{ResourceExt, runtime::reflector::Store};
use parking_lot::Mutex;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, gauge::ConstGauge},
};
use tidemill_crd::Cluster;

use crate::plan::is_backup_overdue;

/// Reports for each Cluster with `spec.backups` whether its backup is overdue.
#[derive(Clone, Default)]
pub struct OverdueBackups(Arc<Mutex<Option<Store<Cluster>>>>);

impl OverdueBackups {
    /// Reports the Clusters of this store from now on.
    pub fn watch(&self, clusters: Store<Cluster>) {
        *self.0.lock() = Some(clusters);
    }
}

impl fmt::Debug for OverdueBackups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OverdueBackups")
    }
}

impl Collector for OverdueBackups {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(clusters) = self.0.lock().as_ref().map(Store::state) else { return Ok(()) };
        let help = "1 while a Cluster's scheduled backup is overdue";
        let mut metric = encoder.encode_descriptor("backup_overdue", help, None, MetricType::Gauge)?;
        for cluster in clusters.iter().filter(|cluster| cluster.spec.backups.is_some()) {
            // Prometheus gives the label `namespace` the operator's own.
            let labels = [
                ("cluster_namespace", cluster.namespace().unwrap_or_default()),
                ("cluster_name", cluster.name_any()),
            ];
            ConstGauge::new(u64::from(is_backup_overdue(cluster))).encode(metric.encode_family(&labels)?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kube::runtime::{reflector, watcher::Event};
    use serde_json::json;

    use super::*;

    #[test]
    fn the_metric_follows_the_condition_and_ends_with_the_cluster() {
        let (store, mut writer) = reflector::store::<Cluster>();
        let metrics = tidemill_runtime::Metrics::new();
        crate::metrics::OperatorMetrics::new(&metrics).overdue_backups.watch(store);
        let cluster = |reason: &str| {
            let condition = json!({
                "type": "BackedUp", "status": "False", "reason": reason, "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            });
            let cluster = json!({
                "metadata": {"name": "c", "namespace": "n"},
                "spec": {"bookiePools": [], "backups": {"schedule": "@daily"}},
                "status": {"conditions": [condition]},
            });
            serde_json::from_value::<Cluster>(cluster).unwrap()
        };
        let series = "tidemill_operator_backup_overdue{cluster_namespace=\"n\",cluster_name=\"c\"}";
        for (reason, value) in [("BackupPending", 0), ("BackupOverdue", 1)] {
            writer.apply_watcher_event(&Event::Apply(cluster(reason)));
            assert!(metrics.encode().contains(&format!("{series} {value}\n")), "{}", metrics.encode());
        }
        writer.apply_watcher_event(&Event::Delete(cluster("BackupOverdue")));
        assert!(!metrics.encode().contains(series));
    }
}
