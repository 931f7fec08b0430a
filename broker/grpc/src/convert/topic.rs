//! Topics, partitions and their brokers.

use tidemill_broker_core::{
    RequestError,
    api::{Existing, OwnerStatus, PartitionDescription, PartitionInfo, TopicInfo},
    names::address,
};
use tidemill_partition_log::{CompactionStatus, LogState};
use tidemill_proto::v1;
use tidemill_types::{Member, Offset};

/// The `if_exists` of a request to create a topic or queue.
pub(crate) fn existing(if_exists: i32) -> Result<Option<Existing>, RequestError> {
    match v1::IfExists::try_from(if_exists) {
        Ok(v1::IfExists::Unspecified) => Ok(None),
        Ok(v1::IfExists::MatchNamed) => Ok(Some(Existing::MatchNamed)),
        Ok(v1::IfExists::Keep) => Ok(Some(Existing::Keep)),
        Err(_) => {
            Err(RequestError::invalid("if_exists", if_exists, "IF_EXISTS_MATCH_NAMED or IF_EXISTS_KEEP"))
        }
    }
}

pub(crate) fn to_proto(t: TopicInfo) -> v1::Topic {
    v1::Topic {
        name: t.topic.name.to_string(),
        id: t.topic.id.0,
        partitions: t.partitions.into_iter().map(partition).collect(),
        config: t.config,
        created_ms: t.topic.created_ms,
        version: t.topic.version.0,
        deleted: t.deleted,
        growths: t.growths.0.into_iter().map(growth).collect(),
    }
}

/// A broker as clients see it.
pub(crate) fn broker(m: &Member) -> v1::Broker {
    v1::Broker {
        name: m.name.clone(),
        address: address(&m.endpoint),
        live: m.session.is_some(),
        zone: m.zone.clone(),
        id: m.id.to_string(),
    }
}

fn growth(g: tidemill_types::growth::Growth) -> v1::Growth {
    let marks = g.marks.into_iter().map(|mark| mark.map_or(-1, |mark| mark.0)).collect();
    v1::Growth { from: g.from, to: g.to, marks }
}

fn partition(p: PartitionInfo) -> v1::Partition {
    let (owner_name, owner) = p.owner.unwrap_or_default();
    v1::Partition { index: p.index, owner, epoch: p.epoch.0, owner_name }
}

pub(crate) fn description(d: PartitionDescription) -> v1::DescribePartitionResponse {
    let state = match d.status.state {
        Some(LogState::Recovering) => "recovering",
        Some(LogState::Serving) => "serving",
        Some(LogState::Releasing | LogState::Closed) => "closed",
        Some(LogState::Dropped) | None => "none",
    };
    v1::DescribePartitionResponse {
        partition: Some(partition(d.partition)),
        log_start: d.status.log_start.0,
        high_watermark: d.status.high_watermark.map_or(-1, |o| o.0),
        state: state.to_owned(),
        chain: d.chain,
        deleted: d.status.deleted,
        compaction: d.status.compaction.map(|c| v1::Compaction {
            dirty_permille: c.dirty_permille.map(Into::into),
            clean_to: c.clean_to.0,
            progress_percent: c.progress_percent.map(Into::into),
            passes: c.passes,
            failed: c.failed,
        }),
    }
}

/// The owner's part of its [`description`].
pub(crate) fn owner_status(r: &v1::DescribePartitionResponse) -> OwnerStatus {
    OwnerStatus {
        state: match r.state.as_str() {
            "recovering" => Some(LogState::Recovering),
            "serving" => Some(LogState::Serving),
            "closed" => Some(LogState::Closed),
            _ => None,
        },
        log_start: Offset(r.log_start),
        high_watermark: (r.high_watermark >= 0).then_some(Offset(r.high_watermark)),
        deleted: r.deleted,
        compaction: r.compaction.as_ref().map(|c| CompactionStatus {
            dirty_permille: c.dirty_permille.and_then(|v| v.try_into().ok()),
            clean_to: Offset(c.clean_to),
            progress_percent: c.progress_percent.and_then(|v| v.try_into().ok()),
            passes: c.passes,
            failed: c.failed,
        }),
    }
}
