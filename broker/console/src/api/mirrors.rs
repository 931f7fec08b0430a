//! Mirrors, with their lag and their problems.

use std::mem::take;

use serde_json::json;

use super::{Call, Reply, render};

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let all = call.broker.mirrors().list_mirrors(&call.ctx).await?;
    // All mirrors are reported by the same brokers.
    let missing = render::rows(all.iter().take(1).flat_map(|status| &status.missing))?;
    let (mirrors, total) =
        call.page(all, |status| status.mirror.as_ref().map_or("", |mirror| &mirror.name))?;
    Ok(json!({ "rows": render::rows(&mirrors)?, "total": total, "missing": missing }))
}

pub(super) async fn describe(call: &Call<'_>) -> Reply {
    let mut status = call.broker.mirrors().describe_mirror(&call.ctx, call.text("name"), false).await?;
    let (mut topics, total) = call.page(take(&mut status.topics), |topic| &topic.name)?;
    // The page does not show these lists, which can be long.
    status.uncopied_topics.clear();
    for topic in &mut topics {
        topic.partitions.clear();
    }
    status.topics = topics;
    let mut reply = render::message(&status)?;
    reply["total"] = json!(total);
    Ok(reply)
}
