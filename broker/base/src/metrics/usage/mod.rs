//! What clients write and read, by topic, user and tenant, and what topics and tenants store.
//!
//! ```text
//! request ──> UsageMeter ──> cells ── each scrape and sample ──> counters by topic, user and tenant ──> Prometheus
//!                 └──> the user's quota                     └──> recent amounts ──> Statistics
//! ```
//!
//! Only the broker that serves the client counts, because only it knows the user. A forwarded request therefore counts once.

mod encode;
mod limited;
mod meter;

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_ledger::Locality;
use tidemill_types::tenant::{Tenant, TenantStatus};
use tokio::time::Instant;

pub use self::meter::{Amounts, Direction, UsageMeter, add_amounts, all_bytes, content_bytes};
use self::{
    limited::{LimitedCounters, OTHER},
    meter::Cells,
};
use super::rates::Rates;
use crate::{access::Principal, names::is_generated_queue_name};

/// The `topic` of all temporary queues. They are too short-lived for series of their own, and their names can be secret.
const TEMPORARY: &str = "(temporary)";
/// Each topic or user in the metrics counts as this many series against `group-lag-series`.
const SERIES: u32 = 8;
/// Names enter and leave the sum this often. It has to be longer than the interval between two scrapes.
const PERIOD: Duration = Duration::from_secs(150);

/// Bytes of one replica on the bookies, and bytes in the bucket.
pub type Stored = [u64; 2];

/// Where records are written or read.
#[derive(Clone, Copy)]
pub enum Place<'a> {
    /// The topic with this name.
    Topic(&'a str),
    /// The temporary queue with this name.
    TemporaryQueue(&'a str),
}

/// What a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub enum Dimension {
    /// A topic.
    Topic,
    /// A user.
    User,
    /// A tenant.
    Tenant,
}

/// The metrics. Clones share the values.
#[derive(Clone, Debug, Default)]
pub struct UsageMetrics(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    topics: Cells,
    temporary_queues: Cells,
    /// The queues with generated names, by user. They count for the user's tenants, as they do against the limit on queues.
    generated_queues: Cells,
    users: Cells,
    collected: Mutex<Collected>,
}

#[derive(Debug, Default)]
struct Collected {
    /// The most topics, and the most users, with series of their own.
    limit: usize,
    period_started: Option<Instant>,
    topics: LimitedCounters,
    users: LimitedCounters,
    known_tenants: Arc<Vec<TenantStatus>>,
    /// One for each of `known_tenants`. A cluster has few enough for each to have its series.
    tenants: BTreeMap<String, Amounts>,
    since_sample: BTreeMap<(Dimension, String), Amounts>,
    recent: Rates<(Dimension, String), 8>,
    stored_topics: Vec<(String, Stored)>,
    stored_tenants: Vec<(String, Stored)>,
    unmeasured_partitions: u64,
}

impl Collected {
    fn note_recent(&mut self, dimension: Dimension, name: String, amounts: &Amounts) {
        add_amounts(self.since_sample.entry((dimension, name)).or_default(), amounts);
    }

    fn add_to_tenants(&mut self, amounts: &Amounts, has_it: &dyn Fn(&Tenant) -> bool) {
        let known = self.known_tenants.clone();
        for tenant in known.iter().map(|status| &status.tenant).filter(|tenant| has_it(tenant)) {
            add_amounts(self.tenants.entry(tenant.name.clone()).or_default(), amounts);
            self.note_recent(Dimension::Tenant, tenant.name.clone(), amounts);
        }
    }

    fn collect(&mut self, shared: &Shared) {
        for (topic, amounts) in shared.topics.collect() {
            self.topics.add(&topic, &amounts, self.limit);
            self.add_to_tenants(&amounts, &|tenant| tenant.has_topic(&topic));
            self.note_recent(Dimension::Topic, topic, &amounts);
        }
        for (queue, amounts) in shared.temporary_queues.collect() {
            self.topics.add(TEMPORARY, &amounts, self.limit);
            self.add_to_tenants(&amounts, &|tenant| tenant.has_queue(&queue));
        }
        for (user, amounts) in shared.generated_queues.collect() {
            self.topics.add(TEMPORARY, &amounts, self.limit);
            self.add_to_tenants(&amounts, &|tenant| tenant.has_user(&user));
        }
        for (user, amounts) in shared.users.collect() {
            self.users.add(&user, &amounts, self.limit);
            self.note_recent(Dimension::User, user, &amounts);
        }
    }
}

