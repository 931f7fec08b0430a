//! The recent backlog of a queue, and the recent lag of a consumer group.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe},
    api::BacklogSamples,
    error::RequestError,
};
use tidemill_types::{GroupName, TopicId};

use super::{
    Statistics,
    backlog_history::{Samples, Series},
    history::INTERVAL,
    report::Question,
};

/// By topic name and partition index.
type LagsByPartition = BTreeMap<(String, u32), u64>;

impl Statistics {
    /// The available messages of a queue, or a group's lag in the topics that the caller may describe, during the last 10
    /// minutes. Only the coordinator remembers them, so there are none if it does not respond.
    ///
    /// # Errors
    /// The request is not authorized.
    pub fn backlog<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
    ) -> BoxFuture<'a, Result<BacklogSamples, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(name.as_str()))?;
            let gathered = self.gather(ctx.deadline, Question::Backlog { name: name.clone() }).await?;
            let counts = |id: TopicId| self.visible_topic(ctx, id).is_some();
            let mut values = Samples::new();
            for (_, report) in &gathered.reports {
                fill_gaps(&mut values, &total(&report.appended.backlog, &counts));
            }
            values.reverse();
            Ok(BacklogSamples { values, step_ms: INTERVAL.as_secs() * 1_000 })
        })
    }

    /// The backlog of each of these queues, or the lag of each of these groups, half a minute ago or as far back as it is known.
    /// With a `topic`, a lag is the one in that topic. Names that the caller may not describe are left out.
    ///
    /// # Errors
    /// The request is not authenticated, or the topic is unknown or may not be described.
    pub fn earlier_backlogs<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: Option<&'a str>,
        names: &'a [&'a str],
    ) -> BoxFuture<'a, Result<BTreeMap<String, u64>, RequestError>> {
        Box::pin(async move {
            let (only, mut earlier) = (self.topic_filter(ctx, topic)?, BTreeMap::new());
            let visible = names.iter().filter(|name| may_describe(ctx, Resource::Group(name)));
            let names: Vec<GroupName> = visible.filter_map(|name| GroupName::new(name).ok()).collect();
            if names.is_empty() {
                return Ok(earlier);
            }
            let gathered =
                self.gather(ctx.deadline, Question::RecentBacklogs { names: names.clone() }).await?;
            let counts =
                |id: TopicId| only.is_none_or(|only| only == id) && self.visible_topic(ctx, id).is_some();
            for (index, name) in names.iter().enumerate() {
                let mut values = Samples::new();
                for (_, report) in &gathered.reports {
                    if let Some(series) = report.appended.recent_backlogs.get(index) {
                        fill_gaps(&mut values, &total(series, &counts));
                    }
                }
                earlier
                    .extend(values.into_iter().flatten().next_back().map(|value| (name.to_string(), value)));
            }
            Ok(earlier)
        })
    }

    /// A group's lag by topic and partition up to half a minute ago, in the topics that the caller may describe.
    ///
    /// # Errors
    /// The request is not authorized.
    pub fn earlier_lags<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
    ) -> BoxFuture<'a, Result<LagsByPartition, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(name.as_str()))?;
            let gathered = self.gather(ctx.deadline, Question::PartitionLags { name: name.clone() }).await?;
            let mut earlier = BTreeMap::new();
            for (id, lag) in gathered.reports.iter().flat_map(|(_, report)| &report.appended.partition_lags) {
                earlier.extend(self.visible_topic(ctx, id.topic).map(|topic| ((topic, id.index), *lag)));
            }
            Ok(earlier)
        })
    }

    /// The name of a topic that the caller may describe.
    fn visible_topic(&self, ctx: &RequestContext, id: TopicId) -> Option<String> {
        self.metadata.topic_name_of(id).filter(|topic| may_describe(ctx, Resource::Topic(topic)))
    }

    /// Remembers the figures that the coordinators here have computed for the metrics.
    pub(super) fn sample_backlogs(&self, step: u64) {
        let mut values = self.groups.latest_lags();
        for (name, stats, _) in self.queue_coordinator.figures() {
            values.insert((name, None), stats.available + stats.unread);
        }
        self.backlogs.lock().record(step, values);
    }
}

/// Adds up one broker's series. The sum is unknown where one of them is.
fn total(series: &[Series], counts: &dyn Fn(TopicId) -> bool) -> Samples {
    let mut sums = Samples::new();
    for (_, samples) in series.iter().filter(|(topic, _)| topic.is_none_or(counts)) {
        sums.resize(sums.len().max(samples.len()), Some(0));
        for (sum, sample) in sums.iter_mut().zip(samples) {
            *sum = sum.zip(*sample).map(|(sum, sample)| sum.saturating_add(sample));
        }
    }
    sums
}

/// After a coordinator has moved, two brokers each know a part of the time.
fn fill_gaps(values: &mut Samples, other: &[Option<u64>]) {
    values.resize(values.len().max(other.len()), None);
    for (value, other) in values.iter_mut().zip(other) {
        *value = value.or(*other);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_visible_topics_are_added_up() {
        let series = [
            (Some(TopicId(1)), vec![Some(1), None, Some(3)]),
            (Some(TopicId(2)), vec![Some(10), Some(20)]),
            (Some(TopicId(3)), vec![Some(900); 4]),
        ];
        assert_eq!(total(&series, &|id| id != TopicId(3)), [Some(11), None, Some(3)]);
        assert_eq!(total(&[(None, vec![Some(5)])], &|_| false), [Some(5)]);
    }

    #[test]
    fn the_previous_coordinator_fills_the_time_before_a_move() {
        let mut values = vec![Some(1)];
        fill_gaps(&mut values, &[None, None, Some(3)]);
        assert_eq!(values, [Some(1), None, Some(3)]);
    }
}
