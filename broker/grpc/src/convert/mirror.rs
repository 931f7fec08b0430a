//! Requests and responses of the Mirrors service.

use std::time::Duration;

use tidemill_broker_core::{
    RequestError,
    api::{ApplyMirror, MirrorProblem, MirrorStatus, MirrorTopicStatus},
    names::topic_name,
    quoted,
};
use tidemill_proto::v1;
use tidemill_types::{
    Claim,
    meta::TopicDone,
    mirror::{
        DEFAULT_MAX_LAG_MS, MirrorApplied, MirrorPromotion, MirrorResync, MirrorSpec, MirrorState,
        NameFilter, PromotionMode,
    },
    user::NamePattern,
};

use super::{control, count, error};

pub(crate) fn patterns(texts: &[String]) -> Vec<NamePattern> {
    texts.iter().map(|text| NamePattern::parse(text)).collect()
}

pub(crate) fn mode(forced: bool) -> PromotionMode {
    if forced { PromotionMode::Forced } else { PromotionMode::Planned }
}

fn filter(message: Option<&v1::MirrorFilter>) -> NameFilter {
    message.map_or_else(NameFilter::all, |given| NameFilter {
        include: patterns(&given.include),
        exclude: patterns(&given.exclude),
    })
}

pub(crate) fn resync(message: v1::MirrorResync) -> Result<MirrorResync, RequestError> {
    let mut topics = Vec::with_capacity(message.topics.len());
    for name in &message.topics {
        let invalid = |_| RequestError::invalid("resync.topics", quoted(name), "a topic name, not a pattern");
        topics.push(topic_name(name).map_err(invalid)?);
    }
    Ok(MirrorResync { id: message.id, topics })
}

pub(crate) fn application(r: v1::ApplyMirrorRequest) -> Result<ApplyMirror, RequestError> {
    let config = r.config.ok_or_else(|| RequestError::missing("config", "a configuration with a source"))?;
    let spec = MirrorSpec {
        source: config.source,
        topics: filter(config.topics.as_ref()),
        groups: filter(config.groups.as_ref()),
        max_lag_ms: config.max_lag_ms.unwrap_or(DEFAULT_MAX_LAG_MS),
        bytes_per_second: config.bytes_per_second,
        promote: config
            .promote
            .map(|p| MirrorPromotion { topics: patterns(&p.topics), mode: mode(p.forced) }),
        resync: config.resync.map(resync).transpose()?,
    };
    Ok(ApplyMirror {
        name: r.name,
        spec,
        claim: r.claim.map(|claim| Claim { uid: claim.uid, owner: claim.owner }),
        adoption: control::adoption(r.adoption)?,
        dry_run: r.dry_run,
    })
}

pub(crate) fn applied(applied: &MirrorApplied) -> v1::ApplyMirrorResponse {
    v1::ApplyMirrorResponse {
        mirror: Some(v1::Mirror::from(&applied.mirror)),
        created: applied.done == TopicDone::Created,
        changed: applied.done != TopicDone::Unchanged,
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn problem(problem: &MirrorProblem) -> v1::MirrorProblem {
    v1::MirrorProblem {
        reason: problem.kind.name().to_owned(),
        topic: problem.topic.as_ref().map(ToString::to_string).unwrap_or_default(),
        message: problem.message.clone(),
        warning: problem.kind.is_warning(),
        needs_intervention: problem.kind.needs_intervention(),
    }
}

fn topic(topic: &MirrorTopicStatus) -> v1::MirrorTopic {
    let partitions = topic.partitions.iter().map(|p| v1::MirrorPartition {
        partition: p.partition,
        end: p.end.0,
        lag_offsets: p.lag_offsets(),
        lag_ms: millis(p.lag),
    });
    let mut message = v1::MirrorTopic {
        name: topic.name.to_string(),
        state: topic.record.state.name().to_owned(),
        promotion: topic.promotion_mode().map(PromotionMode::name).unwrap_or_default().to_owned(),
        partition_count: topic.partition_count,
        lag_ms: millis(topic.lag),
        lag_offsets: topic.lag_offsets,
        lost_offsets: topic.lost_offsets(),
        uncopied_offsets: topic.uncopied_offsets(),
        partitions: partitions.collect(),
        ..v1::MirrorTopic::default()
    };
    match &topic.record.state {
        MirrorState::Stopped { reason, .. } => reason.name().clone_into(&mut message.reason),
        MirrorState::Promoted(promoted) => {
            message.promoted_ms = Some(promoted.at_ms);
            for (partition, at) in (0..).zip(&promoted.ends) {
                let (end, lag_offsets) = (at.end.0, at.lag);
                message.partitions.push(v1::MirrorPartition { partition, end, lag_offsets, lag_ms: 0 });
            }
        }
        MirrorState::Mirroring | MirrorState::Promoting(_) => {}
    }
    message
}

/// A status without its topics.
pub(crate) fn summary(status: &MirrorStatus) -> v1::MirrorStatus {
    let counts = status.counts;
    let missing =
        status.missing.iter().map(|b| v1::MissingBroker { name: b.name.clone(), reason: b.reason.clone() });
    v1::MirrorStatus {
        mirror: Some(v1::Mirror::from(&status.record)),
        ready: status.ready,
        complete: status.complete,
        source_reachable: status.source_reachable,
        counts: Some(v1::MirrorTopicCounts {
            mirroring: counts.mirroring,
            stopped: counts.stopped,
            promoting: counts.promoting,
            promoted: counts.promoted,
        }),
        lag_ms: millis(status.lag),
        lag_offsets: status.lag_offsets,
        lag_bucket: status.lag_bucket().name().to_owned(),
        lag_within_limit: status.is_lag_within_limit(),
        lost_offsets: status.lost_offsets(),
        problems: status.problems.iter().map(problem).collect(),
        problem_count: count(status.problem_count),
        missing: missing.collect(),
        group_count: count(status.group_count),
        schema_registry: status.schema_registry.unwrap_or_default().to_owned(),
        ..v1::MirrorStatus::default()
    }
}

pub(crate) fn status(status: &MirrorStatus) -> v1::MirrorStatus {
    let groups = status.groups.iter().map(|group| v1::MirrorGroup {
        name: group.name.to_string(),
        queue: group.is_queue,
        state: group.state.name().to_owned(),
        active_at_source: group.is_active_at_source,
        topics: group.topics.iter().map(ToString::to_string).collect(),
    });
    v1::MirrorStatus {
        topics: status.topics.iter().map(topic).collect(),
        groups: groups.collect(),
        uncopied_topics: status.uncopied_topics.iter().map(ToString::to_string).collect(),
        ..summary(status)
    }
}

pub(crate) fn read_only_result(result: Result<Option<String>, RequestError>) -> v1::ReadOnlyResult {
    match result {
        Ok(blocker) => v1::ReadOnlyResult { blocker: blocker.unwrap_or_default(), error: None },
        Err(e) => v1::ReadOnlyResult { blocker: String::new(), error: Some(error::item(&e)) },
    }
}
