//! A broker's metrics. They are documented in `docs/reference/metrics.md`.

pub(crate) mod bucket;
mod compaction;
pub(crate) mod exchanges;
pub(crate) mod lag;
pub(crate) mod listeners;
mod memory;
pub(crate) mod mirrors;
mod owned;
mod queues;
pub(crate) mod rates;
pub(crate) mod recent;
mod tenants;
mod tier;
mod transactions;
mod zones;

use std::{
    collections::HashMap,
    sync::{Arc, atomic::AtomicU64},
};

use parking_lot::Mutex;
use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge, histogram::Histogram},
    registry::{Registry, Unit},
};
use tidemill_runtime::{Metrics, background::Background};

pub(crate) use self::queues::Counted;
use self::{compaction::CompactionMetrics, lag::LagMetrics, memory::MemoryMetrics};
use crate::{access::metrics::AccessMetrics, memory::Memory};

/// A broker's metrics. Clones share the values.
#[derive(Clone, Debug)]
pub(crate) struct BrokerMetrics {
    pub(crate) produce_records: Counter,
    pub(crate) produce_bytes: Counter,
    pub(crate) produce_calls: Counter,
    pub(crate) produce_failed: Counter,
    pub(crate) produce_duplicates: Counter,
    pub(crate) schema_violations: Counter,
    pub(crate) produce_latency: Histogram,
    pub(crate) write_latencies: recent::WriteLatencies,
    pub(crate) in_flight_bytes: Gauge,
    pub(crate) produce_streams: Gauge,
    pub(crate) fetch_calls: Counter,
    pub(crate) fetch_bytes: Counter,
    pub(crate) fetch_merged_batches: Counter,
    pub(crate) fetch_waiting: Gauge,
    pub(crate) not_owner: Counter,
    pub(crate) no_owner: Counter,
    pub(crate) overloaded: Counter,
    pub(crate) partitions_owned: Gauge,
    pub(crate) partitions_opening: Gauge,
    pub(crate) take_overs: Counter,
    pub(crate) take_over_duration: Histogram,
    pub(crate) releases: Counter,
    pub(crate) partitions_dropped: Counter,
    pub(crate) sessions_lost: Counter,
    pub(crate) groups: Gauge,
    pub(crate) group_members: Gauge,
    pub(crate) group_rebalances: Counter,
    pub(crate) group_members_removed: Counter,
    pub(crate) group_commits: Counter,
    /// Groups and members by partition of the offsets topic.
    group_counts: Arc<Mutex<HashMap<u32, (usize, usize)>>>,
    pub(crate) degraded_ledgers: Gauge,
    pub(crate) unreachable_bookies: Gauge,
    pub(crate) relayed_brokers: Gauge,
    pub(crate) unavailable: Gauge,
    pub(crate) problems: Gauge,
    pub(crate) tail_cache_bytes: Gauge<u64, AtomicU64>,
    pub(crate) tail_cache_hits: Counter,
    pub(crate) tail_cache_misses: Counter,
    pub(crate) access: AccessMetrics,
    pub(crate) compaction: CompactionMetrics,
    pub(crate) tier: tier::TierMetrics,
    pub(crate) lag: LagMetrics,
    pub(crate) transactions: transactions::TransactionMetrics,
    pub(crate) queues: queues::QueueMetrics,
    pub(crate) exchanges: exchanges::ExchangeMetrics,
    pub(crate) tenants: tenants::TenantMetrics,
    pub(crate) mirrors: mirrors::MirrorMetrics,
    pub(crate) bucket: bucket::BucketMetrics,
    pub(crate) zones: zones::ZoneMetrics,
}

