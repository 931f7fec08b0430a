//! The lists of topics, groups and queues with their figures.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{BoxFuture, join, join3};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe, require_caller},
    api::{ApplicationName, ListPage, ListQuery, MissingBroker, QueueInfo, QueueStats},
    error::RequestError,
};
use tidemill_proto::v1::{GroupStatistics, QueueStatistics, TopicStatistics};
use tidemill_types::{GroupMode, GroupName, OFFSETS_TOPIC, PartitionId, TopicId};

use super::{
    Statistics,
    gather::Gathered,
    page::{self, Key, Row},
    report::Question,
};

/// The sums over the measured partitions of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct TopicTotals {
    partitions: u32,
    local_bytes: u64,
    stored_bytes: u64,
    records_per_second: f64,
    bytes_per_second: f64,
}

fn topic_totals(gathered: &Gathered) -> BTreeMap<TopicId, TopicTotals> {
    let (mut totals, mut seen) = (BTreeMap::<TopicId, TopicTotals>::new(), BTreeSet::<PartitionId>::new());
    for (_, report) in &gathered.reports {
        for &(id, local_bytes, stored_bytes) in &report.sizes {
            // Two brokers can report a partition while it moves.
            if seen.insert(id) {
                let topic = totals.entry(id.topic).or_default();
                topic.partitions += 1;
                topic.local_bytes += local_bytes;
                topic.stored_bytes += stored_bytes;
            }
        }
        for &(id, [records, bytes]) in &report.writes {
            let topic = totals.entry(id).or_default();
            topic.records_per_second += records;
            topic.bytes_per_second += bytes;
        }
    }
    totals
}

/// The largest lag in each topic among the groups that the caller may describe. It is unknown if one of theirs is.
fn largest_lags(ctx: &RequestContext, gathered: &Gathered) -> BTreeMap<TopicId, Option<u64>> {
    let mut lags = BTreeMap::<TopicId, Option<u64>>::new();
    for group in gathered.reports.iter().flat_map(|(_, report)| &report.groups) {
        if may_describe(ctx, Resource::Group(group.name.as_str())) {
            for (id, lag) in &group.lags {
                let largest = lags.entry(*id).or_insert(Some(0));
                *largest = largest.zip(*lag).map(|(largest, lag)| largest.max(lag));
            }
        }
    }
    lags
}

/// The brokers that are missing from one of two rounds.
fn missing_from(first: &Gathered, second: &Gathered) -> Vec<MissingBroker> {
    let mut missing = first.missing.clone();
    for broker in &second.missing {
        if missing.iter().all(|known| known.name != broker.name) {
            missing.push(broker.clone());
        }
    }
    missing
}

impl Row for TopicStatistics {
    const COLUMNS: &'static [&'static str] =
        &["name", "partitions", "size", "disk", "rate", "throughput", "lag"];
    const SEARCHED: &'static [&'static str] = &["declared"];

    fn key(&self, column: &str) -> Key<'_> {
        let is_measured = self.measured_partitions > 0;
        match column {
            "partitions" => Key::Number(f64::from(self.partitions)),
            "size" => Key::count(is_measured.then_some(self.stored_bytes)),
            "disk" => Key::count(is_measured.then_some(self.local_bytes)),
            "rate" => Key::Number(self.records_per_second),
            "throughput" => Key::Number(self.bytes_per_second),
            "lag" => Key::count(self.largest_lag),
            "declared" => self.declared.as_ref().map_or(Key::Unknown, |declared| Key::Text(&declared.name)),
            _ => Key::Text(&self.name),
        }
    }
}

impl Row for GroupStatistics {
    const COLUMNS: &'static [&'static str] = &["name", "members", "lag", "rate"];

    fn key(&self, column: &str) -> Key<'_> {
        match column {
            "members" => Key::Number(f64::from(self.members)),
            "lag" => Key::count(self.lag),
            "rate" => Key::Number(self.records_per_second),
            _ => Key::Text(&self.name),
        }
    }
}

