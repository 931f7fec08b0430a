//! Completes the warning of a filling disk: what takes the most space, for whom it is kept, and how to release it.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use futures::future::{join, join_all};
use serde::{Deserialize, Serialize};
use tidemill_broker_base::{
    access::{RequestContext, Resource, may_describe},
    api::{HealthReason as Reason, Problem},
    deadline::Deadline,
    routing::Scoped,
};
use tidemill_broker_queues::sends::keepers::Keeper;
use tidemill_types::{PartitionId, TopicId, tenant::rounded_size, text::shell_word};

use super::{Diagnostics, limits::AskLargest};

/// Timeout for the sizes of a broker's partitions, and then again for their readers. It adds to the time of a whole check.
const STEP_TIMEOUT: Duration = Duration::from_millis(600);
/// The topics that each broker reports.
const REPORTED: usize = 10;
/// The topics that the warning names.
const NAMED: usize = 3;

/// What a topic has in the partitions of one broker. The order of the fields is the format between brokers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Stored {
    topic: TopicId,
    /// Of one replica, on the bookies.
    bytes: u64,
    /// That of the largest partition.
    keeper: Option<Keeper>,
}

/// The largest topics of all brokers, the largest first. Each has the keeper of its largest part.
fn largest(mut parts: Vec<Stored>) -> Vec<Stored> {
    parts.sort_by_key(|part| Reverse(part.bytes));
    let mut topics = BTreeMap::<TopicId, Stored>::new();
    for part in parts {
        topics.entry(part.topic).and_modify(|topic| topic.bytes += part.bytes).or_insert(part);
    }
    let mut topics: Vec<Stored> = topics.into_values().collect();
    topics.sort_by_key(|topic| Reverse(topic.bytes));
    topics.truncate(NAMED);
    topics
}

impl Diagnostics {
    /// A broker that does not respond has a finding of its own, and its partitions are left out here.
    pub(super) async fn largest_topics(&self, ctx: &RequestContext) -> Vec<Problem> {
        let own = RequestContext::system(ctx.deadline.at_most(STEP_TIMEOUT * 5 / 2));
        let (others, mut requests) = (self.metadata.other_brokers(), Vec::new());
        for address in &others {
            requests.push(self.router.send(&own, address, Scoped((), AskLargest)));
        }
        let (mut parts, responses) = join(self.own_largest(), join_all(requests)).await;
        for response in responses {
            match response {
                Ok(reported) => parts.extend(reported),
                Err(error) => tracing::debug!(%error, "a broker does not report its largest topics"),
            }
        }
        let messages = largest(parts).into_iter().filter_map(|stored| self.describe_stored(ctx, &stored));
        messages.map(|message| Problem::new(Reason::DiskFilling.into(), message)).collect()
    }

    pub(super) async fn own_largest(&self) -> Vec<Stored> {
        let is_internal = |id| self.metadata.mirror().table().topic(id).is_none_or(|t| t.name.is_internal());
        let mut sizes = self.ownership.partition_sizes(Deadline::within(STEP_TIMEOUT)).await;
        sizes.retain(|(id, size)| size.local > 0 && !is_internal(id.topic));
        sizes.sort_by_key(|(_, size)| Reverse(size.local));
        let mut topics = BTreeMap::<TopicId, (u64, PartitionId)>::new();
        for (id, size) in sizes {
            topics.entry(id.topic).or_insert((0, id)).0 += size.local;
        }
        let mut topics: Vec<_> = topics.into_values().collect();
        topics.sort_by_key(|(bytes, _)| Reverse(*bytes));
        let (ctx, mut all) = (&RequestContext::system(Deadline::within(STEP_TIMEOUT)), Vec::new());
        for (bytes, id) in topics.into_iter().take(REPORTED) {
            all.push(async move { Stored { topic: id.topic, bytes, keeper: self.keeper(ctx, id).await } });
        }
        join_all(all).await
    }

    /// If it is not known in time, the warning names only the topic.
    async fn keeper(&self, ctx: &RequestContext, id: PartitionId) -> Option<Keeper> {
        let log = self.ownership.owned().log(id)?;
        let found = ctx.deadline.bound(Box::pin(self.sends.main_keeper(ctx, &log))).await.ok()?;
        found.inspect_err(|error| tracing::debug!(partition = %id, %error, "cannot ask the readers")).ok()?
    }

    /// Names only what the caller may describe.
    fn describe_stored(&self, ctx: &RequestContext, stored: &Stored) -> Option<String> {
        let table = self.metadata.mirror().table();
        let (topic, is_deleted) = (table.topic(stored.topic)?.clone(), table.is_tombstone(stored.topic));
        drop(table);
        let (name, size) = (topic.name.as_str(), rounded_size(stored.bytes));
        if !may_describe(ctx, Resource::Topic(name)) {
            return None;
        }
        let (why, command) = match &stored.keeper {
            Some(Keeper::Queue(reader) | Keeper::Group(reader))
                if !may_describe(ctx, Resource::Group(reader.as_str())) =>
            {
                return Some(format!("topic {name} keeps {size} per replica for a queue or group"));
            }
            Some(Keeper::Queue(queue)) => {
                (format!(" for queue {queue}"), format!("queue purge {}", shell_word(queue.as_str())))
            }
            Some(Keeper::Group(group)) => {
                (format!(" for group {group}"), format!("group delete {}", shell_word(group.as_str())))
            }
            None if is_deleted => (", although it is deleted".to_owned(), format!("topic delete {name}")),
            None if topic.config.cleanup.policy.deletes() => {
                (String::new(), format!("topic truncate {name} --before TIME"))
            }
            None => (String::new(), format!("topic delete {name}")),
        };
        Some(format!("topic {name} keeps {size} per replica{why}: `tidemill {command}` gives the records up"))
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::GroupName;

    use super::*;

    #[test]
    fn the_parts_of_a_topic_add_up_and_the_largest_names_the_keeper() {
        let queue = Some(Keeper::Queue(GroupName::new("q").unwrap()));
        let parts = [(1, 4, None), (2, 8, None), (1, 5, queue.clone()), (3, 1, None), (4, 2, None)];
        let parts = parts.map(|(topic, bytes, keeper)| Stored { topic: TopicId(topic), bytes, keeper });
        let found: Vec<_> =
            largest(parts.into()).into_iter().map(|s| (s.topic.0, s.bytes, s.keeper)).collect();
        assert_eq!(found, [(1, 9, queue), (2, 8, None), (4, 2, None)]);
    }
}
