//! Fetches and offset lookups.

use tidemill_broker_core::{
    RequestError,
    api::{FetchPartition, FetchRequest, FetchedPartition, FoundOffset, Isolation, OffsetQuery},
    names::group_name,
};
use tidemill_partition_log::{Gap, GapKind, OffsetSpec, StoredBatch};
use tidemill_proto::v1::{self, list_offsets_partition::At};
use tidemill_types::{Epoch, Offset};

use super::{error, optional, record, topic_id};

pub(crate) fn isolation(wire: i32) -> Result<Isolation, RequestError> {
    match v1::Isolation::try_from(wire) {
        Ok(v1::Isolation::ReadCommitted) => Ok(Isolation::ReadCommitted),
        Ok(v1::Isolation::ReadUncommitted) => Ok(Isolation::ReadUncommitted),
        Err(_) => Err(RequestError::invalid("isolation", wire, "0 read committed, 1 read uncommitted")),
    }
}

pub(crate) fn isolation_to_proto(isolation: Isolation) -> i32 {
    match isolation {
        Isolation::ReadCommitted => v1::Isolation::ReadCommitted.into(),
        Isolation::ReadUncommitted => v1::Isolation::ReadUncommitted.into(),
    }
}

pub(crate) fn request(r: v1::FetchRequest) -> Result<FetchRequest, RequestError> {
    let partition = |p: v1::FetchPartition| FetchPartition {
        topic: p.topic,
        topic_id: topic_id(p.topic_id),
        partition: p.partition,
        epoch: Epoch(p.epoch),
        offset: Offset(p.offset),
        max_bytes: p.max_bytes,
    };
    Ok(FetchRequest {
        partitions: r.partitions.into_iter().map(partition).collect(),
        min_bytes: r.min_bytes,
        max_bytes: r.max_bytes,
        max_wait_ms: r.max_wait_ms,
        decode: r.as_records,
        isolation: isolation(r.isolation)?,
        merge_batches: false,
        group: optional(r.group.as_str()).map(group_name).transpose()?,
    })
}

pub(crate) fn batch(b: StoredBatch) -> v1::FetchedBatch {
    v1::FetchedBatch { base_offset: b.base_offset.0, append_time_ms: b.append_time_ms, batch: b.bytes }
}

pub(crate) fn fetched(p: FetchedPartition) -> v1::FetchedPartition {
    v1::FetchedPartition {
        topic: p.topic,
        partition: p.partition,
        error: p.error.as_ref().map(error::item),
        epoch: p.epoch.0,
        high_watermark: p.high_watermark.0,
        last_stable_offset: Some(p.last_stable_offset.0),
        log_start: p.log_start.0,
        batches: p.batches.into_iter().map(batch).collect(),
        records: p.records.into_iter().map(record::to_proto).collect(),
        next_offset: p.next_offset.0,
        gap: p.gap.map(gap),
        grown_to: p.grown_to,
    }
}

pub(crate) fn gap(g: Gap) -> v1::Gap {
    let kind = match g.kind {
        GapKind::Trimmed => v1::gap::Kind::Trimmed,
        GapKind::Compacted => v1::gap::Kind::Compacted,
        GapKind::DataLoss => v1::gap::Kind::DataLoss,
    };
    v1::Gap { kind: kind.into(), from: g.from.0, to: g.to.0 }
}

pub(crate) fn offset_query(p: &v1::ListOffsetsPartition) -> Result<OffsetQuery, RequestError> {
    let spec = match p.at {
        Some(At::Earliest(true)) => OffsetSpec::Earliest,
        Some(At::Latest(true)) => OffsetSpec::Latest,
        Some(At::TimestampMs(ms)) => OffsetSpec::Timestamp(ms),
        _ => return Err(RequestError::missing("at", "earliest = true, latest = true or timestamp_ms")),
    };
    Ok(OffsetQuery {
        topic_id: topic_id(p.topic_id),
        topic: p.topic.clone(),
        partition: p.partition,
        epoch: Epoch(p.epoch),
        spec,
        isolation: isolation(p.isolation)?,
    })
}

pub(crate) fn offset_query_to_proto(q: OffsetQuery) -> v1::ListOffsetsPartition {
    let at = match q.spec {
        OffsetSpec::Earliest => At::Earliest(true),
        OffsetSpec::Latest => At::Latest(true),
        OffsetSpec::Timestamp(ms) => At::TimestampMs(ms),
    };
    v1::ListOffsetsPartition {
        topic: q.topic,
        topic_id: q.topic_id.map_or(0, |id| id.0),
        partition: q.partition,
        epoch: q.epoch.0,
        at: Some(at),
        isolation: isolation_to_proto(q.isolation),
    }
}

pub(crate) fn listed_offset(
    query: v1::ListOffsetsPartition,
    found: Result<FoundOffset, RequestError>,
) -> v1::ListedOffset {
    let (error, found) = match found {
        Ok(found) => (None, found),
        Err(e) => {
            let epoch = e.details().epoch.unwrap_or_default();
            (Some(error::item(&e)), FoundOffset { epoch, offset: None, timestamp_ms: -1 })
        }
    };
    v1::ListedOffset {
        topic: query.topic,
        partition: query.partition,
        error,
        offset: found.offset.map_or(-1, |o| o.0),
        timestamp_ms: found.timestamp_ms,
        epoch: found.epoch.0,
    }
}

pub(crate) fn found_offset(o: v1::ListedOffset) -> Result<FoundOffset, RequestError> {
    let offset = (o.offset >= 0).then_some(Offset(o.offset));
    o.error.map_or(Ok(FoundOffset { epoch: Epoch(o.epoch), offset, timestamp_ms: o.timestamp_ms }), |e| {
        Err(error::from_item(e))
    })
}