impl Row for QueueStatistics {
    const COLUMNS: &'static [&'static str] = &[
        "name",
        "available",
        "in-flight",
        "delayed",
        "oldest",
        "dead-lettered",
        "size",
        "rate",
        "acknowledged",
    ];
    const SEARCHED: &'static [&'static str] = &["declared"];

    fn key(&self, column: &str) -> Key<'_> {
        match column {
            "available" => Key::count(self.available),
            "in-flight" => Key::count(self.in_flight),
            "delayed" => Key::count(self.delayed),
            "oldest" => self.oldest_ms.map_or(Key::Unknown, |ms| Key::Number(-(ms as f64))),
            "dead-lettered" => Key::count(self.dead_lettered),
            "size" => Key::count(self.stored_bytes),
            "rate" => Key::Number(self.written_per_second),
            "acknowledged" => Key::Number(self.acknowledged_per_second),
            "declared" => self.declared.as_ref().map_or(Key::Unknown, |declared| Key::Text(&declared.name)),
            _ => Key::Text(&self.name),
        }
    }
}

impl Statistics {
    /// The topics that the caller may describe, with their sizes, write rates and largest lags.
    ///
    /// # Errors
    /// The request is not authenticated, or the query is invalid. A broker that does not respond is named in the result.
    pub fn topics<'a>(
        &'a self,
        ctx: &'a RequestContext,
        query: &'a ListQuery,
    ) -> BoxFuture<'a, Result<ListPage<TopicStatistics>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            page::check(query, TopicStatistics::COLUMNS)?;
            let (sizes, groups) = join(
                self.gather(ctx.deadline, Question::Topics),
                self.gather(ctx.deadline, Question::Groups),
            )
            .await;
            let (sizes, groups) = (sizes?, groups?);
            let rows = self.topic_rows(ctx, &sizes, &groups);
            Ok(page::select(ctx, query, &rows, missing_from(&sizes, &groups)))
        })
    }

    fn topic_rows(&self, ctx: &RequestContext, sizes: &Gathered, groups: &Gathered) -> Vec<TopicStatistics> {
        let (totals, lags, mut rows) = (topic_totals(sizes), largest_lags(ctx, groups), Vec::new());
        let table = self.metadata.mirror().table();
        for topic in table.topics() {
            let is_listed = !topic.deleting && !topic.name.is_internal() && !table.is_tombstone(topic.id);
            if is_listed && may_describe(ctx, Resource::Topic(topic.name.as_str())) {
                let sums = totals.get(&topic.id).copied().unwrap_or_default();
                let name = topic.name.as_str();
                let queue = GroupName::new(name).ok().and_then(|name| table.group(&name));
                let queue = queue.filter(|_| may_describe(ctx, Resource::Group(name)));
                rows.push(TopicStatistics {
                    name: name.to_owned(),
                    declared: queue
                        .and_then(|queue| ApplicationName::of(name, &queue.config.settings))
                        .map(Into::into),
                    partitions: topic.partitions,
                    measured_partitions: sums.partitions.min(topic.partitions),
                    local_bytes: sums.local_bytes,
                    stored_bytes: sums.stored_bytes,
                    records_per_second: sums.records_per_second,
                    bytes_per_second: sums.bytes_per_second,
                    largest_lag: lags.get(&topic.id).copied().flatten(),
                });
            }
        }
        rows
    }

    /// The consumer groups that the caller may describe, without queues. With a `topic`, only those that read it, and only their
    /// figures in it.
    ///
    /// # Errors
    /// As [`Self::topics`], or the topic is unknown or may not be described.
    pub fn groups<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: Option<&'a str>,
        query: &'a ListQuery,
    ) -> BoxFuture<'a, Result<ListPage<GroupStatistics>, RequestError>> {
        Box::pin(async move {
            let topic = self.topic_filter(ctx, topic)?;
            page::check(query, GroupStatistics::COLUMNS)?;
            let gathered = self.gather(ctx.deadline, Question::Groups).await?;
            let coordinators = self.metadata.topic(OFFSETS_TOPIC).map_or(0, |offsets| offsets.count.get());
            let responded: BTreeSet<u32> =
                gathered.reports.iter().flat_map(|(_, r)| &r.group_coordinators).copied().collect();
            let incomplete = (0..coordinators).any(|index| !responded.contains(&index));
            let rows = self.group_rows(ctx, topic, &gathered);
            Ok(ListPage { incomplete, ..page::select(ctx, query, &rows, gathered.missing.clone()) })
        })
    }

    fn group_rows(
        &self,
        ctx: &RequestContext,
        only: Option<TopicId>,
        gathered: &Gathered,
    ) -> Vec<GroupStatistics> {
        let table = self.metadata.mirror().table();
        let counts = |id: TopicId| {
            only.is_none_or(|only| only == id)
                && !table.is_tombstone(id)
                && table
                    .topic(id)
                    .is_some_and(|t| !t.deleting && may_describe(ctx, Resource::Topic(t.name.as_str())))
        };
        let mut rows = BTreeMap::<&GroupName, GroupStatistics>::new();
        for group in gathered.reports.iter().flat_map(|(_, report)| &report.groups) {
            let is_queue = table.group(&group.name).is_some_and(|g| g.config.mode != GroupMode::Stream);
            if is_queue
                || only.is_some_and(|only| !group.lags.contains_key(&only))
                || !may_describe(ctx, Resource::Group(group.name.as_str()))
            {
                continue;
            }
            let row = GroupStatistics {
                name: group.name.to_string(),
                members: u32::try_from(group.members).unwrap_or(u32::MAX),
                settled: group.settled,
                lag: group.lags.iter().filter(|(id, _)| counts(**id)).map(|(_, lag)| *lag).sum(),
                records_per_second: 0.0,
            };
            rows.insert(&group.name, row);
        }
        for (name, topic, rate) in gathered.reports.iter().flat_map(|(_, report)| &report.commits) {
            if let Some(row) = rows.get_mut(name).filter(|_| counts(*topic)) {
                row.records_per_second += rate;
            }
        }
        rows.into_values().collect()
    }

    /// The stored queues that the caller may describe. With a `topic`, only those that read it.
    ///
    /// # Errors
    /// As [`Self::groups`], or the quorum is unavailable.
    pub fn queues<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: Option<&'a str>,
        query: &'a ListQuery,
    ) -> BoxFuture<'a, Result<ListPage<QueueStatistics>, RequestError>> {
        Box::pin(async move {
            let topic = self.topic_filter(ctx, topic)?;
            page::check(query, QueueStatistics::COLUMNS)?;
            let (infos, counts, sizes) = join3(
                self.queues.list_queues(ctx),
                self.gather(ctx.deadline, Question::Queues),
                self.gather(ctx.deadline, Question::Topics),
            )
            .await;
            let (mut infos, counts, sizes) = (infos?, counts?, sizes?);
            infos.retain(|info| topic.is_none_or(|id| info.topics.iter().any(|own| own.id == id)));
            let missing = missing_from(&counts, &sizes);
            Ok(page::select(ctx, query, &queue_rows(infos, &counts, &sizes), missing))
        })
    }

    /// The counts of these queues as [`Self::queues`] has them, for those that the caller may describe and that have any.
    ///
    /// # Errors
    /// The deadline has passed.
    pub fn queue_counts<'a>(
        &'a self,
        ctx: &'a RequestContext,
        names: &'a [&'a str],
    ) -> BoxFuture<'a, Result<BTreeMap<String, QueueStats>, RequestError>> {
        Box::pin(async move {
            let mut counts = BTreeMap::new();
            if names.is_empty() {
                return Ok(counts);
            }
            let gathered = self.gather(ctx.deadline, Question::Queues).await?;
            for (name, stats, _) in gathered.reports.iter().flat_map(|(_, report)| &report.queues) {
                if names.contains(&name.as_str()) && may_describe(ctx, Resource::Group(name.as_str())) {
                    counts.insert(name.to_string(), *stats);
                }
            }
            Ok(counts)
        })
    }

    /// Authorizes a list that may be restricted to the readers of a topic.
    pub(super) fn topic_filter(
        &self,
        ctx: &RequestContext,
        topic: Option<&str>,
    ) -> Result<Option<TopicId>, RequestError> {
        require_caller(ctx)?;
        let Some(name) = topic else { return Ok(None) };
        authorize(ctx, Permission::Describe, Resource::Topic(name))?;
        Ok(Some(self.metadata.topic(name)?.id))
    }
}

