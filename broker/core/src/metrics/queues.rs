//! The metrics of queues.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
};

use parking_lot::Mutex;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::{Registry, Unit},
};
use tidemill_types::GroupName;

use crate::api::QueueStats;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByQueue {
    queue: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByState {
    queue: String,
    state: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByOutcome {
    queue: String,
    outcome: &'static str,
}

/// The metrics. Clones share the values.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueueMetrics {
    pub(crate) duplicates: Counter,
    queues: Gauge,
    messages: Family<ByState, Gauge>,
    oldest: Family<ByQueue, Gauge>,
    settled: Family<ByOutcome, Counter>,
    exported: Arc<Mutex<BTreeSet<GroupName>>>,
}

fn states(name: &GroupName, s: &QueueStats) -> [(ByState, u64); 5] {
    let all = [
        ("available", s.available),
        ("in_flight", s.in_flight),
        ("delayed", s.delayed),
        ("moving", s.moving),
        ("unread", s.unread),
    ];
    all.map(|(state, count)| (ByState { queue: name.to_string(), state }, count))
}

fn outcomes(name: &GroupName, s: &QueueStats) -> [(ByOutcome, u64); 3] {
    let all = [("acknowledged", s.acknowledged), ("dead_lettered", s.dead_lettered), ("dropped", s.dropped)];
    all.map(|(outcome, count)| (ByOutcome { queue: name.to_string(), outcome }, count))
}

impl QueueMetrics {
    pub(crate) fn fill(&self, r: &mut Registry) {
        r.register("queues", "Queues that this broker coordinates", self.queues.clone());
        r.register("queue_messages", "Messages in a queue, by state", self.messages.clone());
        r.register_with_unit(
            "queue_oldest_message",
            "Age of a queue's oldest message",
            Unit::Seconds,
            self.oldest.clone(),
        );
        r.register("queue_settled", "Messages that have left a queue, by outcome", self.settled.clone());
        r.register(
            "queue_duplicates",
            "Messages that a deduplication window suppressed",
            self.duplicates.clone(),
        );
    }

    /// Replaces all series. `count` includes the queues that have none.
    pub(crate) fn replace(&self, all: &BTreeMap<GroupName, QueueStats>, count: usize, now_ms: i64) {
        let mut exported = self.exported.lock();
        for gone in exported.iter().filter(|name| !all.contains_key(*name)) {
            for (labels, _) in states(gone, &QueueStats::default()) {
                self.messages.remove(&labels);
            }
            for (labels, _) in outcomes(gone, &QueueStats::default()) {
                self.settled.remove(&labels);
            }
            self.oldest.remove(&ByQueue { queue: gone.to_string() });
        }
        for (name, stats) in all {
            for (labels, count) in states(name, stats) {
                self.messages.get_or_create(&labels).set(count.cast_signed());
            }
            for (labels, count) in outcomes(name, stats) {
                self.settled.get_or_create(&labels).inner().store(count, Ordering::Relaxed);
            }
            let age_ms = stats.oldest_ms.map_or(0, |oldest_ms| now_ms.saturating_sub(oldest_ms).max(0));
            self.oldest.get_or_create(&ByQueue { queue: name.to_string() }).set(age_ms / 1_000);
        }
        *exported = all.keys().cloned().collect();
        self.queues.set(i64::try_from(count).unwrap_or(i64::MAX));
    }
}
