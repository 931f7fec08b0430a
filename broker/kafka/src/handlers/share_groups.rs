//! `ShareGroupHeartbeat` and `ShareGroupDescribe`. Every member is assigned every partition of its topics.

use std::collections::BTreeSet;

use tidemill_broker_core::{
    RequestError,
    api::{QueueTopic, ShareMember},
};
use tidemill_kafka_wire::{Code, Nullable, messages::*};
use tidemill_types::{ErrorCode, TopicName, user::Permission};

use super::members::MAX_CLIENT_CHARS;
use crate::{
    call::Call,
    codes::{self, Refusal},
    failures::Failed,
    names,
};

/// The member epoch that means a departure.
const LEAVE: i32 = -1;
/// A member hears of a new topic or partition only in a response.
pub(crate) const HEARTBEAT_INTERVAL_MS: i32 = 2_000;

pub(super) fn refusal(e: &RequestError) -> Refusal {
    let code = match (e.code(), e.violation()) {
        (_, Some(("members", _))) => Code::GROUP_MAX_SIZE_REACHED,
        (ErrorCode::UnknownQueue, _) => Code::GROUP_ID_NOT_FOUND,
        _ => codes::coordinator(e),
    };
    Refusal(code, e.to_string())
}

pub(super) fn state(members: usize) -> &'static str {
    if members == 0 { "Empty" } else { "Stable" }
}

fn all_partitions(call: &Call, topic: &QueueTopic) -> NamedPartitions {
    let partitions = (0..topic.partitions.cast_signed()).collect();
    NamedPartitions { id: names::topic_uuid(&call.broker, topic.id), name: topic.name.clone(), partitions }
}

pub(crate) async fn heartbeat(
    call: Call,
    request: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, Refusal> {
    let group = names::group_or_refusal(&request.group)?;
    let mut response = ShareGroupHeartbeatResponse {
        member: Some(request.member.clone()),
        epoch: LEAVE,
        ..Default::default()
    };
    if request.epoch == LEAVE {
        call.broker
            .queues()
            .share_groups()
            .leave_share_group(&call.ctx, &group, &request.member)
            .await
            .map_err(|e| refusal(&e))?;
        return Ok(response);
    }
    call.check_group(Permission::Read, &request.group)?;
    request.topics.iter().flatten().try_for_each(|topic| call.check_topic(Permission::Read, topic))?;
    let known = u32::try_from(request.epoch).map_err(|_| {
        Refusal::invalid(format!("invalid member epoch {}: expected -1 or more", request.epoch))
    })?;
    let is_readable = |name: &String| TopicName::new(name).ok().filter(|name| !name.is_internal());
    let member = ShareMember {
        id: request.member,
        client: call.header.client_id.chars().take(MAX_CLIENT_CHARS).collect(),
        host: call.ctx.remote.map(|remote| format!("/{}", remote.ip())).unwrap_or_default(),
        topics: request.topics.map(|topics| topics.iter().filter_map(is_readable).collect()),
    };
    let assignment = call
        .broker
        .queues()
        .share_groups()
        .share_heartbeat(&call.ctx, &group, member, known)
        .await
        .map_err(|e| refusal(&e))?;
    let topics = assignment.topics.iter().map(|topic| all_partitions(&call, topic));
    let topics = topics.map(|t| PartitionsById { id: t.id, partitions: t.partitions }).collect();
    response.assignment = Nullable(Some(AssignmentById { topics }));
    response.epoch = assignment.epoch.try_into().unwrap_or(i32::MAX);
    response.interval_ms = HEARTBEAT_INTERVAL_MS;
    Ok(response)
}

pub(crate) async fn describe(call: Call, request: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse {
    let (mut seen, mut groups) = (BTreeSet::new(), Vec::new());
    for group in request.groups {
        if seen.insert(group.clone()) {
            let described = describe_one(&call, &group).await.unwrap_or_else(DescribedShareGroup::failed);
            let operations = call.group_operations(request.include_operations, &group);
            groups.push(DescribedShareGroup { group, operations, ..described });
        }
    }
    ShareGroupDescribeResponse { throttle_ms: 0, groups }
}

async fn describe_one(call: &Call, id: &str) -> Result<DescribedShareGroup, Refusal> {
    let name = names::group_or_refusal(id)?;
    let found = call
        .broker
        .queues()
        .share_groups()
        .describe_share_group(&call.ctx, &name)
        .await
        .map_err(|e| refusal(&e))?;
    let group = found
        .ok_or_else(|| Refusal(Code::GROUP_ID_NOT_FOUND, format!("share group {name} does not exist")))?;
    let epoch = group.epoch.try_into().unwrap_or(i32::MAX);
    let member = |m: ShareMember| {
        let topics: Vec<String> =
            m.topics.iter().flatten().map(ToString::to_string).filter(|topic| call.sees(topic)).collect();
        let assigned = group.topics.iter().filter(|topic| topics.contains(&topic.name));
        DescribedShareMember {
            member: m.id,
            rack: None,
            epoch,
            client_id: m.client,
            client_host: m.host,
            assignment: NamedAssignment {
                topics: assigned.map(|topic| all_partitions(call, topic)).collect(),
            },
            topics,
        }
    };
    Ok(DescribedShareGroup {
        state: state(group.members.len()).to_owned(),
        epoch,
        assignment_epoch: epoch,
        assignor: "simple".to_owned(),
        members: group.members.into_iter().map(member).collect(),
        ..Default::default()
    })
}
