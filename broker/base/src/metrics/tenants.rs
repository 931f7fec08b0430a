//! What tenants use and may use. Every broker reports the values of the whole cluster.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
};
use tidemill_types::tenant::TenantStatus;

use super::declare::declare_metrics;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    tenant: String,
    resource: &'static str,
}

declare_metrics! {
    /// The metrics. Clones share the values.
    pub struct TenantMetrics {
        usage: Family<Labels, Gauge> => "tenant_usage", "Partitions, queues or stored bytes of a tenant";
        limit: Family<Labels, Gauge> => "tenant_limit",
            "A tenant's limit on partitions, queues or stored bytes";
        pub refused: Counter => "tenant_writes_refused", "Writes refused at a tenant's storage limit";
        pub topic_full: Counter => "topic_full_writes_refused",
            "Writes refused at a topic's size limit";
    }
}

/// The labels, use and limit of each resource.
fn series(status: &TenantStatus) -> [(Labels, u64, Option<u64>); 3] {
    let (usage, limits) = (status.usage, status.tenant.limits);
    let labels = |resource| Labels { tenant: status.tenant.name.clone(), resource };
    [
        (labels("partitions"), usage.partitions, limits.partitions),
        (labels("queues"), usage.queues, limits.queues),
        (labels("stored_bytes"), usage.stored_bytes, limits.stored_bytes),
    ]
}

impl TenantMetrics {
    /// Replaces the series of `old` with those of `new`.
    pub(crate) fn replace(&self, old: &[TenantStatus], new: &[TenantStatus]) {
        let is_gone = |status: &&TenantStatus| new.iter().all(|kept| kept.tenant.name != status.tenant.name);
        for (labels, ..) in old.iter().filter(is_gone).flat_map(series) {
            self.usage.remove(&labels);
            self.limit.remove(&labels);
        }
        let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        for (labels, used, limit) in new.iter().flat_map(series) {
            self.usage.get_or_create(&labels).set(signed(used));
            if let Some(limit) = limit {
                self.limit.get_or_create(&labels).set(signed(limit));
            } else {
                self.limit.remove(&labels);
            }
        }
    }
}
