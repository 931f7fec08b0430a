//! `JoinGroup`, `SyncGroup`, `Heartbeat` and `LeaveGroup`.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidemill_group::classic::{Assigned, ClassicJoin, Identity, Protocol, SyncRequest};
use tidemill_kafka_wire::{Code, decode_embedded, messages::*};
use tidemill_types::{PartitionId, TopicName};

use crate::{call::Call, codes, names};

/// The protocol type whose metadata and assignments can be decoded.
pub(super) const CONSUMER: &str = "consumer";
/// A client id is cut after this many characters.
pub(super) const MAX_CLIENT_CHARS: usize = 100;

pub(super) fn identity(group: &str, member: &str, instance: Option<String>) -> Result<Identity, Code> {
    Ok(Identity { group: names::group(group)?, member: member.into(), instance })
}

pub(crate) async fn join(call: Call, request: JoinGroupRequest) -> JoinGroupResponse {
    let client: String = call.header.client_id.chars().take(MAX_CLIENT_CHARS).collect();
    let given = request.member.clone();
    let member = if given.is_empty() { format!("{client}-{}", uuid::Uuid::new_v4()) } else { given.clone() };
    try_join(&call, request, &member, client).await.unwrap_or_else(|error| {
        let member = if error == Code::MEMBER_ID_REQUIRED { member } else { given };
        JoinGroupResponse { error, member, ..Default::default() }
    })
}

async fn try_join(
    call: &Call,
    request: JoinGroupRequest,
    member: &str,
    client: String,
) -> Result<JoinGroupResponse, Code> {
    let version = call.header.version;
    let session_ms = request.session_timeout_ms.try_into().unwrap_or(0);
    let subscription = request.protocols.first().filter(|_| request.protocol_type == CONSUMER);
    let join = ClassicJoin {
        who: identity(&request.group, member, request.instance)?,
        is_new: request.member.is_empty(),
        confirm_id: version >= 4,
        client,
        host: call.ctx.remote.map(|remote| remote.ip().to_string()).unwrap_or_default(),
        session_ms,
        rebalance_ms: request.rebalance_timeout_ms.try_into().unwrap_or(session_ms),
        topics: subscription.map(|p| subscribed_topics(p.metadata.clone())).unwrap_or_default(),
        protocol_type: request.protocol_type,
        protocols: request
            .protocols
            .into_iter()
            .map(|p| Protocol { name: p.name, metadata: p.metadata.to_vec() })
            .collect(),
    };
    let (joined, replaced) = codes::flatten(call.broker.groups().join_classic_group(&call.ctx, join).await)?;
    let describe = |(id, instance, metadata): (tidemill_group::MemberId, _, Vec<u8>)| JoinedMember {
        member: id.to_string(),
        instance,
        metadata: metadata.into(),
    };
    let mut response = JoinGroupResponse {
        generation: joined.generation.try_into().unwrap_or(i32::MAX),
        protocol_type: Some(joined.group.protocol_type),
        protocol: joined.group.protocol,
        leader: joined.group.leader,
        member: member.to_owned(),
        members: joined.members.into_iter().map(describe).collect(),
        ..Default::default()
    };
    // A static leader that restarts in a stable group must not compute an assignment, because it would be ignored.
    let is_stable = joined.group.phase == tidemill_group::classic::Phase::Stable;
    if let Some(previous) = replaced.filter(|_| is_stable && response.leader == member) {
        if version >= 9 {
            response.skip_assignment = true;
        } else {
            (response.leader, response.members) = (previous.to_string(), Vec::new());
        }
    }
    Ok(response)
}

/// The topics in a consumer's metadata. The protocol allows any bytes there, which then name no topic.
fn subscribed_topics(metadata: Bytes) -> BTreeSet<TopicName> {
    let topics = decode_embedded::<ConsumerSubscription>(metadata).map(|s| s.topics).unwrap_or_default();
    topics.iter().filter_map(|name| TopicName::new(name).ok()).collect()
}

/// The existing partitions in an assignment, if it is a consumer's.
fn assigned_partitions(call: &Call, assignment: Bytes) -> BTreeSet<PartitionId> {
    let topics = decode_embedded::<ConsumerAssignment>(assignment).map(|a| a.topics).unwrap_or_default();
    let partitions = topics.iter().flat_map(|t| t.partitions.iter().map(move |index| (&t.name, *index)));
    partitions
        .filter_map(|(topic, index)| {
            call.broker.admin().partition_id(&call.ctx, topic, names::index(index)).ok()
        })
        .collect()
}

pub(crate) async fn sync(call: Call, request: SyncGroupRequest) -> Result<SyncGroupResponse, Code> {
    let assigned = |a: MemberAssignment| {
        let bytes = a.assignment.to_vec();
        (a.member.into(), Assigned { bytes, partitions: assigned_partitions(&call, a.assignment) })
    };
    let sync = SyncRequest {
        who: identity(&request.group, &request.member, request.instance)?,
        generation: names::generation(request.generation),
        protocol_type: request.protocol_type,
        protocol: request.protocol,
        assignments: request.assignments.into_iter().map(assigned).collect(),
    };
    let synced = codes::flatten(call.broker.groups().sync_classic_group(&call.ctx, sync).await)?;
    Ok(SyncGroupResponse {
        protocol_type: Some(synced.group.protocol_type),
        protocol: Some(synced.group.protocol),
        assignment: synced.assignment.into(),
        ..Default::default()
    })
}

pub(crate) async fn heartbeat(call: Call, request: HeartbeatRequest) -> Result<HeartbeatResponse, Code> {
    let who = identity(&request.group, &request.member, request.instance)?;
    let generation = names::generation(request.generation);
    codes::flatten(call.broker.groups().classic_heartbeat(&call.ctx, who, generation).await)?;
    Ok(HeartbeatResponse::default())
}

pub(crate) async fn leave(call: Call, request: LeaveGroupRequest) -> Result<LeaveGroupResponse, Code> {
    let is_batch = call.header.version >= 3;
    let leaving = if is_batch {
        request.members
    } else {
        vec![LeavingMember { member: request.member, ..Default::default() }]
    };
    let mut members = Vec::with_capacity(leaving.len());
    for LeavingMember { member, instance, .. } in leaving {
        let who = identity(&request.group, &member, instance.clone())?;
        match call.broker.groups().leave_classic_group(&call.ctx, who).await {
            Err(e) => return Err(codes::coordinator(&e)),
            Ok(Err(e)) if !is_batch => return Err(codes::group(&e)),
            Ok(left) => members.push(LeftMember {
                member,
                instance,
                error: left.map_or_else(|e| codes::group(&e), |()| Code::NONE),
            }),
        }
    }
    Ok(LeaveGroupResponse { members, ..Default::default() })
}
