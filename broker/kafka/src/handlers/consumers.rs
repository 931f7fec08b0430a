//! `ConsumerGroupHeartbeat` and `ConsumerGroupDescribe`: the consumer protocol (KIP-848), in which the coordinator assigns.

use std::collections::BTreeSet;

use tidemill_broker_core::{RequestError, heartbeat_interval_ms};
use tidemill_group::{
    GroupError, Leave, MAX_ZONE_BYTES, Member, MemberId, NO_TOPICS, Poll, PollAction, classic::Phase,
};
use tidemill_kafka_wire::{Code, Nullable, messages::*};
use tidemill_types::{
    Assignor, ErrorCode, GroupConfig, GroupName, PartitionId, TopicName, Version, user::Permission,
};

use crate::{
    call::Call,
    codes::{self, Refusal},
    failures::Failed,
    names,
};

/// The member epochs that mean a departure, and the temporary departure of a static member.
const LEAVE: i32 = -1;
const STATIC_LEAVE: i32 = -2;
/// A member hears of a new assignment only in a response, so this bounds each step of a rebalance.
const MAX_INTERVAL_MS: u32 = 1_000;

fn unreachable(e: &RequestError) -> Refusal {
    Refusal(codes::coordinator(e), e.to_string())
}

fn refused(e: &GroupError) -> Refusal {
    let code = match e {
        GroupError::Fenced { .. } => Code::FENCED_MEMBER_EPOCH,
        GroupError::InstanceInUse { .. } => Code::UNRELEASED_INSTANCE_ID,
        GroupError::Invalid { field: "pattern", .. } => Code::INVALID_REGULAR_EXPRESSION,
        // Clients show the message with this code, and do not retry.
        GroupError::Redriven => Code::INVALID_REQUEST,
        // As Kafka does for a group of another type.
        GroupError::Classic(_) | GroupError::Mode { .. } => Code::GROUP_ID_NOT_FOUND,
        _ => codes::group(e),
    };
    Refusal(code, e.to_string())
}

fn epoch(epoch: u64) -> i32 {
    epoch.try_into().unwrap_or(i32::MAX)
}

/// Groups partitions, which are in order, by topic. Those of deleted topics are left out.
fn by_topic<'a>(call: &Call, partitions: impl Iterator<Item = &'a PartitionId>) -> Vec<NamedPartitions> {
    let partitions: Vec<_> = partitions.collect();
    let topic = |same: &[&PartitionId]| {
        let id = same.first()?.topic;
        let partitions = same.iter().map(|p| p.index.cast_signed()).collect();
        Some(NamedPartitions {
            id: names::topic_uuid(&call.broker, id),
            name: call.broker.metadata().find_topic_name(&call.ctx, id)?,
            partitions,
        })
    };
    partitions.chunk_by(|a, b| a.topic == b.topic).filter_map(topic).collect()
}

pub(crate) async fn heartbeat(
    call: Call,
    request: ConsumerGroupHeartbeatRequest,
) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
    let group = names::group_or_refusal(&request.group)?;
    call.check_group(Permission::Read, &request.group)?;
    if request.epoch >= 0 {
        request.topics.iter().flatten().try_for_each(|topic| call.check_topic(Permission::Read, topic))?;
    }
    let is_unnamed = request.member.is_empty() && request.epoch == 0;
    let member = if is_unnamed { uuid::Uuid::new_v4().to_string() } else { request.member };
    let mut response = ConsumerGroupHeartbeatResponse {
        member: Some(member.clone()),
        epoch: request.epoch,
        ..Default::default()
    };
    let action = match request.epoch {
        LEAVE | STATIC_LEAVE => {
            let leave = Leave {
                group,
                member: member.into(),
                epoch: 0,
                comes_back: request.epoch == STATIC_LEAVE,
                hold: None,
            };
            call.broker
                .groups()
                .leave_at_any_epoch(&call.ctx, leave)
                .await
                .map_err(|e| unreachable(&e))?
                .map_err(|e| refused(&e))?;
            return Ok(response);
        }
        0 => {
            choose_assignor(&call, &group, request.assignor.as_deref()).await?;
            let client: String =
                call.header.client_id.chars().take(super::members::MAX_CLIENT_CHARS).collect();
            let client =
                call.ctx.remote.map_or_else(|| client.clone(), |remote| format!("{client} {remote}"));
            PollAction::Join {
                instance: request.instance,
                client,
                rebalance_ms: request.rebalance_timeout_ms.try_into().ok(),
            }
        }
        epoch => PollAction::Continue(names::generation(epoch)),
    };
    let owned = |t: &PartitionsById| {
        let topic = names::topic_id(t.id);
        t.partitions
            .iter()
            .map(|index| PartitionId { topic, index: names::index(*index) })
            .collect::<Vec<_>>()
    };
    let is_readable = |name: &String| TopicName::new(name).ok().filter(|name| !name.is_internal());
    let poll = Poll {
        group,
        member: member.into(),
        action,
        topics: request.topics.map(|topics| topics.iter().filter_map(is_readable).collect()),
        pattern: request.pattern,
        owned: request.owned.map(|topics| topics.iter().flat_map(owned).collect()),
        // Kafka accepts any rack. A longer one matches no broker's.
        zone: request.rack.filter(|rack| (1..=MAX_ZONE_BYTES).contains(&rack.len())),
    };
    let assignment = call
        .broker
        .groups()
        .poll_group(&call.ctx, poll)
        .await
        .map_err(|e| unreachable(&e))?
        .map_err(|e| refused(&e))?;
    let topics = by_topic(&call, assignment.assigned.iter().map(|(p, _)| p));
    let topics = topics.into_iter().map(|t| PartitionsById { id: t.id, partitions: t.partitions }).collect();
    response.assignment = Nullable(Some(AssignmentById { topics }));
    response.epoch = epoch(assignment.epoch);
    response.interval_ms = heartbeat_interval_ms(&assignment).min(MAX_INTERVAL_MS).cast_signed();
    Ok(response)
}

