//! The metrics of queues.

use std::{collections::BTreeMap, fmt, sync::Arc};

use parking_lot::Mutex;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, NoLabelSet},
    metrics::{MetricType, counter::Counter, gauge::Gauge},
    registry::{Registry, Unit},
};
use tidemill_types::{GroupName, own_letters, usage::Usage};

use crate::api::{QueueAccounts, StuckApplication};

/// Each queue in the metrics counts as this many series against `group-lag-series`.
const SERIES: u32 = 9;

/// The counts of one queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    /// The counts of its messages.
    pub accounts: QueueAccounts,
    /// The number of its consumers.
    pub consumers: usize,
    /// A length limit that is nearly used up, if the queue refuses messages at it.
    pub near_limit: Option<Usage>,
    /// The start of the longest stall among the partitions in which a worker has received a message.
    pub stalled_since_ms: Option<i64>,
    /// The failures of the message that has failed most often. It is 0 while the queue is paused.
    pub worst_failures: u64,
}

/// The milliseconds since a time, or 0 without one.
fn elapsed_ms(since_ms: Option<i64>, now_ms: i64) -> u64 {
    since_ms.map_or(0, |since_ms| now_ms.max(since_ms).abs_diff(since_ms))
}

/// The counts of the queues that this broker coordinates. Their series are built at each scrape. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct QueueSeries(Arc<Mutex<Exported>>);

#[derive(Debug, Default)]
struct Exported {
    queues: BTreeMap<GroupName, Counted>,
    max_queues: usize,
    now_ms: i64,
}

/// The metrics. Clones share the values.
#[derive(Clone, Debug, Default)]
pub struct QueueMetrics {
    pub duplicates: Counter,
    pub inspections: Counter,
    pub memory: Gauge,
    pub series: QueueSeries,
}