impl BrokerMetrics {
    pub(crate) fn new() -> Self {
        // 0.5 ms to 16 s, doubling: a fast disk at the low end, a failover at the high one.
        let latency =
            || Histogram::new(prometheus_client::metrics::histogram::exponential_buckets(0.0005, 2.0, 16));
        Self {
            produce_records: Counter::default(),
            produce_bytes: Counter::default(),
            produce_calls: Counter::default(),
            produce_failed: Counter::default(),
            produce_duplicates: Counter::default(),
            schema_violations: Counter::default(),
            produce_latency: latency(),
            write_latencies: recent::WriteLatencies::default(),
            in_flight_bytes: Gauge::default(),
            produce_streams: Gauge::default(),
            fetch_calls: Counter::default(),
            fetch_bytes: Counter::default(),
            fetch_merged_batches: Counter::default(),
            fetch_waiting: Gauge::default(),
            not_owner: Counter::default(),
            no_owner: Counter::default(),
            overloaded: Counter::default(),
            partitions_owned: Gauge::default(),
            partitions_opening: Gauge::default(),
            take_overs: Counter::default(),
            take_over_duration: latency(),
            releases: Counter::default(),
            partitions_dropped: Counter::default(),
            sessions_lost: Counter::default(),
            groups: Gauge::default(),
            group_members: Gauge::default(),
            group_rebalances: Counter::default(),
            group_members_removed: Counter::default(),
            group_commits: Counter::default(),
            group_counts: Arc::default(),
            degraded_ledgers: Gauge::default(),
            unreachable_bookies: Gauge::default(),
            relayed_brokers: Gauge::default(),
            unavailable: Gauge::default(),
            problems: Gauge::default(),
            tail_cache_bytes: Gauge::default(),
            tail_cache_hits: Counter::default(),
            tail_cache_misses: Counter::default(),
            bucket: bucket::BucketMetrics::default(),
            access: AccessMetrics::default(),
            compaction: CompactionMetrics::default(),
            tier: tier::TierMetrics::default(),
            lag: LagMetrics::default(),
            transactions: transactions::TransactionMetrics::default(),
            queues: queues::QueueMetrics::default(),
            exchanges: exchanges::ExchangeMetrics::default(),
            tenants: tenants::TenantMetrics::default(),
            mirrors: mirrors::MirrorMetrics::default(),
            zones: zones::ZoneMetrics::default(),
        }
    }

    /// Groups and members of one coordinator; none of both: it is gone.
    pub(crate) fn groups_of(&self, partition: u32, groups: usize, members: usize) {
        let mut counts = self.group_counts.lock();
        if (groups, members) == (0, 0) {
            counts.remove(&partition);
        } else {
            counts.insert(partition, (groups, members));
        }
        let gauge = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
        self.groups.set(gauge(counts.values().map(|c| c.0).sum()));
        self.group_members.set(gauge(counts.values().map(|c| c.1).sum()));
    }

    pub(crate) fn register(&self, metrics: &Metrics, member: &str, memory: &Memory, background: &Background) {
        metrics.register("broker", &[("member", member)], |r| {
            self.fill(r);
            r.register_collector(Box::new(MemoryMetrics(memory.pools().all())));
            r.register_collector(Box::new(background.clone()));
        });
    }