impl UsageMetrics {
    pub(crate) fn meter(
        &self,
        principal: &Principal,
        place: Place<'_>,
        direction: Direction,
        locality: Locality,
    ) -> UsageMeter {
        let user = principal.login_name();
        let place = match place {
            Place::Topic(name) => self.0.topics.get(name),
            Place::TemporaryQueue(name) if is_generated_queue_name(name) => self.0.generated_queues.get(user),
            Place::TemporaryQueue(name) => self.0.temporary_queues.get(name),
        };
        UsageMeter::new(principal, direction, locality, [place, self.0.users.get(user)])
    }

    /// Limits the number of exported series.
    pub fn set_limit(&self, max_series: u32) {
        self.0.collected.lock().limit = (max_series / SERIES) as usize;
    }

    /// Starts the series of new tenants at zero, and removes those of deleted ones.
    pub(crate) fn set_tenants(&self, all: Arc<Vec<TenantStatus>>) {
        let collected = &mut *self.0.collected.lock();
        let old = std::mem::take(&mut collected.tenants);
        let names = all.iter().map(|status| &status.tenant.name);
        collected.tenants =
            names.map(|name| (name.clone(), old.get(name).copied().unwrap_or_default())).collect();
        collected.stored_tenants.retain(|(name, _)| collected.tenants.contains_key(name));
        collected.known_tenants = all;
    }

    /// Replaces the sizes of the topics, as far as this broker owns their partitions.
    pub fn set_stored(&self, mut topics: Vec<(String, Stored)>, unmeasured_partitions: usize) {
        let collected = &mut *self.0.collected.lock();
        let sum = |topics: &[(String, Stored)], includes: &dyn Fn(&str) -> bool| {
            let mut sum = Stored::default();
            topics
                .iter()
                .filter(|(name, _)| includes(name))
                .for_each(|(_, size)| add_amounts(&mut sum, size));
            sum
        };
        let tenants = collected.known_tenants.iter().map(|status| &status.tenant);
        collected.stored_tenants = tenants
            .map(|tenant| (tenant.name.clone(), sum(&topics, &|name| tenant.has_topic(name))))
            .collect();
        topics.sort_by_key(|(_, [bookies, bucket])| Reverse(bookies.saturating_add(*bucket)));
        let smallest = topics.split_off(collected.limit.min(topics.len()));
        topics.push((OTHER.to_owned(), sum(&smallest, &|_| true)));
        collected.stored_topics = topics;
        collected.unmeasured_partitions = unmeasured_partitions as u64;
    }

    /// Brings the recent amounts up to date, forgets deleted topics and users, and ranks the others when a period has passed.
    pub fn sample(&self, now: Instant, has_topic: &dyn Fn(&str) -> bool, has_user: &dyn Fn(&str) -> bool) {
        let collected = &mut *self.0.collected.lock();
        collected.collect(&self.0);
        for (key, amounts) in std::mem::take(&mut collected.since_sample) {
            collected.recent.add(now, key, amounts);
        }
        // A deleted name leaves the recent amounts with the window, and no report shows it meanwhile.
        collected.recent.prune(now, |_| true);
        collected.topics.retain(&|name| name == TEMPORARY || has_topic(name));
        collected.users.retain(has_user);
        if now >= *collected.period_started.get_or_insert(now) + PERIOD {
            collected.period_started = Some(now);
            collected.topics.end_period(collected.limit);
            collected.users.end_period(collected.limit);
        }
    }

    /// The amounts of each name during the [window](super::rates::WINDOW) that ended with the last sample.
    pub fn recent(&self, now: Instant) -> BTreeMap<(Dimension, String), Amounts> {
        self.0.collected.lock().recent.sums(now)
    }

