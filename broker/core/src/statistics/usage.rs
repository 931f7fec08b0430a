//! What tenants, topics and users write, read and store: this broker's metrics, and a tenant's figures from all brokers.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use futures::future::{BoxFuture, join};
use serde::{Deserialize, Serialize};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, may_describe, permits},
    api::MissingBroker,
    deadline::Deadline,
    error::{RequestError, quoted},
    metrics::{
        rates::WINDOW,
        usage::{Amounts, Dimension, Direction, Stored, add_amounts, all_bytes},
    },
    tenants::Tenants,
};
use tidemill_meta_client::MetaTable;
use tidemill_proto::v1::{self, UsageRow};
use tidemill_types::{PartitionId, TopicId, TopicRecord, tenant::Tenant};
use tokio::time::Instant;

use super::{
    Statistics,
    history::INTERVAL,
    report::{AskUsage, SIZES_TIMEOUT},
};

/// Time between two measurements of the stored bytes for the metrics.
const SIZES_INTERVAL: Duration = Duration::from_secs(10);
/// The most topics, and the most users, in a tenant's report.
const MAX_ROWS: usize = 100;

/// One broker's figures of a tenant. The order of the fields is the format between brokers.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct UsageReport {
    recent: Vec<(Dimension, String, Amounts)>,
    since_start: Amounts,
    sizes: Vec<(PartitionId, Stored)>,
}

/// The sum of the brokers' reports.
#[derive(Default)]
struct Merged {
    recent: BTreeMap<(Dimension, String), Amounts>,
    since_start: Amounts,
    /// Two brokers can report a partition while it moves.
    sizes: BTreeMap<PartitionId, Stored>,
    missing: Vec<MissingBroker>,
}

impl Merged {
    fn add(&mut self, broker: String, response: Result<UsageReport, RequestError>) {
        match response {
            Ok(report) => {
                for (dimension, name, amounts) in report.recent {
                    add_amounts(self.recent.entry((dimension, name)).or_default(), &amounts);
                }
                add_amounts(&mut self.since_start, &report.since_start);
                self.sizes.extend(report.sizes);
            }
            Err(error) => self.missing.push(MissingBroker { name: broker, reason: error.to_string() }),
        }
    }

    fn recent_of(&self, dimension: Dimension, name: &str) -> Amounts {
        self.recent.get(&(dimension, name.to_owned())).copied().unwrap_or_default()
    }
}

/// Whether it is a topic of clients that has not been deleted.
fn is_listed(table: &MetaTable, topic: &TopicRecord) -> bool {
    !topic.deleting && !topic.name.is_internal() && !table.is_tombstone(topic.id)
}

fn row(name: String, amounts: &Amounts, [bookie_bytes, bucket_bytes]: Stored) -> UsageRow {
    let (written, read) = (Some(Direction::Written.counts(amounts)), Some(Direction::Read.counts(amounts)));
    UsageRow { name, written, read, bookie_bytes, bucket_bytes }
}

/// The rows with the most traffic and then the largest ones, and the number of the others.
fn busiest(mut all: Vec<(String, Amounts, Stored)>) -> (Vec<UsageRow>, u64) {
    all.sort_by_cached_key(|(name, amounts, [bookies, bucket])| {
        (Reverse(all_bytes(amounts)), Reverse(bookies.saturating_add(*bucket)), name.clone())
    });
    let omitted = all.len().saturating_sub(MAX_ROWS) as u64;
    (
        all.into_iter().take(MAX_ROWS).map(|(name, amounts, stored)| row(name, &amounts, stored)).collect(),
        omitted,
    )
}

