//! The parts of a mirror's status as the API shows them. Pure.

use std::time::Duration;

use tidemill_broker_base::api::{MirrorGroupStatus, MirrorPartitionStatus, MirrorProblem};
use tidemill_proto::v1;
use tidemill_types::mirror::{MirrorRecord, MirrorState, PromotionMode};

use super::table::OwnTopic;

/// A lag, coarse enough not to change in a steady state.
pub(super) fn lag_bucket(lag_ms: u64) -> &'static str {
    match lag_ms {
        ..10_000 => "<10s",
        10_000..300_000 => "<5m",
        _ => ">=5m",
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// `reported` are the partitions whose owners have reported. There are none unless the topic follows its source.
pub(super) fn topic<'a>(
    mirror: &MirrorRecord,
    OwnTopic { record, copy }: &OwnTopic,
    reported: impl Iterator<Item = &'a MirrorPartitionStatus>,
) -> v1::MirrorTopic {
    let partitions: Vec<_> = reported
        .map(|p| v1::MirrorPartition {
            partition: p.partition,
            end: p.end.0,
            lag_offsets: p.lag_offsets(),
            lag_ms: millis(p.lag),
        })
        .collect();
    let mut topic = v1::MirrorTopic {
        name: record.name.to_string(),
        state: copy.state.name().to_owned(),
        partition_count: record.partitions,
        lag_ms: partitions.iter().map(|p| p.lag_ms).max().unwrap_or_default(),
        lag_offsets: partitions.iter().filter_map(|p| p.lag_offsets).fold(0, u64::saturating_add),
        lost_offsets: copy.lost.iter().map(|lost| lost.count).fold(0, u64::saturating_add),
        partitions,
        ..v1::MirrorTopic::default()
    };
    let mut promotion = mirror.promotion_of(&record.name, copy);
    match &copy.state {
        MirrorState::Mirroring => {}
        MirrorState::Stopped { reason, .. } => reason.name().clone_into(&mut topic.reason),
        MirrorState::Promoting(mode) => promotion = Some(*mode),
        MirrorState::Promoted(promoted) => {
            (promotion, topic.promoted_ms) = (Some(promoted.mode), Some(promoted.at_ms));
            topic.uncopied_offsets =
                promoted.ends.iter().try_fold(0, |sum: u64, end| Some(sum.saturating_add(end.lag?)));
            for (partition, at) in (0..).zip(&promoted.ends) {
                let (end, lag_offsets) = (at.end.0, at.lag);
                topic.partitions.push(v1::MirrorPartition { partition, end, lag_offsets, lag_ms: 0 });
            }
        }
    }
    v1::MirrorTopic { promotion: promotion.map(PromotionMode::name).unwrap_or_default().to_owned(), ..topic }
}

pub(super) fn problem(problem: MirrorProblem) -> v1::MirrorProblem {
    v1::MirrorProblem {
        reason: problem.kind.name().to_owned(),
        topic: problem.topic.as_ref().map(ToString::to_string).unwrap_or_default(),
        message: problem.message,
        warning: problem.kind.is_warning(),
        needs_intervention: problem.kind.needs_intervention(),
    }
}

pub(super) fn group(group: &MirrorGroupStatus) -> v1::MirrorGroup {
    v1::MirrorGroup {
        name: group.name.to_string(),
        queue: group.is_queue,
        state: group.state.name().to_owned(),
        active_at_source: group.is_active_at_source,
        topics: group.topics.iter().map(ToString::to_string).collect(),
    }
}
