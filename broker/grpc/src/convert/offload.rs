//! Tiered storage.

use tidemill_broker_core::{
    RequestError,
    api::{OffloadStatus, PartitionTiers},
};
use tidemill_proto::v1;
use tidemill_types::{
    GroupName, Offset, PartitionId, TopicId,
    restore::{GroupOffsets, SavedOffset},
};

pub(crate) fn status(s: OffloadStatus) -> v1::OffloadStatus {
    v1::OffloadStatus {
        url: s.url.unwrap_or_default(),
        healthy: s.healthy,
        error: s.error,
        reason: s.reason.to_owned(),
        catalog_ms: s.catalog_ms.unwrap_or(0),
        restored_from: s.restored_from.unwrap_or_default(),
        offsets_moved: s.offsets_moved,
        recovery_point_ms: s.recovery.point_ms.unwrap_or(0),
        recovery_point_stalled: s.recovery.stalled,
        recovery_point_held_back_by: s.recovery.held_back_by,
        excluded_topics: s.recovery.excluded_topics,
    }
}

pub(crate) fn tiers_to_proto(t: PartitionTiers) -> v1::PartitionTiers {
    v1::PartitionTiers {
        log_start: t.log_start.0,
        high_watermark: t.high_watermark.0,
        local_start: t.local_start.0,
        offloaded_end: t.offloaded_end.0,
        local_bytes: t.local_bytes,
        offloaded_bytes: t.offloaded_bytes,
        pending_bytes: t.pending_bytes,
        error: t.error.unwrap_or_default(),
        target: t.target.map(|offset| offset.0),
    }
}

pub(crate) fn tiers(t: v1::PartitionTiers) -> PartitionTiers {
    PartitionTiers {
        log_start: Offset(t.log_start),
        high_watermark: Offset(t.high_watermark),
        local_start: Offset(t.local_start),
        offloaded_end: Offset(t.offloaded_end),
        local_bytes: t.local_bytes,
        offloaded_bytes: t.offloaded_bytes,
        pending_bytes: t.pending_bytes,
        error: super::optional(t.error),
        target: t.target.map(Offset),
    }
}

pub(crate) fn group_to_proto(g: GroupOffsets) -> v1::ExportedGroup {
    let offsets = g.offsets.into_iter().map(|o| v1::ExportedOffset {
        topic_id: o.partition.topic.0,
        partition: o.partition.index,
        offset: o.offset.0,
        metadata: o.metadata,
    });
    v1::ExportedGroup { group: g.group.into(), offsets: offsets.collect() }
}

pub(crate) fn group(g: v1::ExportedGroup) -> Result<GroupOffsets, RequestError> {
    let group =
        GroupName::new(&g.group).map_err(|e| RequestError::internal("export offsets", &e.to_string()))?;
    let offsets = g.offsets.into_iter().map(|o| SavedOffset {
        partition: PartitionId { topic: TopicId(o.topic_id), index: o.partition },
        offset: Offset(o.offset),
        metadata: o.metadata,
    });
    Ok(GroupOffsets { group, offsets: offsets.collect() })
}