impl Statistics {
    /// A tenant with the traffic and the sizes of its topics, and the traffic of its users.
    ///
    /// # Errors
    /// The request is not authorized, the quorum is unavailable, or `INVALID_ARGUMENT` if the tenant does not exist. A broker that
    /// does not respond is named in the result.
    pub fn describe_tenant<'a>(
        &'a self,
        ctx: &'a RequestContext,
        tenants: &'a Tenants,
        name: &'a str,
    ) -> BoxFuture<'a, Result<v1::DescribeTenantResponse, RequestError>> {
        Box::pin(async move {
            let found =
                tenants.list_tenants(ctx).await?.into_iter().find(|status| status.tenant.name == name);
            let unknown = || RequestError::invalid("name", quoted(name), "the name of an existing tenant");
            let status = found.ok_or_else(unknown)?;
            let others = self.ask_others(ctx.deadline, AskUsage { tenant: Box::new(status.tenant.clone()) });
            let (own, (brokers, responses)) = join(self.own_usage(&status.tenant), others).await;
            let mut merged = Merged::default();
            merged.add(self.node.config().name.clone(), Ok(own));
            let asked: Vec<&String> = brokers.iter().collect();
            merged.missing = self.last_seen.lock().departed(&asked, WINDOW + INTERVAL, Instant::now());
            for (broker, response) in brokers.into_iter().zip(responses) {
                merged.add(broker, response);
            }

            let (mut topics, unmeasured_partitions) = self.topics_of(&status.tenant, &merged);
            let mut stored = Stored::default();
            for (_, _, size) in &topics {
                add_amounts(&mut stored, size);
            }
            topics.retain(|(topic, ..)| may_describe(ctx, Resource::Topic(topic)));
            let mut users = Vec::new();
            for ((dimension, user), amounts) in &merged.recent {
                if *dimension == Dimension::User && permits(ctx, Permission::Describe, Resource::User(user)) {
                    users.push((user.clone(), *amounts, Stored::default()));
                }
            }
            let ((topics, omitted_topics), (users, omitted_users)) = (busiest(topics), busiest(users));
            Ok(v1::DescribeTenantResponse {
                total: Some(row(name.to_owned(), &merged.recent_of(Dimension::Tenant, name), stored)),
                status: Some(status.into()),
                topics,
                omitted_topics,
                users,
                omitted_users,
                recent_ms: WINDOW.as_secs() * 1_000,
                written_since_start: Some(Direction::Written.counts(&merged.since_start)),
                read_since_start: Some(Direction::Read.counts(&merged.since_start)),
                missing: merged.missing,
                unmeasured_partitions,
            })
        })
    }

    /// All topics of a tenant, and the number of their partitions that no broker has measured.
    fn topics_of(&self, tenant: &Tenant, merged: &Merged) -> (Vec<(String, Amounts, Stored)>, u64) {
        let (table, mut topics, mut unmeasured) = (self.metadata.mirror().table(), Vec::new(), 0);
        for topic in table.topics() {
            let name = topic.name.as_str();
            if !tenant.has_topic(name) || !is_listed(&table, topic) {
                continue;
            }
            let mut stored = Stored::default();
            for partition in table.partitions_of(topic.id) {
                match merged.sizes.get(&partition.id) {
                    Some(size) => add_amounts(&mut stored, size),
                    None => unmeasured += 1,
                }
            }
            topics.push((name.to_owned(), merged.recent_of(Dimension::Topic, name), stored));
        }
        (topics, unmeasured)
    }

    /// This broker's figures of a tenant. No grant is checked.
    pub(super) fn own_usage<'a>(&'a self, tenant: &'a Tenant) -> BoxFuture<'a, UsageReport> {
        Box::pin(async move {
            let mut sizes = self.stored_sizes().await;
            {
                let table = self.metadata.mirror().table();
                sizes.retain(|(id, _)| {
                    table.topic(id.topic).is_some_and(|t| tenant.has_topic(t.name.as_str()))
                });
            }
            let (usage, mut recent) = (&self.node.metrics().usage, Vec::new());
            for ((dimension, name), amounts) in usage.recent(Instant::now()) {
                let is_included = match dimension {
                    Dimension::Topic => tenant.has_topic(&name),
                    Dimension::User => tenant.has_user(&name) && self.access.has_caller(&name),
                    Dimension::Tenant => name == tenant.name,
                };
                if is_included {
                    recent.push((dimension, name, amounts));
                }
            }
            UsageReport { recent, since_start: usage.tenant_totals(&tenant.name), sizes }
        })
    }

    /// The size of each partition that this broker serves and could measure.
    async fn stored_sizes(&self) -> Vec<(PartitionId, Stored)> {
        let mut sizes = Vec::new();
        for (id, size) in self.ownership.partition_sizes(Deadline::within(SIZES_TIMEOUT)).await {
            let status = self.ownership.owned().log(id).and_then(|log| log.last_tier_status());
            // A new owner has no status yet, but knows what is only in the bucket.
            let bucket =
                status.map_or(0, |status| status.offloaded_bytes).max(size.total.saturating_sub(size.local));
            sizes.push((id, [size.local, bucket]));
        }
        sizes
    }

    /// Collects what clients have written and read, and removes the series of deleted topics and users.
    pub(super) fn sample_usage(&self, now: Instant) {
        let usage = &self.node.metrics().usage;
        usage.sample(now, &|topic| self.metadata.topic(topic).is_ok(), &|user| self.access.has_caller(user));
    }

    /// Keeps the metrics of stored bytes current until the broker stops.
    pub(super) fn export_sizes(&self) -> BoxFuture<'_, ()> {
        let task = self.node.background().task("stored bytes").every(SIZES_INTERVAL);
        task.run(move || self.measure_topics())
    }

    async fn measure_topics(&self) {
        let (sizes, mut sums) = (self.stored_sizes().await, BTreeMap::<TopicId, Stored>::new());
        for (id, size) in &sizes {
            add_amounts(sums.entry(id.topic).or_default(), size);
        }
        let unmeasured = self.ownership.owned().logs().len().saturating_sub(sizes.len());
        let mut topics = Vec::new();
        {
            let table = self.metadata.mirror().table();
            for (id, sum) in sums {
                if let Some(topic) = table.topic(id).filter(|topic| is_listed(&table, topic)) {
                    topics.push((topic.name.to_string(), sum));
                }
            }
        }
        // Other brokers serve the partitions of one that is cut off, and export their sizes.
        if self.availability.check().is_err() {
            topics.clear();
        }
        self.node.metrics().usage.set_stored(topics, unmeasured);
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::routing::test_support::{bytes, response};

    use super::*;

    #[test]
    fn the_formats_between_brokers_are_fixed() {
        let tenant = Box::new(Tenant { name: "t".into(), ..Tenant::default() });
        assert_eq!(bytes(AskUsage { tenant }), [1, 104, 1, b't', 0, 0, 0, 0, 0, 0, 0]);
        let amounts: &[u8] = &[1, 2, 3, 4, 5, 6, 7, 8];
        let parts: [&[u8]; 4] = [&[1, 1, 1, 1, b'u'], amounts, amounts, &[1, 8, 5, 20, 30]];
        let report = response::<AskUsage>(&parts.concat());
        assert_eq!(report.recent, [(Dimension::User, "u".to_owned(), [1, 2, 3, 4, 5, 6, 7, 8])]);
        assert_eq!(report.sizes, [(PartitionId { topic: TopicId(8), index: 5 }, [20, 30])]);
    }

    #[test]
    fn traffic_adds_up_a_moving_partition_counts_once_and_other_brokers_are_named() {
        let report = || UsageReport {
            recent: vec![(Dimension::Topic, "t".to_owned(), [1; 8])],
            since_start: [2; 8],
            sizes: vec![(PartitionId { topic: TopicId(8), index: 0 }, [20, 30])],
        };
        let mut merged = Merged::default();
        merged.add("a".to_owned(), Ok(report()));
        merged.add("b".to_owned(), Ok(report()));
        merged.add("silent".to_owned(), Err(RequestError::deadline()));
        assert_eq!((merged.recent_of(Dimension::Topic, "t"), merged.since_start), ([2; 8], [4; 8]));
        assert_eq!(merged.sizes.values().collect::<Vec<_>>(), [&[20, 30]]);
        assert_eq!(merged.missing.iter().map(|broker| broker.name.as_str()).collect::<Vec<_>>(), ["silent"]);
        assert_eq!(merged.missing[0].reason, RequestError::deadline().to_string());
    }

    #[test]
    fn only_the_busiest_rows_are_listed() {
        let all = (0..150).map(|n: u64| (n.to_string(), [0, n, 0, 0, 0, 0, 0, 0], Stored::default()));
        let (rows, omitted) = busiest(all.collect());
        let written = |index: usize| rows[index].written.unwrap().bytes;
        assert_eq!((written(0), written(MAX_ROWS - 1), omitted), (149, 50, 50));
    }
}
