//! The committed offsets that go into the bucket.

use tidemill_broker_core::RequestError;
use tidemill_proto::v1;
use tidemill_types::{
    GroupName, Offset, PartitionId, TopicId,
    restore::{GroupOffsets, SavedOffset},
};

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
