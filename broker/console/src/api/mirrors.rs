//! Mirrors, with their lag and their problems.

use std::time::Duration;

use serde_json::{Value, json};
use tidemill_broker_core::api::{MirrorGroupStatus, MirrorProblem, MirrorStatus, MirrorTopicStatus};
use tidemill_types::{
    mirror::{MirrorState, NameFilter, PromotionMode},
    user::NamePattern,
};

use super::{Call, Reply, lists};

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The lag is null while no topic follows the source.
fn row(status: &MirrorStatus) -> Value {
    let (record, counts) = (&status.record, status.counts);
    let has_lag = counts.mirroring > 0;
    json!({
        "name": record.name,
        "source": record.spec.source,
        "ready": status.ready,
        "reason": status.problems.iter().find(|p| !p.kind.is_warning()).map(|p| p.kind.name()),
        "mirroring": counts.mirroring,
        "stopped": counts.stopped,
        "promoting": counts.promoting,
        "promoted": counts.promoted,
        "lagMs": has_lag.then_some(millis(status.lag)),
        "lagOffsets": has_lag.then_some(status.lag_offsets),
        "maxLagMs": record.spec.max_lag_ms,
    })
}

fn filter(filter: &NameFilter) -> Value {
    let texts = |patterns: &[NamePattern]| patterns.iter().map(ToString::to_string).collect::<Vec<_>>();
    json!({ "include": texts(&filter.include), "exclude": texts(&filter.exclude) })
}

fn problem(problem: &MirrorProblem) -> Value {
    json!({
        "reason": problem.kind.name(),
        "topic": problem.topic.as_ref().map(ToString::to_string),
        "message": problem.message,
        "warning": problem.kind.is_warning(),
    })
}

fn topic(topic: &MirrorTopicStatus) -> Value {
    let state = &topic.record.state;
    let has_lag = *state == MirrorState::Mirroring;
    let reason = if let MirrorState::Stopped { reason, .. } = state { Some(reason.name()) } else { None };
    json!({
        "name": topic.name.as_str(),
        "state": state.name(),
        "reason": reason,
        "promotion": topic.promotion_mode().map(PromotionMode::name),
        "partitions": topic.partition_count,
        "lagMs": has_lag.then_some(millis(topic.lag)),
        "lagOffsets": if has_lag { Some(topic.lag_offsets) } else { topic.uncopied_offsets() },
        "lostOffsets": topic.lost_offsets(),
    })
}

fn group(group: &MirrorGroupStatus) -> Value {
    json!({
        "name": group.name.as_str(),
        "queue": group.is_queue,
        "state": group.state.name(),
        "active": group.is_active_at_source,
        "topics": group.topics.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let all = call.broker.mirrors().list_mirrors(&call.ctx).await?;
    // All mirrors are reported by the same brokers.
    let missing = all.first().map_or_else(|| json!([]), |status| lists::missing(&status.missing));
    let (mirrors, total) = call.page(all, |status| status.record.name.as_str())?;
    Ok(json!({ "rows": mirrors.iter().map(row).collect::<Vec<_>>(), "total": total, "missing": missing }))
}

pub(super) async fn describe(call: &Call<'_>) -> Reply {
    let status = call.broker.mirrors().describe_mirror(&call.ctx, call.text("name")).await?;
    let (mut reply, record) = (row(&status), &status.record);
    let (topics, total) = call.page(status.topics, |topic| topic.name.as_str())?;
    for (key, value) in [
        ("owner", json!(record.claim.as_ref().map(|claim| &claim.owner))),
        ("sourceCluster", json!(record.source_cluster)),
        ("reachable", json!(status.source_reachable)),
        ("topics", filter(&record.spec.topics)),
        ("groups", filter(&record.spec.groups)),
        ("bytesPerSecond", json!(record.spec.bytes_per_second)),
        ("complete", json!(status.complete)),
        ("missing", lists::missing(&status.missing)),
        ("problems", Value::Array(status.problems.iter().map(problem).collect())),
        ("groupRows", Value::Array(status.groups.iter().map(group).collect())),
        ("groupCount", json!(status.group_count)),
        ("problemCount", json!(status.problem_count)),
        ("rows", Value::Array(topics.iter().map(topic).collect())),
        ("total", json!(total)),
    ] {
        reply[key] = value;
    }
    Ok(reply)
}
