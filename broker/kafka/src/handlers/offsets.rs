//! `OffsetCommit`, `OffsetFetch` and `OffsetDelete`.

use std::collections::BTreeSet;

use tidemill_broker_core::{
    RequestError,
    api::{FetchedOffset, PartitionRef},
    limits::MAX_GROUP_PARTITIONS,
};
use tidemill_group::{Committed, GroupError, classic::Identity};
use tidemill_kafka_wire::{Code, messages::*};
use tidemill_types::{
    Epoch, ErrorCode, PartitionId,
    user::{Permission, ResourceKind},
};

use crate::{call::Call, codes, names};

/// The offset that some clients commit to move a group to the start of a partition.
const EARLIEST: i64 = -2;

pub(super) fn committed(offset: i64, leader_epoch: i32, metadata: Option<&str>) -> Committed {
    let metadata = metadata.unwrap_or_default().to_owned();
    Committed { offset, epoch: names::epoch(leader_epoch).0, metadata, ..Committed::default() }
}

/// The partitions of a request in its order, with the id of each that exists and that the caller may use.
struct Partitions(Vec<(String, i32, Result<PartitionId, Code>)>);

impl Partitions {
    fn resolve<'a>(call: &Call, all: impl Iterator<Item = (&'a String, i32)>) -> Self {
        let id = |topic: &str, index| {
            call.check_topic(Permission::Read, topic)?;
            call.broker
                .admin()
                .partition_id(&call.ctx, topic, names::index(index))
                .map_err(|_| Code::UNKNOWN_TOPIC_OR_PARTITION)
        };
        Self(all.map(|(topic, index)| (topic.clone(), index, id(topic, index))).collect())
    }

    fn ids(&self) -> impl Iterator<Item = Option<PartitionId>> {
        self.0.iter().map(|(_, _, id)| id.ok())
    }

    /// The response, from one code for each partition that has an id, or from one for the whole request.
    fn respond(self, result: Result<Vec<Code>, Code>) -> Vec<TopicErrors> {
        let mut result = result.map(Vec::into_iter);
        let errors = self.0.into_iter().map(|(topic, index, id)| {
            let error = match &mut result {
                Ok(codes) => id.err().or_else(|| codes.next()).unwrap_or(Code::UNKNOWN_TOPIC_OR_PARTITION),
                Err(code) => *code,
            };
            (topic, PartitionError { index, error })
        });
        names::by_topic(errors)
            .into_iter()
            .map(|(name, partitions)| TopicErrors { name, partitions })
            .collect()
    }
}

pub(crate) async fn commit(call: Call, request: OffsetCommitRequest) -> OffsetCommitResponse {
    let all: Vec<_> =
        request.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (&t.name, p))).collect();
    let partitions = Partitions::resolve(&call, all.iter().map(|(topic, p)| (*topic, p.index)));
    let offset = |(id, (_, p)): (Option<PartitionId>, &(&String, &CommitPartition))| {
        Some((id?, committed(p.offset, p.leader_epoch, p.metadata.as_deref())))
    };
    let mut offsets: Vec<_> = partitions.ids().zip(&all).filter_map(offset).collect();
    let result = async {
        let group = names::group_or_unnamed(&request.group)?;
        call.check(Permission::Read, ResourceKind::Group, group.as_str())?;
        let who =
            Identity { group, member: request.member.as_str().into(), instance: request.instance.clone() };
        // A consumer that assigns partitions itself, or a tool, has no generation.
        let generation = (request.generation >= 0).then(|| names::generation(request.generation));
        if offsets.is_empty() {
            return Ok(Vec::new());
        }
        resolve_earliest(&call, &mut offsets).await?;
        let results = codes::flatten(
            call.broker.groups().commit_classic_offsets(&call.ctx, who, generation, offsets).await,
        )?;
        Ok(results.iter().map(|result| result.as_ref().map_or_else(codes::group, |_| Code::NONE)).collect())
    };
    let result = result.await;
    OffsetCommitResponse { throttle_ms: 0, topics: partitions.respond(result) }
}

/// Replaces [`EARLIEST`] by the partition's first offset. The core takes any other negative offset to mean that there is none.
async fn resolve_earliest(call: &Call, offsets: &mut [(PartitionId, Committed)]) -> Result<(), Code> {
    let ids: Vec<_> = offsets.iter().filter(|(_, c)| c.offset == EARLIEST).map(|(id, _)| *id).collect();
    if ids.is_empty() {
        return Ok(());
    }
    let starts = call.broker.groups().log_starts(&call.ctx, &ids).await;
    let starts = starts.map_err(|e| match codes::coordinator(&e) {
        // It is the partition's owner that has moved.
        Code::NOT_COORDINATOR => Code::COORDINATOR_LOAD_IN_PROGRESS,
        code => code,
    })?;
    for ((_, committed), start) in offsets.iter_mut().filter(|(_, c)| c.offset == EARLIEST).zip(starts) {
        committed.offset = start.0;
    }
    Ok(())
}

