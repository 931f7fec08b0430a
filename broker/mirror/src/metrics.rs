//! The metrics of fetching. Those of lag and of copied records belong to the core.

use prometheus_client::metrics::{counter::Counter, family::Family};
use tidemill_runtime::Metrics;

type ByMirror = Family<Vec<(&'static str, String)>, Counter>;

#[derive(Default)]
pub(crate) struct Families {
    fetches: ByMirror,
    fetched_bytes: ByMirror,
    errors: ByMirror,
}

/// The series of one mirror.
pub(crate) struct FetchMetrics {
    pub(crate) fetches: Counter,
    pub(crate) fetched_bytes: Counter,
    pub(crate) errors: Counter,
}

impl Families {
    pub(crate) fn register(metrics: &Metrics, member: &str) -> Self {
        let own = Self::default();
        metrics.register("mirror", &[("member", member)], |r| {
            r.register("fetches", "Fetch responses from the source", own.fetches.clone());
            r.register("fetched_bytes", "Bytes of record batches from the source", own.fetched_bytes.clone());
            r.register("fetch_errors", "Failed requests to the leaders of the source", own.errors.clone());
        });
        own
    }

    pub(crate) fn of(&self, mirror: &str) -> FetchMetrics {
        let labels = vec![("mirror", mirror.to_owned())];
        let [fetches, fetched_bytes, errors] = self.all().map(|family| family.get_or_create(&labels).clone());
        FetchMetrics { fetches, fetched_bytes, errors }
    }

    pub(crate) fn remove(&self, mirror: &str) {
        let labels = vec![("mirror", mirror.to_owned())];
        for family in self.all() {
            family.remove(&labels);
        }
    }

    fn all(&self) -> [&ByMirror; 3] {
        [&self.fetches, &self.fetched_bytes, &self.errors]
    }
}
