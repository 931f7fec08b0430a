//! Committed offsets and their resets.

use tidemill_broker_core::{
    RequestError,
    api::{FetchedOffset, PartitionRef, ResetRequest, ResetTarget},
    names::group_name,
};
use tidemill_group::{Committed, MemberId};
use tidemill_proto::v1::{self, reset_offsets_request::To};
use tidemill_types::{ErrorCode, TopicId};

use super::{error, optional};

/// A member with its epoch, or nobody.
pub(crate) fn member(member: &str, epoch: u64) -> Result<Option<(MemberId, u64)>, RequestError> {
    match (member, epoch) {
        ("", 0) => Ok(None),
        ("", _) => Err(RequestError::missing("member", "a member together with its epoch")),
        _ => Ok(Some((member.into(), epoch))),
    }
}

pub(crate) fn partition(p: v1::GroupPartition) -> PartitionRef {
    PartitionRef { topic: p.topic, topic_id: optional(TopicId(p.topic_id)), partition: p.partition }
}

pub(crate) fn to_commit(o: &v1::OffsetToCommit) -> (PartitionRef, Committed) {
    let partition = PartitionRef {
        topic: o.topic.clone(),
        topic_id: optional(TopicId(o.topic_id)),
        partition: o.partition,
    };
    (
        partition,
        Committed {
            offset: o.offset,
            epoch: o.partition_epoch,
            metadata: o.metadata.clone(),
            ..Committed::default()
        },
    )
}

/// For clients that do not know `UNSTABLE_OFFSETS` but retry after `NOT_READY`.
pub(crate) fn unstable_as_not_ready(error: RequestError) -> RequestError {
    match error.code() {
        ErrorCode::UnstableOffsets => RequestError::new(ErrorCode::NotReady, error.to_string()),
        _ => error,
    }
}

pub(crate) fn fetched(f: FetchedOffset) -> v1::CommittedOffset {
    let none = v1::CommittedOffset {
        topic: f.topic,
        partition: f.partition,
        offset: -1,
        ..v1::CommittedOffset::default()
    };
    match f.result {
        Err(e) => v1::CommittedOffset { error: Some(error::item(&e)), ..none },
        Ok((id, None)) => v1::CommittedOffset { topic_id: id.0, ..none },
        Ok((id, Some(c))) => v1::CommittedOffset {
            topic_id: id.0,
            offset: c.offset,
            metadata: c.metadata,
            partition_epoch: c.epoch,
            commit_time_ms: c.commit_ms,
            ..none
        },
    }
}

pub(crate) fn reset_request(r: v1::ResetOffsetsRequest) -> Result<ResetRequest, RequestError> {
    let group = group_name(&r.group)?;
    let target = match r.to {
        Some(To::Earliest(true)) => ResetTarget::Earliest,
        Some(To::Latest(true)) => ResetTarget::Latest,
        Some(To::Offset(offset)) => ResetTarget::Offset(offset),
        Some(To::TimestampMs(ms)) => ResetTarget::Timestamp(ms),
        Some(To::Exact(exact)) => ResetTarget::Exact(exact.offsets.iter().map(to_commit).collect()),
        Some(To::Remove(_)) => ResetTarget::Remove,
        Some(To::Earliest(false) | To::Latest(false)) | None => {
            return Err(RequestError::missing(
                "to",
                "earliest = true, latest = true, offset, timestamp_ms, exact or remove",
            ));
        }
    };
    let once = r.once.map(|o| (o.id, o.to));
    Ok(ResetRequest {
        group,
        topics: r.topics,
        partitions: r.partitions,
        target,
        once,
        evict: r.evict,
        rewind_only: r.rewind_only,
        execute: r.execute,
    })
}