pub(crate) async fn delete(call: Call, request: OffsetDeleteRequest) -> Result<OffsetDeleteResponse, Code> {
    let all = request.topics.iter().flat_map(|t| t.partitions.iter().map(move |index| (&t.name, *index)));
    let partitions = Partitions::resolve(&call, all);
    let ids: Vec<_> = partitions.ids().flatten().collect();
    let deleted = call.broker.groups().delete_offsets(&call.ctx, names::group(&request.group)?, ids).await;
    let deleted = deleted.map_err(|e| codes::coordinator(&e))?.map_err(|e| match e {
        GroupError::UnknownGroup => Code::GROUP_ID_NOT_FOUND,
        GroupError::NotEmpty { .. } => Code::NON_EMPTY_GROUP,
        e => codes::group(&e),
    })?;
    let codes = deleted.into_iter().map(|ok| if ok { Code::NONE } else { Code::GROUP_SUBSCRIBED_TO_TOPIC });
    Ok(OffsetDeleteResponse { topics: partitions.respond(Ok(codes.collect())), ..Default::default() })
}

pub(crate) async fn fetch(call: Call, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let stable = request.require_stable;
    if call.header.version < 8 {
        let CommittedGroup { topics, error, .. } =
            fetch_group(&call, request.group, request.topics, stable).await;
        return OffsetFetchResponse { topics, error, ..Default::default() };
    }
    let (mut seen, mut groups) = (BTreeSet::new(), Vec::new());
    for OffsetFetchGroup { group, topics, .. } in request.groups {
        if seen.insert(group.clone()) {
            groups.push(fetch_group(&call, group, topics, stable).await);
        }
    }
    OffsetFetchResponse { groups, ..Default::default() }
}

async fn fetch_group(
    call: &Call,
    group: String,
    topics: Option<Vec<TopicPartitions>>,
    stable: bool,
) -> CommittedGroup {
    let wanted: Option<Vec<PartitionRef>> = topics.map(|topics| {
        let all = topics.iter().flat_map(|t| t.partitions.iter().map(move |index| (t.name.as_str(), *index)));
        all.collect::<BTreeSet<_>>()
            .into_iter()
            .map(|(topic, index)| names::partition(topic, index))
            .collect()
    });
    let (partitions, error) = match read(call, &group, wanted.as_deref(), stable).await {
        Ok(found) => (found, Code::NONE),
        // Version 1 has only errors of partitions. Without them, a client would take the group to have no offsets.
        Err(error) => {
            let failed = |p: PartitionRef| {
                (
                    p.topic,
                    CommittedPartition { index: p.partition.cast_signed(), error, ..Default::default() },
                )
            };
            (wanted.unwrap_or_default().into_iter().map(failed).collect::<Vec<_>>(), error)
        }
    };
    let topics =
        names::by_topic(partitions).into_iter().map(|(name, partitions)| CommittedTopic { name, partitions });
    CommittedGroup { group, topics: topics.collect(), error }
}

/// The offsets of `wanted`, or all of them.
async fn read(
    call: &Call,
    group: &str,
    wanted: Option<&[PartitionRef]>,
    stable: bool,
) -> Result<Vec<(String, CommittedPartition)>, Code> {
    let group = names::group_or_unnamed(group)?;
    let chunks: Vec<&[PartitionRef]> = match wanted {
        Some(wanted) => wanted.chunks(MAX_GROUP_PARTITIONS).collect(),
        None => vec![&[][..]],
    };
    let mut found = Vec::new();
    for chunk in chunks {
        let result = call.broker.groups().fetch_offsets_or_starts(&call.ctx, &group, chunk, stable).await;
        let offsets = result.map_err(|e| match e.code() {
            // Clients expect that code only for a partition, and retry this one for a group.
            ErrorCode::UnstableOffsets => Code::COORDINATOR_LOAD_IN_PROGRESS,
            _ => codes::coordinator(&e),
        })?;
        found.extend(offsets.into_iter().map(translate));
    }
    Ok(found)
}

fn translate(found: FetchedOffset) -> (String, CommittedPartition) {
    let mut partition = CommittedPartition { index: found.partition.cast_signed(), ..Default::default() };
    let code = |e: RequestError| match e.code() {
        ErrorCode::PermissionDenied => Code::TOPIC_AUTHORIZATION_FAILED,
        _ => codes::coordinator(&e),
    };
    match found.result.map_err(code) {
        Ok((_, Some(c))) => {
            (partition.offset, partition.metadata) = (c.offset, c.metadata);
            partition.leader_epoch = names::leader_epoch(Epoch(c.epoch));
        }
        // A partition that does not exist simply has no offset.
        Ok((_, None)) | Err(Code::UNKNOWN_TOPIC_OR_PARTITION | Code::INVALID_TOPIC_EXCEPTION) => {}
        Err(error) => partition.error = error,
    }
    (found.topic, partition)
}
