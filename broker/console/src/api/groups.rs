//! Consumer groups and their lag.

use std::collections::BTreeSet;

use futures::future::join_all;
use serde_json::json;
use tidemill_broker_core::{
    RequestError,
    api::{GroupListing, GroupOverview, OffsetSpec, PartitionOverview, ResetRequest, ResetTarget},
    names::group_name,
};
use tidemill_types::ErrorCode;

use super::{Call, PAGE, Reply, records::position};

/// `None` if the lag of any partition is unknown.
fn lag(group: &GroupOverview) -> Option<i64> {
    group.partitions.iter().map(|p| p.lag).sum()
}

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let mut list = call.broker.groups().list_groups(&call.ctx).await?;
    let queues: BTreeSet<String> =
        call.broker.queues().list_queues(&call.ctx).await?.into_iter().map(|q| q.name).collect();
    list.groups.retain(|g| !queues.contains(g.summary.name.as_str()));
    let (groups, total) = call.page(list.groups, |g| g.summary.name.as_str())?;
    let row = async |g: &GroupListing| {
        let described = call.broker.groups().group_overview(&call.ctx, &g.summary.name).await;
        json!({
            "name": g.summary.name.as_str(),
            "members": g.summary.members,
            "settled": g.summary.settled,
            "lag": described.ok().as_ref().and_then(lag),
        })
    };
    Ok(
        json!({ "rows": join_all(groups.iter().map(row)).await, "total": total, "incomplete": !list.missing.is_empty() }),
    )
}

pub(super) async fn describe(call: &Call<'_>) -> Reply {
    let group = call.broker.groups().group_overview(&call.ctx, &group_name(call.text("name"))?).await?;
    let row = |p: &PartitionOverview| {
        json!({
            "topic": p.topic,
            "partition": p.partition,
            "committed": p.committed,
            "end": p.end,
            "lag": p.lag,
            "client": group.members.iter().find(|m| Some(&m.id) == p.member.as_ref()).map(|m| &m.client),
        })
    };
    let members = group.members.iter().take(1_000).map(
        |m| json!({ "id": m.id, "client": m.client, "instance": m.instance, "partitions": m.partitions }),
    );
    Ok(json!({
        "owner": group.owner,
        "lag": lag(&group),
        "members": members.collect::<Vec<_>>(),
        "total": group.partitions.len(),
        "rows": group.partitions.iter().skip(call.first_row()?).take(PAGE).map(row).collect::<Vec<_>>(),
    }))
}

/// Shows what a reset would change, and changes it with `execute`.
pub(super) async fn reset(call: &Call<'_>) -> Reply {
    let group = group_name(call.text("name"))?;
    let described = call.broker.groups().group_overview(&call.ctx, &group).await?;
    if let Some(owner) = &described.owner {
        let message = format!("{owner} owns the group; request the reset in that object's manifest");
        return Err(RequestError::new(ErrorCode::GroupClaimed, message));
    }
    if call.text("to").trim().is_empty() {
        return Err(RequestError::missing("position", "earliest, latest, an offset or a time"));
    }
    let target = match position("position", call.text("to"))? {
        Some(OffsetSpec::Earliest) => ResetTarget::Earliest,
        Some(OffsetSpec::Latest) => ResetTarget::Latest,
        Some(OffsetSpec::Timestamp(ms)) => ResetTarget::Timestamp(ms),
        None => ResetTarget::Offset(call.text("to").trim().parse().unwrap_or(i64::MAX)),
    };
    let topics: BTreeSet<String> = described.partitions.into_iter().map(|p| p.topic).collect();
    let (topics, execute) = (topics.into_iter().collect(), call.text("execute") == "true");
    let request =
        ResetRequest { group, topics, partitions: Vec::new(), target, once: None, evict: false, execute };
    let changes = call.broker.groups().reset_offsets_at_coordinator(&call.ctx, request).await?.changes;
    let rows = changes
        .iter()
        .take(PAGE)
        .map(|c| json!({ "topic": c.topic, "partition": c.partition, "from": c.from, "to": c.to }));
    Ok(json!({ "rows": rows.collect::<Vec<_>>(), "total": changes.len() }))
}
