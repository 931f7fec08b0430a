//! A broker's metrics. They are documented in `docs/reference/metrics.md`.

pub(crate) mod bucket;
pub mod certificates;
mod compaction;
mod dead_letters;
mod declare;
pub mod exchanges;
pub mod health;
pub mod lag;
pub mod listeners;
mod memory;
pub mod mirrors;
mod owned;
mod queues;
pub mod rates;
pub mod recent;
mod tenants;
mod tier;
mod transactions;
pub mod usage;
mod zones;

use std::{
    collections::HashMap,
    sync::{Arc, atomic::AtomicU64},
};

use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, gauge::Gauge, histogram::Histogram};
use tidemill_runtime::{Metrics, background::Background};

pub use self::queues::Counted;
use self::{
    compaction::CompactionMetrics, dead_letters::DeadLetterMetrics, declare::declare_metrics,
    lag::LagMetrics, memory::MemoryMetrics,
};
use crate::{access::metrics::AccessMetrics, memory::Memory};

declare_metrics! {
    /// A broker's metrics. Clones share the values.
    pub struct BrokerMetrics {
        pub produce_records: Counter => "produce_records", "Records acknowledged";
        pub produce_bytes: Counter => "produce" in Bytes, "Batch bytes acknowledged";
        pub produce_calls: Counter => "produce_calls", "Produce requests and stream frames completed";
        pub produce_failed: Counter => "produce_failed",
            "Produce requests and stream frames that failed";
        pub schema_violations: Counter => "schema_violations",
            "Writes refused because a record did not match its topic's schema";
        pub produce_duplicates: Counter => "produce_duplicates",
            "Produce requests recognised as duplicates";
        pub produce_latency: Histogram = latency() => "produce_latency" in Seconds,
            "Time from arrival to acknowledgement";
        pub in_flight_bytes: Gauge => "produce_in_flight" in Bytes,
            "Batch bytes waiting for acknowledgement";
        pub produce_streams: Gauge => "produce_streams", "Open produce streams";
        pub fetch_calls: Counter => "fetch_calls", "Fetch requests completed";
        pub fetch_bytes: Counter => "fetch" in Bytes, "Batch bytes sent to consumers";
        pub fetch_merged_batches: Counter => "fetch_merged_batches",
            "Batches that were merged into the previous one for Kafka consumers";
        pub fetch_waiting: Gauge => "fetch_waiting", "Fetch requests waiting for data";
        pub(crate) not_owner: Counter => "not_owner", "Responses with NOT_OWNER";
        pub(crate) no_owner: Counter => "no_owner", "Responses with NO_OWNER";
        pub overloaded: Counter => "overloaded", "Responses with OVERLOADED";
        pub(crate) partitions_opening: Gauge => "partitions_opening", "Partitions that are being taken over";
        pub(crate) take_overs: Counter => "take_overs", "Partitions taken over";
        pub(crate) take_over_duration: Histogram = latency() => "take_over_duration" in Seconds,
            "Time from acquiring a partition to serving it";
        pub(crate) releases: Counter => "releases", "Partitions handed over gracefully";
        pub(crate) partitions_dropped: Counter => "partitions_dropped", "Partitions lost without a handover";
        pub sessions_lost: Counter => "sessions_lost", "Sessions with the quorum that expired";
        pub(crate) degraded_ledgers: Gauge => "degraded_ledgers",
            "Open ledgers with fewer replicas than configured";
        pub(crate) unreachable_bookies: Gauge => "unreachable_bookies",
            "Live bookies that this broker cannot connect to";
        pub(crate) relayed_brokers: Gauge => "relayed_brokers",
            "Brokers that this broker reaches only through another one";
        pub(crate) unavailable: Gauge => "unavailable",
            "1 while this broker is cut off and others serve its partitions";
        pub problems: Gauge => "problems", "Lasting failures on this broker";
        pub holds: Gauge => "restore_holds", "Topics, queues and groups that are held after a restore";
        pub hold_age: Gauge => "restore_hold_age" in Seconds, "Age of the oldest hold, or 0";
        pub stored_time_ahead: Gauge => "stored_time_ahead" in Seconds,
            "How far the stored time is ahead of the cluster's clocks, or 0";
        pub(crate) groups: Gauge => "groups", "Consumer groups that this broker coordinates";
        pub(crate) group_members: Gauge => "group_members",
            "Members of the groups that this broker coordinates";
        pub group_rebalances: Counter => "group_rebalances", "Consumer group rebalances";
        pub group_members_removed: Counter => "group_members_removed",
            "Group members removed after a session or rebalance timeout";
        pub group_commits: Counter => "group_commits", "Offsets committed";
        pub(crate) tail_cache_bytes: Gauge<u64, AtomicU64> => "tail_cache" in Bytes, "Size of the tail cache";
        pub(crate) tail_cache_hits: Counter => "tail_cache_hits", "Reads served from the tail cache";
        pub(crate) tail_cache_misses: Counter => "tail_cache_misses", "Reads that went to bookies";
        /// The latencies of writes, for the history of traffic.
        pub write_latencies: recent::WriteLatencies;
        pub(crate) partitions_owned: Gauge;
        /// Groups and members by partition of the offsets topic.
        group_counts: Arc<Mutex<HashMap<u32, (usize, usize)>>>;
        /// The metrics of authentication and quotas.
        pub access: AccessMetrics;
        pub(crate) compaction: CompactionMetrics;
        /// The metrics of offloading.
        pub tier: tier::TierMetrics;
        /// The lag of consumer groups.
        pub lag: LagMetrics;
        /// The dead letters of consumer groups.
        pub group_dead_letters: DeadLetterMetrics;
        /// The metrics of transactions.
        pub transactions: transactions::TransactionMetrics;
        /// The metrics of queues.
        pub queues: queues::QueueMetrics;
        /// The metrics of exchanges.
        pub exchanges: exchanges::ExchangeMetrics;
        /// What tenants use and may use.
        pub tenants: tenants::TenantMetrics;
        /// The metrics of mirrors.
        pub mirrors: mirrors::MirrorMetrics;
        /// The metrics of the object store.
        pub bucket: bucket::BucketMetrics;
        /// The result of the health check.
        pub health: health::HealthMetrics;
        /// The traffic inside this broker's zone and across zones.
        pub zones: zones::ZoneMetrics;
        /// What clients write and read, by topic, user and tenant.
        pub usage: usage::UsageMetrics;
    }
}

