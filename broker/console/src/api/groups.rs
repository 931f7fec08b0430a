//! Consumer groups and their lag.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError,
    api::{OffsetSpec, ResetRequest, ResetTarget},
    names::group_name,
    quoted,
};
use tidemill_proto::v1;
use tidemill_types::ErrorCode;

use super::{Call, PAGE, Reply, dead_letters, grants, lists, progress, records::position, render};

/// `None` for the -1 that stands for an unknown or absent number.
fn known(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}

/// The object that manages the group, such as `ConsumerGroup default/billing`.
pub(super) fn owner(group: &v1::DescribeGroupResponse) -> Option<&str> {
    Some(&group.summary.as_ref()?.claim.as_ref()?.owner)
}

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let query = lists::query(call)?;
    let page = call.broker.statistics().groups(&call.ctx, lists::topic(call), &query).await?;
    let listed: Vec<&str> = page.rows.iter().map(|g| g.name.as_str()).collect();
    let statistics = call.broker.statistics();
    let earlier = statistics.earlier_backlogs(&call.ctx, lists::topic(call), &listed);
    let (earlier, (stuck, _)) =
        futures::future::try_join(earlier, statistics.stuck_applications(&call.ctx)).await?;
    lists::messages(&page, |g, row| {
        row["paused"] = json!(group_name(&g.name).is_ok_and(|name| call.broker.groups().is_paused(&name)));
        row["earlierLag"] = json!(earlier.get(&g.name));
        row["stuck"] = json!(progress::is_stuck(&stuck, &g.name));
    })
}

pub(super) async fn describe(call: &Call<'_>) -> Reply {
    let name = group_name(call.text("name"))?;
    let group = call.broker.groups().group_overview(&call.ctx, &name).await?;
    let earlier = call.broker.statistics().earlier_lags(&call.ctx, &name).await?;
    let is_stuck = progress::is_listed_as_stuck(call, name.as_str()).await?;
    let may_return = grants::may_return_to_group(call, name.as_str(), &group.offsets);
    let dead_letters = Box::pin(dead_letters::rows(call, &group.dead_letters, may_return)).await?;
    let may_reset = |p: &v1::GroupOffset| grants::may_reset(call, name.as_str(), &p.topic);
    let row = |p: &v1::GroupOffset| -> Reply {
        let mut row = render::message(p)?;
        row["earlierLag"] = json!(earlier.get(&(p.topic.clone(), p.partition)));
        row["client"] = json!(group.members.iter().find(|m| m.id == p.member).map(|m| &m.client));
        row["mayShift"] = json!(may_reset(p));
        Ok(row)
    };
    let members = group.members.iter().take(1_000).map(|m| -> Reply {
        // Partitions are listed only in pages.
        let (assigned, revoking, target) = Default::default();
        let mut row = render::message(&v1::GroupMember {
            assigned,
            revoking,
            target,
            subscription: None,
            ..m.clone()
        })?;
        row["partitions"] = json!(m.assigned.len());
        Ok(row)
    });
    // They may be on any page of the partitions.
    let mut failing: Vec<_> = group
        .offsets
        .iter()
        .filter(|p| p.failures.is_some() || p.failing.is_some_and(|record| !record.is_dead_letter))
        .collect();
    failing.sort_by_key(|p| std::cmp::Reverse(p.stalled_ms));
    let mut partitions: Vec<_> = group.offsets.iter().collect();
    // Rows that fit on one page keep their places. An unknown lag may be the largest.
    if partitions.len() > PAGE {
        partitions.sort_by_key(|p| std::cmp::Reverse(known(p.lag).unwrap_or(i64::MAX)));
    }
    let holding = group.offsets.iter().filter(|p| p.unpassed_mark.is_some()).take(10);
    Ok(json!({
        "stuck": is_stuck,
        "owner": owner(&group),
        "mayReset": !group.offsets.is_empty() && group.offsets.iter().all(may_reset),
        "paused": call.broker.groups().is_paused(&name),
        "heldBy": holding.map(|p| format!("{}/{}", p.topic, p.partition)).collect::<Vec<_>>(),
        "deadLetters": dead_letters,
        "lag": group.offsets.iter().map(|p| known(p.lag)).sum::<Option<i64>>(),
        "members": members.collect::<Result<Value, _>>()?,
        "failing": failing.iter().take(PAGE).copied().map(row).collect::<Result<Value, _>>()?,
        "failingTotal": failing.len(),
        "total": group.offsets.len(),
        "rows": partitions.into_iter().skip(call.first_row()?).take(PAGE).map(row).collect::<Result<Value, _>>()?,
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
/// `shiftBy` moves by a count. With `rewindOnly`, no partition moves forward, and a time moves one forward only with `allowSkip`.
pub(super) async fn reset(call: &Call<'_>) -> Reply {
    let group = group_name(call.text("name"))?;
    let described = call.broker.groups().group_overview(&call.ctx, &group).await?;
    if let Some(owner) = owner(&described) {
        let message = format!("{owner} owns the group; request the reset in that object's manifest");
        return Err(RequestError::new(ErrorCode::GroupClaimed, message));
    }
    let partition: Option<u32> = call.number("partition")?;
    let target = match call.text("shiftBy").trim() {
        "" => absolute_target(call)?,
        count => {
            let is_chosen =
                |p: &&v1::GroupOffset| p.topic == call.text("topic") && Some(p.partition) == partition;
            shifted_target(described.offsets.iter().find(is_chosen).and_then(|p| known(p.committed)), count)?
        }
    };
    let topics: BTreeSet<String> = match partition {
        Some(_) => [call.text("topic").to_owned()].into(),
        None => described.offsets.into_iter().map(|p| p.topic).collect(),
    };
    let (topics, execute) = (topics.into_iter().collect(), call.text("execute") == "true");
    let is_time = matches!(target, ResetTarget::Timestamp(_));
    let request = ResetRequest {
        group,
        topics,
        partitions: Vec::from_iter(partition),
        target,
        once: None,
        evict: false,
        rewind_only: call.text("rewindOnly") == "true" || (is_time && call.text("allowSkip") != "true"),
        execute,
    };
    let changes = call.broker.groups().reset_offsets_at_coordinator(&call.ctx, request).await?.changes;
    let skipped: Option<u64> = changes.iter().map(|c| c.skipped).sum();
    Ok(
        json!({ "rows": render::rows(changes.iter().take(PAGE))?, "total": changes.len(), "skipped": skipped }),
    )
}
