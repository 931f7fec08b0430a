//! The recent backlog of a queue, and the recent lag of a consumer group.

use futures::future::BoxFuture;
use tidemill_types::{GroupName, TopicId};

use super::{
    Statistics,
    backlog_history::{Samples, Series},
    history::INTERVAL,
    report::Question,
};
use crate::{
    access::{Permission, RequestContext, Resource, authorize, may_describe},
    api::BacklogSamples,
    error::RequestError,
};

impl Statistics {
    /// The available messages of a queue, or a group's lag in the topics that the caller may describe, during the last 10
    /// minutes. Only the coordinator remembers them, so there are none if it does not respond or has an older version.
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
            let counts = |id: TopicId| {
                let topic = self.metadata.topic_name_of(id);
                topic.is_some_and(|topic| may_describe(ctx, Resource::Topic(&topic)))
            };
            let mut values = Samples::new();
            for (_, report) in &gathered.reports {
                fill_gaps(&mut values, &total(&report.appended.backlog, &counts));
            }
            values.reverse();
            Ok(BacklogSamples { values, step_ms: INTERVAL.as_secs() * 1_000 })
        })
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