/// 0.5 ms to 16 s, doubling: a fast disk at the low end, a failover at the high one.
fn latency() -> Histogram {
    Histogram::new(prometheus_client::metrics::histogram::exponential_buckets(0.0005, 2.0, 16))
}

impl BrokerMetrics {
    /// Groups and members of one coordinator; none of both: it is gone.
    pub fn groups_of(&self, partition: u32, groups: usize, members: usize) {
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

    /// Registers the metrics for the broker `member`.
    pub fn register(&self, metrics: &Metrics, member: &str, memory: &Memory, background: &Background) {
        metrics.register("broker", &[("member", member)], |r| {
            self.fill(r);
            let served = owned::ServedPartitions {
                held: self.partitions_owned.clone(),
                unavailable: self.unavailable.clone(),
            };
            r.register("partitions_owned", "Partitions that this broker serves", served);
            self.access.fill(r);
            self.bucket.fill(r);
            self.compaction.fill(r);
            self.tier.fill(r);
            self.lag.fill(r);
            self.group_dead_letters.fill(r);
            self.transactions.fill(r);
            self.queues.fill(r);
            self.exchanges.fill(r);
            self.tenants.fill(r);
            self.mirrors.fill(r);
            self.health.fill(r);
            self.zones.fill(r);
            r.register_collector(Box::new(self.usage.clone()));
            r.register_collector(Box::new(MemoryMetrics(memory.pools().all())));
            r.register_collector(Box::new(background.clone()));
        });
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
        BrokerMetrics::default().register(&metrics, "broker-0", &memory, &background);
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