fn has_only_session_timeout(config: &GroupConfig) -> bool {
    config.session_ms.is_some()
        && *config == GroupConfig { session_ms: config.session_ms, ..GroupConfig::default() }
}

/// The assignor belongs to the group's configuration. Kafka's `uniform` is the default one, and `range` configures a group
/// that has no configuration yet, or only a session timeout.
async fn choose_assignor(call: &Call, group: &GroupName, wanted: Option<&str>) -> Result<(), Refusal> {
    let unsupported = |why: &str| Err(Refusal(Code::UNSUPPORTED_ASSIGNOR, why.to_owned()));
    match wanted {
        None | Some("uniform") => Ok(()),
        Some("range") => {
            match call.broker.groups().group_config(&call.ctx, group).await.map_err(|e| unreachable(&e))? {
                Some(record) if record.config.assignor == Assignor::Range => Ok(()),
                Some(record) if !has_only_session_timeout(&record.config) => {
                    unsupported("the group is configured with another assignor than range")
                }
                record => {
                    let (version, old) =
                        record.map_or((Version(0), GroupConfig::default()), |r| (r.version, r.config));
                    let config = GroupConfig { assignor: Assignor::Range, ..old };
                    match call
                        .broker
                        .queues()
                        .configs()
                        .configure_group(&call.ctx, group.clone(), Some(version), Some(config))
                        .await
                    {
                        // Another member was faster.
                        Err(e) if e.code() == ErrorCode::Conflict => Ok(()),
                        configured => configured.map(drop).map_err(|e| unreachable(&e)),
                    }
                }
            }
        }
        Some(_) => unsupported("expected the assignor uniform or range"),
    }
}

pub(crate) async fn describe(
    call: Call,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let (mut seen, mut groups) = (BTreeSet::new(), Vec::new());
    for group in request.groups {
        if seen.insert(group.clone()) {
            let described = describe_one(&call, &group).await.unwrap_or_else(DescribedConsumerGroup::failed);
            let operations = call.group_operations(request.include_operations, &group);
            groups.push(DescribedConsumerGroup { group, operations, ..described });
        }
    }
    ConsumerGroupDescribeResponse { throttle_ms: 0, groups }
}

async fn describe_one(call: &Call, id: &str) -> Result<DescribedConsumerGroup, Refusal> {
    let name = names::group_or_refusal(id)?;
    let found = call.broker.groups().group_members(&call.ctx, &name).await.map_err(|e| unreachable(&e))?;
    let Some((group, members)) =
        found.filter(|(group, _)| group.classic.is_none() && group.phase != Phase::Empty)
    else {
        // Clients then try `DescribeGroups`.
        return Err(Refusal(
            Code::GROUP_ID_NOT_FOUND,
            "the group has no members that use the consumer protocol".to_owned(),
        ));
    };
    let member = |(id, m): (MemberId, Member)| {
        let (client_id, client_host) = m.client.rsplit_once(' ').unwrap_or((&m.client, ""));
        DescribedConsumer {
            member: id.to_string(),
            epoch: epoch(m.epoch),
            client_id: client_id.to_owned(),
            client_host: client_host.to_owned(),
            topics: m.subscription.topics.iter().map(ToString::to_string).collect(),
            pattern: m.subscription.pattern.filter(|pattern| pattern != NO_TOPICS),
            assignment: NamedAssignment { topics: by_topic(call, m.assigned.keys()) },
            target: NamedAssignment { topics: by_topic(call, m.target.iter()) },
            instance: m.instance,
            rack: m.zone,
            ..Default::default()
        }
    };
    let assignor = match group.assignor {
        Assignor::Range => "range",
        Assignor::Static => "static",
        Assignor::Uniform | Assignor::CooperativeSticky => "uniform",
    };
    Ok(DescribedConsumerGroup {
        state: super::groups::kind_and_state(&group).1.to_owned(),
        epoch: epoch(group.epoch),
        assignment_epoch: epoch(group.epoch),
        assignor: assignor.to_owned(),
        members: members.into_iter().map(member).collect(),
        ..Default::default()
    })
}
