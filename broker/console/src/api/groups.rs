//! Consumer groups and their lag.

use std::collections::BTreeSet;

use serde_json::json;
use tidemill_broker_core::{
    RequestError,
    api::{GroupOverview, GroupStatistics, OffsetSpec, PartitionOverview, ResetRequest, ResetTarget},
    names::group_name,
    quoted,
};
use tidemill_types::ErrorCode;

use super::{Call, PAGE, Reply, dead_letters, grants, lists, progress, records::position};

/// `None` if the lag of any partition is unknown.
fn lag(group: &GroupOverview) -> Option<i64> {
    group.partitions.iter().map(|p| p.lag).sum()
}

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let query = lists::query(call)?;
    let page = call.broker.statistics().groups(&call.ctx, lists::topic(call), &query).await?;
    let listed: Vec<&str> = page.rows.iter().map(|g| g.name.as_str()).collect();
    let statistics = call.broker.statistics();
    let earlier = statistics.earlier_backlogs(&call.ctx, lists::topic(call), &listed);
    let (earlier, (stuck, _)) =
        futures::future::try_join(earlier, statistics.stuck_applications(&call.ctx)).await?;
    let row = |g: &GroupStatistics| {
        json!({
            "name": g.name,
            "members": g.members,
            "settled": g.settled,
            "paused": group_name(&g.name).is_ok_and(|name| call.broker.groups().is_paused(&name)),
            "lag": g.lag,
            "earlierLag": earlier.get(&g.name),
            "stuck": progress::is_stuck(&stuck, &g.name),
            "recordsPerSecond": g.records_per_second,
        })
    };
    Ok(lists::reply(&page, row))
}

pub(super) async fn describe(call: &Call<'_>) -> Reply {
    let name = group_name(call.text("name"))?;
    let group = call.broker.groups().group_overview(&call.ctx, &name).await?;
    let earlier = call.broker.statistics().earlier_lags(&call.ctx, &name).await?;
    let is_stuck = progress::is_listed_as_stuck(call, name.as_str()).await?;
    let may_return = grants::may_return_to_group(call, name.as_str(), &group);
    let dead_letters = Box::pin(dead_letters::rows(call, &group.dead_letters, may_return)).await?;
    let may_reset = |p: &PartitionOverview| grants::may_reset(call, name.as_str(), &p.topic);
    let row = |p: &PartitionOverview| {
        json!({
            "topic": p.topic,
            "partition": p.partition,
            "committed": p.committed,
            "end": p.end,
            "lag": p.lag,
            "earlierLag": earlier.get(&(p.topic.clone(), p.partition)),
            "client": group.members.iter().find(|m| Some(&m.id) == p.member.as_ref()).map(|m| &m.client),
            "stalledMs": p.stalled_ms,
            "paused": p.paused,
            "mayShift": may_reset(p),
            "failingRecord": p.failing.filter(|record| !record.is_dead_letter).map(|record| {
                json!({ "offset": record.offset, "sinceMs": record.since_ms, "crashedMs": record.crashed_ms })
            }),
            "failures": progress::failures(p.failures.as_ref()),
        })
    };
    let members = group.members.iter().take(1_000).map(|m| {
        json!({
            "id": m.id,
            "client": m.client,
            "instance": m.instance,
            "partitions": m.partitions,
            "failures": progress::failures(m.failures.as_ref()),
        })
    });
    // They may be on any page of the partitions.
    let mut failing: Vec<_> = group
        .partitions
        .iter()
        .filter(|p| p.failures.is_some() || p.failing.is_some_and(|record| !record.is_dead_letter))
        .collect();
    failing.sort_by_key(|p| std::cmp::Reverse(p.stalled_ms));
    let mut partitions: Vec<_> = group.partitions.iter().collect();
    // Rows that fit on one page keep their places. An unknown lag may be the largest.
    if partitions.len() > PAGE {
        partitions.sort_by_key(|p| std::cmp::Reverse(p.lag.unwrap_or(i64::MAX)));
    }
    let holding = group.partitions.iter().filter(|p| p.holds_group).take(10);
    Ok(json!({
        "stuck": is_stuck,
        "owner": group.owner,
        "mayReset": !group.partitions.is_empty() && group.partitions.iter().all(may_reset),
        "paused": call.broker.groups().is_paused(&name),
        "heldBy": holding.map(|p| format!("{}/{}", p.topic, p.partition)).collect::<Vec<_>>(),
        "deadLetters": dead_letters,
        "lag": lag(&group),
        "members": members.collect::<Vec<_>>(),
        "failing": failing.iter().take(PAGE).copied().map(row).collect::<Vec<_>>(),
        "failingTotal": failing.len(),
        "total": group.partitions.len(),
        "rows": partitions.into_iter().skip(call.first_row()?).take(PAGE).map(row).collect::<Vec<_>>(),
    }))
}

