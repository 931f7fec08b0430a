//! Finds the source's groups. Each broker lists those that it coordinates, and is then asked about them.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{BoxFuture, join_all};
use tidemill_kafka_wire::{
    ApiKey, Code, escape_group_id,
    messages::{DescribeGroupsRequest, ListGroupsRequest, ListedGroup},
};
use tidemill_types::{GroupName, TopicName, mirror::NameFilter, text::quoted};

use super::{
    SourceGroup,
    offsets::{self, Wanted},
};
use crate::client::{Pool, SourceError};

/// The most selected groups of one source broker.
const MAX_GROUPS: usize = 50_000;
pub(super) const GROUPS_PER_REQUEST: usize = 100;
/// The leader of each of its partitions coordinates some of Kafka's groups.
const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The groups of one source broker, or of all.
#[derive(Default)]
pub struct Found {
    /// By their ids in the source.
    pub groups: BTreeMap<String, SourceGroup>,
    /// Why some groups are missing or incomplete.
    pub errors: Vec<String>,
    /// For each group, the topics in which it has offsets that are not wanted.
    pub other_topics: BTreeMap<GroupName, BTreeSet<TopicName>>,
}

/// The groups that `filter` selects, with their offsets. Their members are read before their offsets.
pub fn read<'a>(pool: &'a Pool, filter: &'a NameFilter, wanted: &'a Wanted<'a>) -> BoxFuture<'a, Found> {
    Box::pin(async move {
        let mut all = Found::default();
        if wanted.is_final {
            all.errors.extend(missing_coordinator(pool).await);
        }
        let brokers = pool.brokers();
        let reads: Vec<_> =
            brokers.iter().map(|broker| Box::pin(of_broker(pool, *broker, filter, wanted))).collect();
        let results = join_all(reads).await;
        for (broker, result) in brokers.into_iter().zip(results) {
            let found = result.unwrap_or_else(|error| Found {
                errors: vec![format!("cannot read the groups of source broker {broker}: {error}")],
                ..Found::default()
            });
            all.errors.extend(found.errors);
            all.other_topics.extend(found.other_topics);
            for (id, group) in found.groups {
                if let Some(other) = all.groups.insert(id, group) {
                    all.errors.push(format!("two source brokers coordinate group {}", other.name));
                }
            }
        }
        all
    })
}

/// All groups that `filter` selects with their stable offsets in `topics`, or the first reason why some are missing.
pub async fn read_groups(
    pool: &Pool,
    filter: &NameFilter,
    topics: &[&TopicName],
) -> Result<Vec<SourceGroup>, String> {
    let topics = topics.iter().map(|name| (name.as_str(), *name)).collect();
    let Found { groups, errors, .. } = read(pool, filter, &Wanted { topics, is_final: true }).await;
    errors.into_iter().next().map_or_else(|| Ok(groups.into_values().collect()), Err)
}

/// No broker lists the groups of an offsets partition without a leader. A source that does not describe the topic gives no reason to wait.
async fn missing_coordinator(pool: &Pool) -> Option<String> {
    let metadata = match pool.metadata(Some(vec![OFFSETS_TOPIC.to_owned()])).await {
        Ok(metadata) => metadata,
        Err(error) => return Some(format!("cannot read the source's group coordinators: {error}")),
    };
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let index = partitions.filter(|partition| partition.leader < 0).map(|partition| partition.index).min()?;
    Some(format!(
        "partition {index} of {OFFSETS_TOPIC} has no leader in the source, so its groups are unknown"
    ))
}

async fn of_broker(
    pool: &Pool,
    broker: i32,
    filter: &NameFilter,
    wanted: &Wanted<'_>,
) -> Result<Found, SourceError> {
    let listed = pool.call(broker, &ListGroupsRequest::default()).await?;
    SourceError::check(ApiKey::ListGroups, listed.error)?;
    let (mut found, stateless) = select(listed.groups, filter);
    for chunk in stateless.chunks(GROUPS_PER_REQUEST) {
        let request = DescribeGroupsRequest { groups: chunk.to_vec(), ..Default::default() };
        let response = pool.call(broker, &request).await?;
        for described in response.groups {
            if let Some(group) = found.groups.get_mut(&described.group) {
                group.has_members = described.error != Code::NONE || has_members(&described.state);
            }
        }
    }
    offsets::read(pool, broker, wanted, &mut found).await?;
    Ok(found)
}

/// A group whose state is unknown counts as having members.
fn has_members(state: &str) -> bool {
    !["Empty", "Dead"].iter().any(|idle| idle.eq_ignore_ascii_case(state))
}

/// Also returns the ids of the groups without a state, which Kafka lists only since 2.6.
fn select(listed: Vec<ListedGroup>, filter: &NameFilter) -> (Found, Vec<String>) {
    let (mut found, mut stateless) = (Found::default(), Vec::new());
    for ListedGroup { group: id, protocol_type, state, group_type } in listed {
        let escaped = escape_group_id(&id);
        if !filter.matches(&escaped) {
            continue;
        }
        if found.groups.len() + found.errors.len() >= MAX_GROUPS {
            found
                .errors
                .push(format!("a source broker has more than {MAX_GROUPS} selected groups; exclude some"));
            break;
        }
        let Ok(name) = GroupName::new(&escaped) else {
            found.errors.push(format!("the id of group {} is too long; exclude it", quoted(&escaped)));
            continue;
        };
        let is_queue = [protocol_type, group_type].iter().any(|kind| kind.eq_ignore_ascii_case("share"));
        stateless.extend(state.is_empty().then(|| id.clone()));
        found.groups.insert(
            id,
            SourceGroup { name, is_queue, has_members: has_members(&state), offsets: Vec::new() },
        );
    }
    (found, stateless)
}

#[cfg(test)]
mod tests {
    use tidemill_types::user::NamePattern;

    use super::*;

    #[test]
    fn groups_get_the_names_under_which_the_kafka_listener_finds_them() {
        let long = "x".repeat(300);
        let listed = [
            ("my group", "consumer", "Stable"),
            ("jobs", "share", "Empty"),
            ("old", "consumer", ""),
            ("tmp-1", "consumer", "Empty"),
            (long.as_str(), "consumer", "Empty"),
        ]
        .map(|(group, protocol_type, state)| ListedGroup {
            group: group.to_owned(),
            protocol_type: protocol_type.to_owned(),
            state: state.to_owned(),
            ..Default::default()
        });
        let filter = NameFilter { exclude: vec![NamePattern::parse("tmp-*")], ..NameFilter::all() };
        let (found, stateless) = select(listed.to_vec(), &filter);
        let groups: Vec<_> =
            found.groups.values().map(|g| (g.name.as_str(), g.is_queue, g.has_members)).collect();
        assert_eq!(groups, [("jobs", true, false), ("my%20group", false, true), ("old", false, true)]);
        assert_eq!((stateless, found.errors.len()), (vec!["old".to_owned()], 1));
    }
}
