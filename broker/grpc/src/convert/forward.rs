//! What the Messages service sends to owners and coordinators on other brokers, and their responses.

use tidemill_broker_core::{
    RequestError,
    api::{
        CommitRequest, FetchPartition, FetchRequest, FetchedPartition, MemberRequest, PartitionRef,
        ResetRequest, ResetTarget, SubscribeRequest,
    },
    names::group_name,
};
use tidemill_group::{Assignment, CommitDone, Committed, Leave, ResumeKey, Subscription};
use tidemill_partition_log::{Gap, GapKind, StoredBatch};
use tidemill_proto::v1::{self, reset_offsets_request::To, subscribe_request::Request};
use tidemill_types::{Epoch, Offset, PartitionId, TopicId};

use super::{error, fetch, group_config, handler, membership, record};

pub(crate) fn fetch_request(r: FetchRequest) -> v1::FetchRequest {
    let partition = |p: FetchPartition| v1::FetchPartition {
        topic: p.topic,
        topic_id: p.topic_id.map_or(0, |id| id.0),
        partition: p.partition,
        epoch: p.epoch.0,
        offset: p.offset.0,
        max_bytes: p.max_bytes,
    };
    v1::FetchRequest {
        partitions: r.partitions.into_iter().map(partition).collect(),
        min_bytes: r.min_bytes,
        max_bytes: r.max_bytes,
        max_wait_ms: r.max_wait_ms,
        as_records: r.decode,
        isolation: fetch::isolation_to_proto(r.isolation),
        group: r.group.map(|group| group.to_string()).unwrap_or_default(),
    }
}

pub(crate) fn fetched(p: v1::FetchedPartition) -> FetchedPartition {
    let batch = |b: v1::FetchedBatch| StoredBatch {
        base_offset: Offset(b.base_offset),
        append_time_ms: b.append_time_ms,
        bytes: b.batch,
    };
    FetchedPartition {
        topic: p.topic,
        partition: p.partition,
        error: p.error.map(error::from_item),
        epoch: Epoch(p.epoch),
        high_watermark: Offset(p.high_watermark),
        last_stable_offset: Offset(p.last_stable_offset.unwrap_or(p.high_watermark)),
        log_start: Offset(p.log_start),
        batches: p.batches.into_iter().map(batch).collect(),
        records: p.records.into_iter().map(|r| (Offset(r.offset), record::from_proto(r))).collect(),
        next_offset: Offset(p.next_offset),
        gap: p.gap.map(gap),
        redriven: Vec::new(),
        grown_to: p.grown_to,
    }
}

fn gap(g: v1::Gap) -> Gap {
    let kind = match g.kind() {
        v1::gap::Kind::Trimmed => GapKind::Trimmed,
        v1::gap::Kind::Compacted => GapKind::Compacted,
        // A kind that only a newer broker knows must not look harmless.
        v1::gap::Kind::DataLoss | v1::gap::Kind::Unspecified => GapKind::DataLoss,
    };
    Gap { kind, from: Offset(g.from), to: Offset(g.to) }
}

pub(crate) fn subscribe_request(r: SubscribeRequest) -> v1::SubscribeRequest {
    let owned =
        |p: PartitionId| v1::GroupPartition { topic: String::new(), partition: p.index, topic_id: p.topic.0 };
    let request = match r.request {
        MemberRequest::Join(j) => Request::Join(v1::JoinGroupRequest {
            group: j.group.to_string(),
            member: j.member.to_string(),
            incarnation: j.incarnation,
            attempt: j.attempt,
            instance: j.instance.unwrap_or_default(),
            subscription: Some(subscription(j.subscription)),
            session_timeout_ms: j.session_ms.unwrap_or(0),
            rebalance_timeout_ms: j.rebalance_ms.unwrap_or(0),
            client: j.client,
            zone: j.zone.unwrap_or_default(),
            resume_key: j.resume.map_or(0, ResumeKey::get),
            resume: matches!(j.resume, Some(ResumeKey::Known(_))),
        }),
        MemberRequest::Heartbeat(h) => Request::Heartbeat(v1::HeartbeatRequest {
            group: h.group.to_string(),
            member: h.member.to_string(),
            epoch: h.epoch,
            revision: h.revision,
            owned: h
                .owned
                .map(|all| v1::OwnedPartitions { partitions: all.into_iter().map(owned).collect() }),
            subscription: h.subscription.map(subscription),
            report: h.report.map(handler::report_to_proto),
            zone: h.zone.unwrap_or_default(),
        }),
        MemberRequest::Leave(l) => Request::Leave(leave_request(&l)),
    };
    v1::SubscribeRequest {
        request: Some(request),
        leave_on_disconnect: r.leave_on_disconnect,
        exclusive: r.exclusive,
    }
}