    fn fill(&self, r: &mut Registry) {
        r.register("produce_records", "Records acknowledged", self.produce_records.clone());
        r.register_with_unit("produce", "Batch bytes acknowledged", Unit::Bytes, self.produce_bytes.clone());
        r.register(
            "produce_calls",
            "Produce requests and stream frames completed",
            self.produce_calls.clone(),
        );
        r.register(
            "produce_failed",
            "Produce requests and stream frames that failed",
            self.produce_failed.clone(),
        );
        r.register(
            "schema_violations",
            "Writes refused because a record did not match its topic's schema",
            self.schema_violations.clone(),
        );
        r.register(
            "produce_duplicates",
            "Produce requests recognised as duplicates",
            self.produce_duplicates.clone(),
        );
        r.register_with_unit(
            "produce_latency",
            "Time from arrival to acknowledgement",
            Unit::Seconds,
            self.produce_latency.clone(),
        );
        r.register_with_unit(
            "produce_in_flight",
            "Batch bytes waiting for acknowledgement",
            Unit::Bytes,
            self.in_flight_bytes.clone(),
        );
        r.register("produce_streams", "Open produce streams", self.produce_streams.clone());
        r.register("fetch_calls", "Fetch requests completed", self.fetch_calls.clone());
        r.register_with_unit("fetch", "Batch bytes sent to consumers", Unit::Bytes, self.fetch_bytes.clone());
        r.register(
            "fetch_merged_batches",
            "Batches that were merged into the previous one for Kafka consumers",
            self.fetch_merged_batches.clone(),
        );
        r.register("fetch_waiting", "Fetch requests waiting for data", self.fetch_waiting.clone());
        r.register("not_owner", "Responses with NOT_OWNER", self.not_owner.clone());
        r.register("no_owner", "Responses with NO_OWNER", self.no_owner.clone());
        r.register("overloaded", "Responses with OVERLOADED", self.overloaded.clone());
        r.register(
            "partitions_owned",
            "Partitions that this broker serves",
            owned::ServedPartitions {
                held: self.partitions_owned.clone(),
                unavailable: self.unavailable.clone(),
            },
        );
        r.register(
            "partitions_opening",
            "Partitions that are being taken over",
            self.partitions_opening.clone(),
        );
        r.register("take_overs", "Partitions taken over", self.take_overs.clone());
        r.register_with_unit(
            "take_over_duration",
            "Time from acquiring a partition to serving it",
            Unit::Seconds,
            self.take_over_duration.clone(),
        );
        r.register("releases", "Partitions handed over gracefully", self.releases.clone());
        r.register(
            "partitions_dropped",
            "Partitions lost without a handover",
            self.partitions_dropped.clone(),
        );
        r.register("sessions_lost", "Sessions with the quorum that expired", self.sessions_lost.clone());
        r.register(
            "degraded_ledgers",
            "Open ledgers with fewer replicas than configured",
            self.degraded_ledgers.clone(),
        );
        r.register(
            "unreachable_bookies",
            "Live bookies that this broker cannot connect to",
            self.unreachable_bookies.clone(),
        );
        r.register(
            "relayed_brokers",
            "Brokers that this broker reaches only through another one",
            self.relayed_brokers.clone(),
        );
        r.register(
            "unavailable",
            "1 while this broker is cut off and others serve its partitions",
            self.unavailable.clone(),
        );
        r.register("problems", "Lasting failures on this broker", self.problems.clone());
        r.register("groups", "Consumer groups that this broker coordinates", self.groups.clone());
        r.register(
            "group_members",
            "Members of the groups that this broker coordinates",
            self.group_members.clone(),
        );
        r.register("group_rebalances", "Consumer group rebalances", self.group_rebalances.clone());
        r.register(
            "group_members_removed",
            "Group members removed after a session or rebalance timeout",
            self.group_members_removed.clone(),
        );
        r.register("group_commits", "Offsets committed", self.group_commits.clone());
        r.register_with_unit(
            "tail_cache",
            "Size of the tail cache",
            Unit::Bytes,
            self.tail_cache_bytes.clone(),
        );
        r.register("tail_cache_hits", "Reads served from the tail cache", self.tail_cache_hits.clone());
        r.register("tail_cache_misses", "Reads that went to bookies", self.tail_cache_misses.clone());
        self.access.fill(r);
        self.bucket.fill(r);
        self.compaction.fill(r);
        self.tier.fill(r);
        self.lag.fill(r);
        self.transactions.fill(r);
        self.queues.fill(r);
        self.exchanges.fill(r);
        self.tenants.fill(r);
        self.mirrors.fill(r);
        self.zones.fill(r);
    }
}

#[cfg(test)]
mod tests {
    use tidemill_runtime::SystemClock;
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[test]
    fn every_metric_is_documented() {
        let metrics = Metrics::new();
        let memory = Memory::new(&crate::config::BrokerConfig::default());
        let background = Background::new(Arc::new(SystemClock), CancellationToken::new());
        BrokerMetrics::new().register(&metrics, "broker-0", &memory, &background);
        let page = include_str!("../../../../docs/reference/metrics.md");
        let text = metrics.encode();
        let names: Vec<&str> =
            text.lines().filter_map(|l| l.strip_prefix("# TYPE ")?.split_whitespace().next()).collect();
        assert!(names.len() > 20, "{text}");
        for name in names {
            assert!(page.contains(&format!("`{name}`")), "{name} is missing in docs/reference/metrics.md");
        }
    }
}
