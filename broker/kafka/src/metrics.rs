//! The metrics of one listener. They are documented in `docs/guides/from-kafka.md`.

use std::collections::HashMap;

use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge};
use tidemill_broker_core::ListenerName;
use tidemill_kafka_wire::ApiKey;
use tidemill_runtime::Metrics;

pub(crate) struct ListenerMetrics {
    pub(crate) rejected: Counter,
    requests: HashMap<ApiKey, Counter>,
}

impl ListenerMetrics {
    pub(crate) fn register(
        metrics: &Metrics,
        member: &str,
        listener: ListenerName,
        connections: &Gauge,
    ) -> Self {
        let family = Family::<Vec<(&str, String)>, Counter>::default();
        let counter = |api: &ApiKey| (*api, family.get_or_create(&vec![("api", format!("{api:?}"))]).clone());
        let requests = ApiKey::ALL.iter().map(counter).collect();
        let own = Self { rejected: Counter::default(), requests };
        metrics.register("kafka", &[("member", member), ("listener", listener.0)], |r| {
            r.register("connections", "Open connections", connections.clone());
            r.register("requests", "Requests received", family);
            r.register("rejected_requests", "Malformed or unsupported requests", own.rejected.clone());
        });
        own
    }

    pub(crate) fn count_request(&self, api: ApiKey) {
        if let Some(counter) = self.requests.get(&api) {
            counter.inc();
        }
    }
}
