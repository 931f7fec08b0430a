//! The metrics that every listener has.

use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge};
use tidemill_runtime::Metrics;

type ByOperation = Family<[(&'static str, String); 2], Counter>;

/// The metrics of all listeners of one broker. Clones share the values.
#[derive(Clone, Default)]
pub struct ListenerMetrics {
    connections: Family<[(&'static str, &'static str); 1], Gauge>,
    refused_connections: Family<[(&'static str, &'static str); 1], Counter>,
    renewed_connections: Family<[(&'static str, &'static str); 1], Counter>,
    requests: ByOperation,
    failures: ByOperation,
}

impl ListenerMetrics {
    /// Creates the metrics, and registers them for the broker `member`.
    pub fn register(metrics: &Metrics, member: &str) -> Self {
        let own = Self::default();
        metrics.register("broker", &[("member", member)], |r| {
            r.register("listener_connections", "Open connections", own.connections.clone());
            r.register(
                "listener_refused_connections",
                "Connections that were closed at a limit",
                own.refused_connections.clone(),
            );
            r.register(
                "listener_renewed_connections",
                "Connections whose client was asked to reconnect after a broker was added",
                own.renewed_connections.clone(),
            );
            r.register("listener_requests", "Requests by operation", own.requests.clone());
            r.register("listener_failures", "Requests that failed as a whole", own.failures.clone());
        });
        own
    }

    /// The open connections of a listener.
    pub fn connections(&self, listener: &'static str) -> Gauge {
        self.connections.get_or_create(&[("listener", listener)]).clone()
    }

    /// The connections that a listener closed at a limit.
    pub fn refused_connections(&self, listener: &'static str) -> Counter {
        self.refused_connections.get_or_create(&[("listener", listener)]).clone()
    }

    /// The connections that a listener has renewed.
    pub fn renewed_connections(&self, listener: &'static str) -> Counter {
        self.renewed_connections.get_or_create(&[("listener", listener)]).clone()
    }

    /// The counters of an operation's requests and of its failures.
    pub fn operation(&self, listener: &str, operation: &str) -> (Counter, Counter) {
        let labels = [("listener", listener.to_owned()), ("operation", operation.to_owned())];
        let requests = self.requests.get_or_create(&labels).clone();
        let failures = self.failures.get_or_create(&labels).clone();
        (requests, failures)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_is_documented() {
        let metrics = Metrics::new();
        let own = ListenerMetrics::register(&metrics, "broker-0");
        own.connections("test").inc();
        own.refused_connections("test").inc();
        own.renewed_connections("test").inc();
        own.operation("test", "Write").0.inc();
        let page = include_str!("../../../../docs/reference/metrics.md");
        let text = metrics.encode();
        let types = text.lines().filter_map(|l| l.strip_prefix("# TYPE ")?.split_whitespace().next());
        let names: Vec<&str> = types.filter(|name| name.contains("_listener_")).collect();
        assert_eq!(names.len(), 5, "{text}");
        for name in names {
            assert!(page.contains(&format!("`{name}`")), "{name} is missing in docs/reference/metrics.md");
        }
    }
}