fn queue_rows(infos: Vec<QueueInfo>, counts: &Gathered, sizes: &Gathered) -> Vec<QueueStatistics> {
    let mut counted = BTreeMap::<&str, (QueueStats, f64)>::new();
    for (name, stats, rate) in counts.reports.iter().flat_map(|(_, report)| &report.queues) {
        counted.insert(name.as_str(), (*stats, *rate));
    }
    let (totals, mut rows) = (topic_totals(sizes), Vec::new());
    for info in infos {
        let (mut stored_bytes, mut written_per_second) = ((!info.topics.is_empty()).then_some(0_u64), 0.0);
        for topic in &info.topics {
            let sums = totals.get(&topic.id).copied().unwrap_or_default();
            let is_measured = sums.partitions >= topic.partitions;
            stored_bytes = stored_bytes.filter(|_| is_measured).map(|bytes| bytes + sums.stored_bytes);
            written_per_second += sums.records_per_second;
        }
        let own = counted.get(info.name.as_str()).copied();
        let stats = own.map(|(stats, _)| stats);
        rows.push(QueueStatistics {
            declared: ApplicationName::of(&info.name, &info.settings).map(Into::into),
            state: info.state(stats),
            paused: info.paused,
            name: info.name,
            available: stats.map(|s| s.available + s.unread),
            in_flight: stats.map(|s| s.in_flight),
            delayed: stats.map(|s| s.delayed),
            oldest_ms: stats.and_then(|s| s.oldest_ms),
            dead_lettered: stats.map(|s| s.dead_lettered),
            stored_bytes,
            written_per_second,
            acknowledged_per_second: own.map_or(0.0, |(_, rate)| rate),
        });
    }
    rows
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::{access::test_users::granted, deadline::Deadline};
    use tidemill_broker_topics::groups::figures::GroupFigures;

    use super::*;
    use crate::statistics::report::Report;

    #[tokio::test]
    async fn the_largest_lag_counts_only_groups_that_the_caller_may_describe() {
        let group = |name: &str, first: u64, second: Option<u64>| GroupFigures {
            name: GroupName::new(name).unwrap(),
            members: 0,
            settled: true,
            lags: BTreeMap::from([(TopicId(1), Some(first)), (TopicId(2), second)]),
        };
        let groups =
            vec![group("own-a", 7, None), group("own-b", 5, Some(1)), group("other", 900, Some(900))];
        let report = Report { groups, ..Report::default() };
        let gathered = Gathered { reports: vec![(String::new(), report)], missing: Vec::new() };
        let principal = granted(&["describe:group:own-*"]).await;
        let ctx = RequestContext { principal, ..RequestContext::system(Deadline::NONE) };
        assert_eq!(
            largest_lags(&ctx, &gathered),
            BTreeMap::from([(TopicId(1), Some(7)), (TopicId(2), None)])
        );
    }

    #[test]
    fn a_partition_that_moves_counts_once_and_its_writes_on_both_brokers() {
        let topic = TopicId(7);
        let report = |indexes: &[u32]| {
            let sizes = indexes.iter().map(|&index| (PartitionId { topic, index }, 10, 30)).collect();
            (String::new(), Report { sizes, writes: vec![(topic, [1.0, 100.0])], ..Report::default() })
        };
        let gathered = Gathered { reports: vec![report(&[0, 1]), report(&[1, 2])], missing: Vec::new() };
        let expected = TopicTotals {
            partitions: 3,
            local_bytes: 30,
            stored_bytes: 90,
            records_per_second: 2.0,
            bytes_per_second: 200.0,
        };
        assert_eq!(topic_totals(&gathered)[&topic], expected);
    }
}
