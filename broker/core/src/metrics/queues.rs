//! The metrics of queues.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use parking_lot::Mutex;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::{Registry, Unit},
};
use tidemill_types::GroupName;

use crate::api::{QueueAccounts, QueueStats};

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

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ByReason {
    queue: String,
    reason: &'static str,
}

/// The metrics. Clones share the values.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueueMetrics {
    pub(crate) duplicates: Counter,
    pub(crate) memory: Gauge,
    queues: Gauge,
    messages: Family<ByState, Gauge>,
    oldest: Family<ByQueue, Gauge>,
    consumers: Family<ByQueue, Gauge>,
    accepted: Family<ByQueue, Counter>,
    settled: Family<ByOutcome, Counter>,
    dropped: Family<ByReason, Counter>,
    /// The values of the series.
    exported: Arc<Mutex<BTreeMap<GroupName, (QueueAccounts, usize)>>>,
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

fn outcomes(name: &GroupName, a: &QueueAccounts) -> [(ByOutcome, u64); 6] {
    let all = [
        ("acknowledged", a.stats.acknowledged),
        ("dead_lettered", a.stats.dead_lettered),
        ("dropped", a.stats.dropped),
        ("redriven", a.tally.redriven),
        ("filtered", a.tally.filtered),
        ("purged", a.tally.purged),
    ];
    all.map(|(outcome, count)| (ByOutcome { queue: name.to_string(), outcome }, count))
}

fn reasons(name: &GroupName, a: &QueueAccounts) -> [(ByReason, u64); 7] {
    let all = [
        ("expired", a.tally.expired),
        ("delivery_limit", a.tally.delivery_limit),
        ("rejected", a.tally.rejected),
        ("deleted", a.tally.deleted),
        ("unreadable", a.tally.unreadable),
        ("overflow", a.overflowed),
        ("unknown", a.unexplained()),
    ];
    all.map(|(reason, count)| (ByReason { queue: name.to_string(), reason }, count))
}

impl QueueMetrics {
    pub(crate) fn fill(&self, r: &mut Registry) {
        r.register("queues", "Queues that this broker coordinates", self.queues.clone());
        r.register_with_unit(
            "queue_memory",
            "Memory of the indexes, deliveries and deduplication windows of queues, and of temporary queues",
            Unit::Bytes,
            self.memory.clone(),
        );
        r.register("queue_messages", "Messages in a queue, by state", self.messages.clone());
        r.register_with_unit(
            "queue_oldest_message",
            "Age of a queue's oldest message",
            Unit::Seconds,
            self.oldest.clone(),
        );
        r.register("queue_consumers", "Consumers that a queue pushes messages to", self.consumers.clone());
        r.register("queue_accepted", "Messages that have entered a queue", self.accepted.clone());
        r.register("queue_settled", "Messages that have left a queue, by outcome", self.settled.clone());
        r.register("queue_dropped", "Messages that a queue has dropped, by reason", self.dropped.clone());
        r.register(
            "queue_duplicates",
            "Messages that a deduplication window suppressed",
            self.duplicates.clone(),
        );
    }

    /// Replaces all series. `all` has each queue's counts and number of consumers. `count` includes the queues that have none.
    pub(crate) fn replace(
        &self,
        all: &BTreeMap<GroupName, (QueueAccounts, usize)>,
        count: usize,
        now_ms: i64,
    ) {
        let mut exported = self.exported.lock();
        for gone in exported.keys().filter(|name| !all.contains_key(*name)) {
            for (labels, _) in states(gone, &QueueStats::default()) {
                self.messages.remove(&labels);
            }
            for (labels, _) in outcomes(gone, &QueueAccounts::default()) {
                self.settled.remove(&labels);
            }
            for (labels, _) in reasons(gone, &QueueAccounts::default()) {
                self.dropped.remove(&labels);
            }
            self.accepted.remove(&ByQueue { queue: gone.to_string() });
            self.consumers.remove(&ByQueue { queue: gone.to_string() });
            self.oldest.remove(&ByQueue { queue: gone.to_string() });
        }
        exported.retain(|name, _| all.contains_key(name));
        for (name, current @ (accounts, consumers)) in all {
            let stats = &accounts.stats;
            // Without a message that ages, equal counts give equal series.
            if stats.oldest_ms.is_none() && exported.get(name) == Some(current) {
                continue;
            }
            exported.insert(name.clone(), *current);
            for (labels, count) in states(name, stats) {
                self.messages.get_or_create(&labels).set(count.cast_signed());
            }
            for (labels, count) in outcomes(name, accounts) {
                self.settled.get_or_create(&labels).inner().store(count, Ordering::Relaxed);
            }
            for (labels, count) in reasons(name, accounts) {
                self.dropped.get_or_create(&labels).inner().store(count, Ordering::Relaxed);
            }
            let queue = ByQueue { queue: name.to_string() };
            self.accepted.get_or_create(&queue).inner().store(accounts.tally.accepted, Ordering::Relaxed);
            self.consumers.get_or_create(&queue).set(i64::try_from(*consumers).unwrap_or(i64::MAX));
            let age_ms = stats.oldest_ms.map_or(0, |oldest_ms| now_ms.saturating_sub(oldest_ms).max(0));
            self.oldest.get_or_create(&queue).set(age_ms / 1_000);
        }
        self.queues.set(i64::try_from(count).unwrap_or(i64::MAX));
    }
}
