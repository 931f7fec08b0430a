//! The operations of a listener, and their counters.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

use prometheus_client::metrics::counter::Counter;
use tidemill_broker_base::{access::ListenerName, metrics::listeners::ListenerMetrics};

/// What quotas have to know about an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Its request is a stream of messages.
    pub streams: bool,
    /// Its requests write records.
    pub writes: bool,
    /// Its responses carry data that the quota of bytes out holds back.
    pub reads: bool,
}

/// One of the operations in a listener's [`Policy`](super::Policy).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation(usize);

impl Operation {
    /// A request that is not decoded yet, or that the policy does not list.
    pub const OTHER: Self = Self(usize::MAX);
}

pub(super) struct Entry {
    /// `None` for [`Operation::OTHER`].
    pub(super) name: Option<Arc<str>>,
    pub(super) traffic: Traffic,
    /// Requests and failures. They are looked up once, so counting takes no lock, and an unused operation has no series.
    counters: OnceLock<(Counter, Counter)>,
}

pub(super) struct Operations {
    listener: ListenerName,
    metrics: ListenerMetrics,
    by_name: HashMap<String, Operation>,
    entries: Vec<Entry>,
    other: Entry,
}

impl Operations {
    pub(super) fn new(listener: ListenerName, all: Vec<(String, Traffic)>, metrics: ListenerMetrics) -> Self {
        let entry = |name, traffic| Entry { name, traffic, counters: OnceLock::new() };
        let entries = all.iter().map(|(name, traffic)| entry(Some(name.as_str().into()), *traffic)).collect();
        let by_name =
            all.into_iter().enumerate().map(|(index, (name, _))| (name, Operation(index))).collect();
        Self { listener, metrics, by_name, entries, other: entry(None, Traffic::default()) }
    }

    pub(super) fn find(&self, name: &str) -> Operation {
        self.by_name.get(name).copied().unwrap_or(Operation::OTHER)
    }

    pub(super) fn get(&self, operation: Operation) -> &Entry {
        self.entries.get(operation.0).unwrap_or(&self.other)
    }

    pub(super) fn count(&self, operation: Operation, has_failed: bool) {
        let entry = self.get(operation);
        let (requests, failures) = entry.counters.get_or_init(|| {
            self.metrics.operation(self.listener.0, entry.name.as_deref().unwrap_or("other"))
        });
        requests.inc();
        if has_failed {
            failures.inc();
        }
    }
}
