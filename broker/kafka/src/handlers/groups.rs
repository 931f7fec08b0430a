//! `ListGroups`, `DescribeGroups` and `DeleteGroups`. Groups of gRPC members appear as consumer groups, and queues as share groups.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidemill_broker_core::GroupStatus;
use tidemill_group::{Member, MemberId, classic::Phase};
use tidemill_kafka_wire::{Code, decode_embedded, encode_embedded, messages::*};

use super::{members::CONSUMER, share_groups};
use crate::{call::Call, codes, names};

/// The type and the protocol type of share groups.
const SHARE: &str = "share";

/// A group's type, and its state in the terms of that type.
pub(super) fn kind_and_state(group: &GroupStatus) -> (&'static str, &'static str) {
    match (&group.classic, group.phase) {
        (Some(_), phase) | (None, phase @ Phase::Empty) => ("classic", state(phase)),
        (None, Phase::Stable) => ("consumer", "Stable"),
        (None, _) => ("consumer", "Reconciling"),
    }
}

fn state(phase: Phase) -> &'static str {
    match phase {
        Phase::Empty => "Empty",
        Phase::Preparing => "PreparingRebalance",
        Phase::Completing => "CompletingRebalance",
        Phase::Stable => "Stable",
    }
}

/// A group that only has offsets has no protocol type, as in Kafka.
fn protocol_type(group: &GroupStatus) -> String {
    match &group.classic {
        Some(classic) => classic.protocol_type.clone(),
        None if group.phase == Phase::Empty => String::new(),
        None => CONSUMER.to_owned(),
    }
}

/// Lists this broker's groups only, because clients ask every broker.
pub(crate) async fn list(call: Call, request: ListGroupsRequest) -> ListGroupsResponse {
    let allows = |filter: &[String], value: &str| {
        filter.is_empty() || filter.iter().any(|f| f.eq_ignore_ascii_case(value))
    };
    let (all, shared) = (
        call.broker.groups().coordinated_groups(&call.ctx),
        call.broker.queues().share_groups().coordinated_share_groups(&call.ctx),
    );
    let Ok((all, shared)) = tokio::try_join!(all, shared) else {
        return ListGroupsResponse { error: Code::COORDINATOR_LOAD_IN_PROGRESS, ..Default::default() };
    };
    let listed = |name, protocol_type, (kind, state): (&str, &str)| ListedGroup {
        group: names::group_id(name),
        protocol_type,
        state: state.to_owned(),
        group_type: kind.to_owned(),
    };
    // The claim on a queue is stored as an empty consumer group.
    let consumers = all.iter().filter(|g| !shared.contains_key(&g.name));
    let groups =
        consumers
            .map(|g| listed(&g.name, protocol_type(g), kind_and_state(g)))
            .chain(shared.iter().map(|(name, members)| {
                listed(name, SHARE.to_owned(), (SHARE, share_groups::state(*members)))
            }))
            .filter(|g| allows(&request.states, &g.state) && allows(&request.types, &g.group_type));
    ListGroupsResponse { groups: groups.collect(), ..Default::default() }
}

pub(crate) async fn describe(call: Call, request: DescribeGroupsRequest) -> DescribeGroupsResponse {
    let (mut seen, mut groups) = (BTreeSet::new(), Vec::new());
    for group in request.groups {
        if seen.insert(group.clone()) {
            let described = describe_one(&call, &group).await;
            groups.push(DescribedGroup {
                operations: call.group_operations(request.include_operations, &group),
                group,
                ..described.unwrap_or_else(|error| DescribedGroup { error, ..Default::default() })
            });
        }
    }
    DescribeGroupsResponse { throttle_ms: 0, groups }
}