/// The values of one metric for one queue, each with the value of its second label, if it has one.
type Values<'a> = &'a dyn Fn(&Counted) -> Vec<(&'static str, u64)>;

fn states(counted: &Counted) -> Vec<(&'static str, u64)> {
    let s = &counted.accounts.stats;
    vec![
        ("available", s.available),
        ("in_flight", s.in_flight),
        ("delayed", s.delayed),
        ("moving", s.moving),
        ("unread", s.unread),
    ]
}

fn outcomes(counted: &Counted) -> Vec<(&'static str, u64)> {
    let a = &counted.accounts;
    vec![
        ("acknowledged", a.stats.acknowledged),
        ("dead_lettered", a.stats.dead_lettered),
        ("dropped", a.stats.dropped),
        ("redriven", a.tally.redriven),
        ("filtered", a.tally.filtered),
        ("purged", a.tally.purged),
    ]
}

fn reasons(counted: &Counted) -> Vec<(&'static str, u64)> {
    let a = &counted.accounts;
    vec![
        ("expired", a.tally.expired),
        ("delivery_limit", a.tally.delivery_limit),
        ("rejected", a.tally.rejected),
        ("deleted", a.tally.deleted),
        ("unreadable", a.tally.unreadable),
        ("overflow", a.overflowed),
        ("unknown", a.unexplained()),
    ]
}

impl QueueMetrics {
    pub(crate) fn fill(&self, r: &mut Registry) {
        r.register_with_unit(
            "queue_memory",
            "Memory of the indexes, deliveries and deduplication windows of queues, and of temporary queues",
            Unit::Bytes,
            self.memory.clone(),
        );
        r.register(
            "queue_duplicates",
            "Messages that a deduplication window suppressed",
            self.duplicates.clone(),
        );
        r.register(
            "queue_inspections",
            "Times that a queue was counted after a change",
            self.inspections.clone(),
        );
        r.register_collector(Box::new(self.series.clone()));
    }
}

impl QueueSeries {
    pub fn get(&self, name: &GroupName) -> Option<Counted> {
        self.0.lock().queues.get(name).copied()
    }

    pub fn all(&self) -> BTreeMap<GroupName, Counted> {
        self.0.lock().queues.clone()
    }

    /// Replaces or removes the counts of a queue, and returns the previous ones.
    pub fn set(&self, name: &GroupName, counted: Option<Counted>) -> Option<Counted> {
        let queues = &mut self.0.lock().queues;
        match counted {
            Some(counted) => queues.insert(name.clone(), counted),
            None => queues.remove(name),
        }
    }

    /// The queues that are stuck at this time.
    pub fn stuck(&self, now_ms: i64) -> Vec<StuckApplication> {
        let of = |(name, c): (&GroupName, &Counted)| {
            StuckApplication::of(
                name.as_str(),
                true,
                elapsed_ms(c.stalled_since_ms, now_ms),
                c.worst_failures,
            )
        };
        self.0.lock().queues.iter().filter_map(of).collect()
    }

    /// Sets the time at which ages are measured, and the limit on the number of series.
    pub fn refresh(&self, now_ms: i64, max_series: u32) {
        let mut exported = self.0.lock();
        exported.now_ms = now_ms;
        exported.max_queues = (max_series / SERIES) as usize;
    }
}

impl Collector for QueueSeries {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        use MetricType::{Counter, Gauge};
        let exported = self.0.lock();
        let now_ms = exported.now_ms;
        let shown = || exported.queues.iter().filter(|(name, _)| !own_letters::is_name(name.as_str()));
        let count = shown().count() as u64;
        let queues: Vec<_> =
            shown().take(exported.max_queues).map(|(name, counted)| (name.clone(), *counted)).collect();
        let kept = |(name, counted): (&GroupName, &Counted)| {
            Some((own_letters::owner_in(name.as_str())?.to_owned(), counted.accounts.stats.messages()))
        };
        let letters: Vec<(String, u64)> =
            exported.queues.iter().filter_map(kept).take(exported.max_queues).collect();
        drop(exported);
        if !letters.is_empty() {
            let help = "Dead letters that a queue keeps itself, because they had no other destination.";
            let mut family = encoder.encode_descriptor("queue_own_dead_letters", help, None, Gauge)?;
            for (queue, count) in &letters {
                family.encode_family(&[("queue", queue.as_str())])?.encode_gauge(count)?;
            }
        }
        encoder
            .encode_descriptor("queues", "Queues that this broker coordinates.", None, Gauge)?
            .encode_gauge(&count)?;
        if queues.is_empty() {
            return Ok(());
        }
        let mut encode =
            |name: &str, help: &str, kind: MetricType, label: Option<&str>, values: Values<'_>| {
                let unit = matches!(name, "queue_oldest_message" | "queue_stalled").then_some(&Unit::Seconds);
                let mut family = encoder.encode_descriptor(name, help, unit, kind)?;
                for (queue, counted) in &queues {
                    for (detail, value) in values(counted) {
                        let labels: Vec<(&str, &str)> = std::iter::once(("queue", queue.as_str()))
                            .chain(label.map(|label| (label, detail)))
                            .collect();
                        let mut series = family.encode_family(&labels)?;
                        match kind {
                            Counter => series.encode_counter::<NoLabelSet, u64, u64>(&value, None)?,
                            _ => series.encode_gauge(&value)?,
                        }
                    }
                }
                Ok(())
            };
        let age = |c: &Counted| vec![("", elapsed_ms(c.accounts.stats.oldest_ms, now_ms) / 1_000)];
        let stalled = |c: &Counted| vec![("", elapsed_ms(c.stalled_since_ms, now_ms) / 1_000)];
        let worst = |c: &Counted| vec![("", c.worst_failures)];
        let consumers = |c: &Counted| vec![("", c.consumers as u64)];
        let accepted = |c: &Counted| vec![("", c.accounts.tally.accepted)];
        encode("queue_messages", "Messages in a queue, by state.", Gauge, Some("state"), &states)?;
        encode("queue_oldest_message", "Age of a queue's oldest message.", Gauge, None, &age)?;
        encode(
            "queue_stalled",
            "Longest time for which workers have finished no message of a partition.",
            Gauge,
            None,
            &stalled,
        )?;
        encode(
            "queue_worst_message_failures",
            "Failures of the message that has failed most often.",
            Gauge,
            None,
            &worst,
        )?;
        encode("queue_consumers", "Consumers that a queue pushes messages to.", Gauge, None, &consumers)?;
        encode("queue_accepted", "Messages that have entered a queue.", Counter, None, &accepted)?;
        encode(
            "queue_settled",
            "Messages that have left a queue, by outcome.",
            Counter,
            Some("outcome"),
            &outcomes,
        )?;
        encode(
            "queue_dropped",
            "Messages that a queue has dropped, by reason.",
            Counter,
            Some("reason"),
            &reasons,
        )
    }
}

#[cfg(test)]
mod tests {
    use tidemill_runtime::Metrics;

    use super::*;

    #[test]
    fn the_first_queues_have_series_and_their_messages_age_without_an_update() {
        let (metrics, queues) = (Metrics::new(), QueueMetrics::default());
        metrics.register("broker", &[], |registry| queues.fill(registry));
        let mut counted = Counted { stalled_since_ms: Some(5_000), worst_failures: 4, ..Counted::default() };
        counted.accounts.stats.oldest_ms = Some(1_000);
        counted.accounts.tally.expired = 3;
        for name in ["b", "a"] {
            queues.series.set(&GroupName::new(name).unwrap(), Some(counted));
        }
        queues.series.refresh(8_500, SERIES);
        let text = metrics.encode();
        for line in [
            "tidemill_broker_queues 2",
            "tidemill_broker_queue_oldest_message_seconds{queue=\"a\"} 7",
            "tidemill_broker_queue_stalled_seconds{queue=\"a\"} 3",
            "tidemill_broker_queue_worst_message_failures{queue=\"a\"} 4",
            "tidemill_broker_queue_dropped_total{queue=\"a\",reason=\"expired\"} 3",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in {text}");
        }
        assert!(!text.contains("queue=\"b\""), "{text}");
        assert_eq!([64_999, 65_000].map(|now_ms| queues.series.stuck(now_ms).len()), [0, 2]);
    }
}