    /// The amounts of a tenant since the broker started.
    pub fn tenant_totals(&self, name: &str) -> Amounts {
        let mut collected = self.0.collected.lock();
        collected.collect(&self.0);
        collected.tenants.get(name).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use tidemill_runtime::Metrics;
    use tidemill_types::{tenant::TenantUsage, user::NamePattern};

    use super::*;

    /// Metrics with room for two topics, and the tenant `shop`.
    fn registered() -> (Metrics, UsageMetrics) {
        let (metrics, usage) = (Metrics::new(), UsageMetrics::default());
        metrics.register("broker", &[], |registry| registry.register_collector(Box::new(usage.clone())));
        usage.set_limit(2 * SERIES);
        let patterns = vec![NamePattern::Prefix("shop-".into())];
        let tenant =
            Tenant { name: "shop".into(), topics: patterns.clone(), queues: patterns, ..Tenant::default() };
        let status = TenantStatus { tenant, usage: TenantUsage::default(), generated: Vec::new() };
        usage.set_tenants(Arc::new(vec![status]));
        (metrics, usage)
    }

    fn write(usage: &UsageMetrics, place: Place<'_>, bytes: u64) {
        usage.meter(&Principal::SYSTEM, place, Direction::Written, Locality::CrossZone).count(1, bytes);
    }

    fn assert_has(metrics: &Metrics, lines: &[&str]) {
        let text = metrics.encode();
        for line in lines {
            let line = format!("tidemill_broker_{line}");
            assert!(text.lines().any(|found| found == line), "{line} is missing in {text}");
        }
    }

    #[test]
    fn a_tenant_includes_its_topics_in_the_sum_and_its_temporary_queues() {
        let (metrics, usage) = registered();
        assert_has(&metrics, &[r#"tenant_written_records_total{tenant="shop"} 0"#]);
        write(&usage, Place::Topic("logs"), 1);
        write(&usage, Place::TemporaryQueue("shop-replies"), 20);
        assert_has(&metrics, &[r#"topic_written_records_total{topic="(temporary)"} 1"#]);
        write(&usage, Place::Topic("shop-orders"), 300);
        assert_has(
            &metrics,
            &[
                r#"topic_written_bytes_total{topic="logs",locality="cross_zone"} 1"#,
                r#"topic_written_bytes_total{topic="(other)",locality="cross_zone"} 300"#,
                r#"tenant_written_bytes_total{tenant="shop",locality="cross_zone"} 320"#,
                r#"tenant_read_bytes_total{tenant="shop",locality="cross_zone"} 0"#,
                r#"user_written_records_total{user="system:internal"} 3"#,
            ],
        );
    }

    #[test]
    fn the_smallest_stored_topics_are_summed() {
        let (metrics, usage) = registered();
        let sizes = [("shop-a", [1, 2]), ("b", [5, 0]), ("shop-c", [10, 70]), ("d", [0, 90])];
        usage.set_stored(sizes.map(|(name, size)| (name.to_owned(), size)).into(), 4);
        assert_has(
            &metrics,
            &[
                r#"topic_stored_bytes{topic="d",tier="bucket"} 90"#,
                r#"topic_stored_bytes{topic="(other)",tier="bookies"} 6"#,
                r#"tenant_stored_bytes{tenant="shop",tier="bookies"} 11"#,
                r#"tenant_stored_bytes{tenant="shop",tier="bucket"} 72"#,
                "unmeasured_partitions 4",
            ],
        );
    }

    #[test]
    fn the_series_of_deleted_topics_users_and_tenants_go_away() {
        let ((metrics, usage), now) = (registered(), Instant::now());
        write(&usage, Place::Topic("shop-orders"), 300);
        usage.set_stored(Vec::new(), 0);
        // The tenant pays for a topic that was deleted before its traffic was collected.
        usage.sample(now, &|_| false, &|_| false);
        assert_eq!(all_bytes(&usage.tenant_totals("shop")), 300);
        assert_eq!(all_bytes(&usage.recent(now)[&(Dimension::Tenant, "shop".to_owned())]), 300);
        usage.set_tenants(Arc::default());
        let text = metrics.encode();
        assert!(!text.contains("shop") && !text.contains("system:internal"), "{text}");
    }
}