async fn describe_one(call: &Call, id: &str) -> Result<DescribedGroup, Code> {
    let found = call
        .broker
        .groups()
        .group_members(&call.ctx, &names::group_or_unnamed(id)?)
        .await
        .map_err(|e| codes::coordinator(&e))?;
    let Some((group, members)) = found else {
        return Ok(DescribedGroup { state: "Dead".to_owned(), ..Default::default() });
    };
    let is_stable = group.phase == Phase::Stable;
    let protocol =
        group.classic.as_ref().filter(|_| is_stable).map(|c| c.protocol.clone()).unwrap_or_default();
    // Only a grant on all topics covers the empty name.
    let is_redacted = protocol_type(&group) == CONSUMER && !call.sees("");
    let member = |(id, m): (MemberId, Member)| {
        let (client_host, metadata, assignment) = match &m.classic {
            None => (String::new(), subscription_of(&m), assignment_of(call, &m)),
            Some(c) if is_stable => {
                let metadata = Bytes::copy_from_slice(c.metadata(&protocol).unwrap_or_default());
                let embedded = (metadata, Bytes::from(c.assignment.clone()));
                let (metadata, assignment) =
                    if is_redacted { redact(embedded, |topic| call.sees(topic)) } else { embedded };
                (format!("/{}", c.host), metadata, assignment)
            }
            Some(c) => (format!("/{}", c.host), Bytes::new(), Bytes::new()),
        };
        DescribedMember {
            member: id.to_string(),
            instance: m.instance,
            client_id: m.client,
            client_host,
            metadata,
            assignment,
        }
    };
    let members = members.into_iter().map(member).collect();
    Ok(DescribedGroup {
        state: state(group.phase).to_owned(),
        protocol_type: protocol_type(&group),
        protocol,
        members,
        ..Default::default()
    })
}

/// A classic consumer's subscription and assignment with only the topics that `sees` accepts. Both are encoded in version 0 and
/// without user data, because that and the later fields name topics too.
fn redact((metadata, assignment): (Bytes, Bytes), sees: impl Fn(&str) -> bool) -> (Bytes, Bytes) {
    let metadata = decode_embedded(metadata).map(|ConsumerSubscription { mut topics, .. }| {
        topics.retain(|topic| sees(topic));
        encode_embedded(&ConsumerSubscription { topics, ..Default::default() })
    });
    let assignment = decode_embedded(assignment).map(|ConsumerAssignment { mut topics, .. }| {
        topics.retain(|topic| sees(&topic.name));
        encode_embedded(&ConsumerAssignment { topics, ..Default::default() })
    });
    // A member may send any bytes, and has none before its first assignment.
    (metadata.unwrap_or_default(), assignment.unwrap_or_default())
}

fn subscription_of(member: &Member) -> Bytes {
    let topics = member.subscription.topics.iter().map(ToString::to_string).collect();
    encode_embedded(&ConsumerSubscription { topics, ..Default::default() })
}

fn assignment_of(call: &Call, member: &Member) -> Bytes {
    let named = member.assigned.keys().filter_map(|p| {
        Some((call.broker.metadata().find_topic_name(&call.ctx, p.topic)?, p.index.cast_signed()))
    });
    let topics =
        names::by_topic(named).into_iter().map(|(name, partitions)| TopicPartitions { name, partitions });
    encode_embedded(&ConsumerAssignment { topics: topics.collect(), ..Default::default() })
}

pub(crate) async fn delete(call: Call, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let mut groups = Vec::new();
    for group in request.groups {
        let deleted = async {
            call.broker
                .queues()
                .share_groups()
                .delete_group_or_share_group(&call.ctx, &names::group_or_unnamed(&group)?)
                .await
                .map_err(|e| codes::coordinator(&e))
        };
        let error = deleted.await.err().unwrap_or_default();
        groups.push(DeletedGroup { group, error });
    }
    DeleteGroupsResponse { throttle_ms: 0, groups }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn embedded(version: i16, topics: &[&str], user_data: &'static str) -> (Bytes, Bytes) {
        let names: Vec<String> = topics.iter().map(|&topic| topic.to_owned()).collect();
        let assigned = names.iter().map(|name| TopicPartitions { name: name.clone(), partitions: vec![3] });
        let assignment =
            ConsumerAssignment { version, topics: assigned.collect(), user_data: user_data.into() };
        let subscription = ConsumerSubscription { version, topics: names, user_data: user_data.into() };
        (encode_embedded(&subscription), encode_embedded(&assignment))
    }

    #[test]
    fn a_classic_consumer_is_described_without_other_topics() {
        let sees = |topic: &str| topic == "shop";
        assert_eq!(redact(embedded(3, &["bank", "shop"], "bank"), sees), embedded(0, &["shop"], ""));
        assert_eq!(redact(("bank".into(), Bytes::new()), sees), (Bytes::new(), Bytes::new()));
    }
}