/// The recent lag of a group, or the recent backlog of a queue.
pub(super) async fn backlog(call: &Call<'_>) -> Reply {
    let samples = call.broker.statistics().backlog(&call.ctx, &group_name(call.text("name"))?).await?;
    Ok(json!({ "values": samples.values, "stepMs": samples.step_ms }))
}

fn absolute_target(call: &Call<'_>) -> Result<ResetTarget, RequestError> {
    if call.text("to").trim().is_empty() {
        return Err(RequestError::missing("position", "earliest, latest, an offset or a time"));
    }
    Ok(match position("position", call.text("to"), call.broker.node().now_ms())? {
        Some(OffsetSpec::Earliest) => ResetTarget::Earliest,
        Some(OffsetSpec::Latest) => ResetTarget::Latest,
        Some(OffsetSpec::Timestamp(ms)) => ResetTarget::Timestamp(ms),
        None => ResetTarget::Offset(call.text("to").trim().parse().unwrap_or(i64::MAX)),
    })
}

/// The reset clamps the result to the partition's range.
fn shifted_target(committed: Option<i64>, count: &str) -> Result<ResetTarget, RequestError> {
    let count: i64 = count
        .parse()
        .map_err(|_| RequestError::invalid("count", quoted(count), "a whole number, such as 1 or -10"))?;
    let committed = committed.ok_or_else(|| {
        RequestError::new(ErrorCode::WrongState, "the partition has no committed offset to shift")
    })?;
    Ok(ResetTarget::Offset(committed.saturating_add(count).max(0)))
}

/// Shows what a reset would change, and changes it with `execute`. `topic` and `partition` select one partition, which
/// `shiftBy` moves by a count. With `rewindOnly`, no partition moves forward.
pub(super) async fn reset(call: &Call<'_>) -> Reply {
    let group = group_name(call.text("name"))?;
    let described = call.broker.groups().group_overview(&call.ctx, &group).await?;
    if let Some(owner) = &described.owner {
        let message = format!("{owner} owns the group; request the reset in that object's manifest");
        return Err(RequestError::new(ErrorCode::GroupClaimed, message));
    }
    let partition: Option<u32> = call.number("partition")?;
    let target = match call.text("shiftBy").trim() {
        "" => absolute_target(call)?,
        count => {
            let is_chosen =
                |p: &&PartitionOverview| p.topic == call.text("topic") && Some(p.partition) == partition;
            shifted_target(described.partitions.iter().find(is_chosen).and_then(|p| p.committed), count)?
        }
    };
    let topics: BTreeSet<String> = match partition {
        Some(_) => [call.text("topic").to_owned()].into(),
        None => described.partitions.into_iter().map(|p| p.topic).collect(),
    };
    let (topics, execute) = (topics.into_iter().collect(), call.text("execute") == "true");
    let request = ResetRequest {
        group,
        topics,
        partitions: Vec::from_iter(partition),
        target,
        once: None,
        evict: false,
        rewind_only: call.text("rewindOnly") == "true",
        execute,
    };
    let changes = call.broker.groups().reset_offsets_at_coordinator(&call.ctx, request).await?.changes;
    let skipped: Option<u64> = changes.iter().map(|c| c.skipped).sum();
    let rows = changes
        .iter()
        .take(PAGE)
        .map(|c| json!({ "topic": c.topic, "partition": c.partition, "from": c.from, "to": c.to, "skipped": c.skipped }));
    Ok(json!({ "rows": rows.collect::<Vec<_>>(), "total": changes.len(), "skipped": skipped }))
}