fn subscription(s: Subscription) -> v1::Subscription {
    v1::Subscription {
        topics: s.topics.iter().map(ToString::to_string).collect(),
        pattern: s.pattern.unwrap_or_default(),
    }
}

pub(crate) fn leave_request(l: &Leave) -> v1::LeaveGroupRequest {
    v1::LeaveGroupRequest {
        group: l.group.to_string(),
        member: l.member.to_string(),
        epoch: l.epoch,
        comes_back: l.comes_back,
        hold_ms: l.hold.as_ref().map_or(0, |hold| hold.ms),
        crashes: l.hold.iter().flat_map(|hold| &hold.crashes).map(membership::crashes_to_proto).collect(),
    }
}

pub(crate) fn assignment(r: v1::SubscribeResponse) -> Result<Assignment, RequestError> {
    let a =
        r.assignment.ok_or_else(|| RequestError::internal("subscribe", "a response has no assignment"))?;
    let grant =
        |p: &v1::AssignedPartition| (PartitionId { topic: TopicId(p.topic_id), index: p.partition }, p.epoch);
    Ok(Assignment {
        group: group_name(&a.group)?,
        member: a.member.into(),
        epoch: a.epoch,
        revision: a.revision,
        assigned: a.assigned.iter().map(grant).collect(),
        revoking: a.revoking.iter().map(grant).collect(),
        session_ms: a.session_timeout_ms,
        rebalance_ms: a.rebalance_timeout_ms,
        start_at: a.start_at.as_ref().map(group_config::start_at).transpose()?,
        crashes: a.crashes.iter().map(membership::crashes).collect(),
        failing: a.failing.iter().filter_map(membership::failing).collect(),
    })
}

pub(crate) fn partition(p: PartitionRef) -> v1::GroupPartition {
    v1::GroupPartition { topic: p.topic, partition: p.partition, topic_id: p.topic_id.map_or(0, |id| id.0) }
}

fn offset_to_commit((p, c): (PartitionRef, Committed)) -> v1::OffsetToCommit {
    v1::OffsetToCommit {
        topic: p.topic,
        partition: p.partition,
        offset: c.offset,
        metadata: c.metadata,
        partition_epoch: c.epoch,
        topic_id: p.topic_id.map_or(0, |id| id.0),
    }
}

pub(crate) fn reset_request(r: ResetRequest) -> v1::ResetOffsetsRequest {
    let to = match r.target {
        ResetTarget::Earliest => To::Earliest(true),
        ResetTarget::Latest => To::Latest(true),
        ResetTarget::Offset(offset) => To::Offset(offset),
        ResetTarget::Timestamp(ms) => To::TimestampMs(ms),
        ResetTarget::Exact(offsets) => {
            To::Exact(v1::ExactOffsets { offsets: offsets.into_iter().map(offset_to_commit).collect() })
        }
        ResetTarget::Remove => To::Remove(true),
    };
    v1::ResetOffsetsRequest {
        group: r.group.to_string(),
        topics: r.topics,
        partitions: r.partitions,
        to: Some(to),
        execute: r.execute,
        once: r.once.map(|(id, to)| v1::ResetOnce { id, to }),
        evict: r.evict,
        rewind_only: r.rewind_only,
    }
}

pub(crate) fn commit_request(r: CommitRequest) -> v1::CommitOffsetsRequest {
    let (member, epoch) = r.member.map(|(member, epoch)| (member.to_string(), epoch)).unwrap_or_default();
    let offsets = r.offsets.into_iter().map(offset_to_commit).collect();
    v1::CommitOffsetsRequest { group: r.group.to_string(), member, epoch, offsets, number: r.number }
}

pub(crate) fn commit_result(r: v1::CommittedResult) -> Result<CommitDone, RequestError> {
    let done = if r.superseded { CommitDone::Superseded } else { CommitDone::Written };
    r.error.map_or(Ok(done), |e| Err(error::from_item(e)))
}

pub(crate) fn committed_offset(c: v1::CommittedOffset) -> Result<Option<Offset>, RequestError> {
    c.error.map_or(Ok((c.offset >= 0).then_some(Offset(c.offset))), |e| Err(error::from_item(e)))
}
