//! `DescribeShareGroupOffsets`, `AlterShareGroupOffsets` and `DeleteShareGroupOffsets`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidemill_broker_core::api::ShareOffset;
use tidemill_kafka_wire::{Code, MIRROR_CLIENT_PREFIX, Uuid, messages::*};
use tidemill_types::{GroupName, Offset, PartitionId, user::Permission};

use super::share_groups::refusal;
use crate::{
    call::Call,
    codes::{self, Refusal},
    names,
};

/// The most runs of settled offsets in one response to a mirror. Each takes a few bytes.
const MAX_RESPONSE_RUNS: usize = 1_000_000;

/// The id of a topic, or 0 if there is none that the caller may see.
fn topic_uuid(call: &Call, name: &str) -> Uuid {
    let id = call
        .broker
        .metadata()
        .find_topic_id(&call.ctx, name)
        .filter(|_| !names::is_internal(name) && call.sees(name));
    id.map(|id| names::topic_uuid(&call.broker, id)).unwrap_or_default()
}

pub(crate) async fn describe(
    call: Call,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let (mut seen, mut groups) = (BTreeSet::new(), Vec::new());
    let mut room = MAX_RESPONSE_RUNS;
    for ShareOffsetsQuery { group, topics } in request.groups {
        if seen.insert(group.clone()) {
            groups.push(match describe_one(&call, &group, topics, &mut room).await {
                Ok(topics) => ShareOffsetsOfGroup { group, topics, ..Default::default() },
                Err(Refusal(error, why)) => {
                    ShareOffsetsOfGroup { group, topics: Vec::new(), error, message: Some(why) }
                }
            });
        }
    }
    DescribeShareGroupOffsetsResponse { throttle_ms: 0, groups }
}

/// For a mirror, each partition's settled offsets, and whether it has more than `room` allows.
async fn settled(
    call: &Call,
    group: &GroupName,
    room: &mut usize,
) -> Result<BTreeMap<PartitionId, (Bytes, bool)>, Refusal> {
    let mut all = BTreeMap::new();
    if !call.header.client_id.starts_with(MIRROR_CLIENT_PREFIX) {
        return Ok(all);
    }
    let found = call.broker.queues().share_groups().settled_offsets(&call.ctx, group, *room).await;
    for settled in found.map_err(|e| refusal(&e))? {
        *room = room.saturating_sub(settled.runs.len());
        let bytes = settled.runs.encode().map_err(|e| Refusal(Code::UNKNOWN_SERVER_ERROR, e.to_string()))?;
        all.insert(settled.partition, (bytes.into(), !settled.is_complete));
    }
    Ok(all)
}

/// The offsets in `wanted`, or all of them. A partition that the group has not opened has the offset -1.
async fn describe_one(
    call: &Call,
    id: &str,
    wanted: Option<Vec<TopicPartitions>>,
    room: &mut usize,
) -> Result<Vec<ShareOffsetsOfTopic>, Refusal> {
    let group = names::group_or_refusal(id)?;
    let offsets = call
        .broker
        .queues()
        .share_groups()
        .share_offsets(&call.ctx, &group)
        .await
        .map_err(|e| refusal(&e))?;
    let mut settled = settled(call, &group, room).await?;
    let named = |o: ShareOffset| {
        Some((
            (
                call.broker.metadata().find_topic_name(&call.ctx, o.partition.topic)?,
                o.partition.index.cast_signed(),
            ),
            o,
        ))
    };
    let offsets: BTreeMap<(String, i32), ShareOffset> = offsets.into_iter().filter_map(named).collect();
    let wanted = wanted.map_or_else(
        || names::by_topic(offsets.keys().cloned()),
        |topics| topics.into_iter().map(|t| (t.name, t.partitions)).collect(),
    );
    let topic = |(name, indexes): (String, Vec<i32>)| {
        let (error, _) = codes::outcome(call.check_topic(Permission::Describe, &name));
        let partition = |index| {
            let found = offsets.get(&(name.clone(), index));
            let (start_offset, lag) = (found.map_or(-1, |o| o.start.0), found.and_then(|o| o.lag));
            // A partition that the request repeats must not multiply the response.
            let (settled, has_more_settled) =
                found.and_then(|o| settled.remove(&o.partition)).unwrap_or_default();
            ShareOffsetOfPartition {
                index,
                settled,
                has_more_settled,
                start_offset,
                error,
                lag: lag.map_or(-1, u64::cast_signed),
                ..Default::default()
            }
        };
        let partitions = indexes.into_iter().map(partition).collect();
        ShareOffsetsOfTopic { id: topic_uuid(call, &name), name, partitions }
    };
    Ok(wanted.into_iter().map(topic).collect())
}

pub(crate) async fn alter(
    call: Call,
    request: AlterShareGroupOffsetsRequest,
) -> Result<AlterShareGroupOffsetsResponse, Refusal> {
    let (mut starts, mut topics) = (Vec::new(), Vec::new());
    for ShareStartsOfTopic { name, partitions } in request.topics {
        let allowed = call.check_topic(Permission::Read, &name);
        let partition = |ShareStart { index, start_offset }| {
            let id = || {
                call.broker
                    .admin()
                    .partition_id(&call.ctx, &name, names::index(index))
                    .map_err(|e| refusal(&e))
            };
            let listed = match allowed.clone().and_then(|()| id()) {
                Ok(_) if start_offset < 0 => {
                    Err(Refusal::invalid(format!("invalid start offset {start_offset}: expected 0 or more")))
                }
                Ok(id) => {
                    starts.push((id, Offset(start_offset)));
                    Ok(())
                }
                Err(refused) => Err(refused),
            };
            let (error, message) = codes::outcome(listed.map_err(|refused| call.abridge(refused)));
            AlteredSharePartition { index, error, message }
        };
        let partitions = partitions.into_iter().map(partition).collect();
        topics.push(AlteredShareTopic { id: topic_uuid(&call, &name), name, partitions });
    }
    let group = names::group_or_refusal(&request.group)?;
    let result = call.broker.queues().share_groups().reset_share_offsets(&call.ctx, &group, &starts).await;
    result.map(|()| AlterShareGroupOffsetsResponse { topics, ..Default::default() }).map_err(|e| refusal(&e))
}

pub(crate) async fn delete(
    call: Call,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<DeleteShareGroupOffsetsResponse, Refusal> {
    let topic = |ShareTopicName { name }| {
        let id = topic_uuid(&call, &name);
        let error = match call.check_topic(Permission::Read, &name) {
            Err(denied) => denied.0,
            Ok(()) if id == Uuid::default() => Code::UNKNOWN_TOPIC_OR_PARTITION,
            Ok(()) => Code::NONE,
        };
        DeletedShareTopic { name, id, error, message: None }
    };
    let topics: Vec<_> = request.topics.into_iter().map(topic).collect();
    let existing: Vec<String> =
        topics.iter().filter(|t| t.error == Code::NONE).map(|t| t.name.clone()).collect();
    let group = names::group_or_refusal(&request.group)?;
    let result = call.broker.queues().share_groups().delete_share_offsets(&call.ctx, &group, &existing).await;
    result.map(|()| DeleteShareGroupOffsetsResponse { topics, ..Default::default() }).map_err(|e| refusal(&e))
}
