//! The list of topics, and one topic.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError,
    api::{QueueInfo, TopicInfo, TopicQuery},
    quoted,
};
use tidemill_proto::v1::TopicStatistics;
use tidemill_types::{
    ErrorCode,
    user::{Permission, ResourceKind},
};

use super::{
    Call, PAGE, Reply, grants, lists,
    names::{Names, known_queue},
    render, subjects,
};

/// The queue that stores its messages in the topic of its own name.
fn own_queue(call: &Call<'_>, topic: &str) -> Option<QueueInfo> {
    known_queue(call, topic).filter(|queue| queue.topics.iter().any(|own| own.name == topic))
}

pub(super) async fn list(call: &Call<'_>) -> Reply {
    let query = lists::query(call)?;
    let page = call.broker.statistics().topics(&call.ctx, &query).await?;
    let names: Vec<String> = page.rows.iter().map(|t| t.name.clone()).collect();
    // Without names, it would describe all topics.
    let described =
        if names.is_empty() { Vec::new() } else { call.broker.admin().describe(&call.ctx, names)?.topics };
    let queues: Vec<QueueInfo> = page.rows.iter().filter_map(|t| own_queue(call, &t.name)).collect();
    let queue_names: Vec<&str> = queues.iter().map(|queue| queue.name.as_str()).collect();
    let counts = call.broker.statistics().queue_counts(&call.ctx, &queue_names).await?;
    let extend = |t: &TopicStatistics, row: &mut Value| {
        let queue = queues.iter().find(|queue| queue.name == t.name);
        let info = described.iter().find(|info| info.topic.name.as_str() == t.name);
        row["queue"] =
            json!(queue.map(|queue| json!({ "state": queue.state(counts.get(&queue.name).copied()) })));
        row["withoutOwner"] =
            json!(info.map(|info| info.partitions.iter().filter(|p| p.owner.is_none()).count()));
        row["config"] = json!(info.map(|info| &info.config));
    };
    let mut declared = Names::default();
    for queue in &queues {
        declared.add_queue(queue);
    }
    Ok(declared.attach_to(lists::messages(&page, extend)?))
}

pub(super) fn find(call: &Call<'_>) -> Result<TopicInfo, RequestError> {
    let name = call.text("name");
    // The core leaves out a topic that the caller may not see, which would read as a missing one.
    call.ctx.require(Permission::Describe, ResourceKind::Topic, name)?;
    let found = call.broker.admin().describe(&call.ctx, vec![name.to_owned()])?.topics.pop();
    found.ok_or_else(|| unknown(name))
}

pub(super) fn unknown(name: &str) -> RequestError {
    RequestError::new(ErrorCode::UnknownTopic, format!("topic {} does not exist", quoted(name)))
}

pub(super) async fn describe(call: &Call<'_>) -> Reply {
    let (topic, name) = (find(call)?, call.text("name"));
    let query = TopicQuery { names: vec![name.to_owned()], after: None, limit: 1, claimed_only: false };
    let state = call.broker.control().list_topics(&call.ctx, &query).await?.topics.pop();
    let mut partitions: Vec<_> = topic.partitions.iter().collect();
    // A partition without an owner must not be hidden on a later page.
    partitions.sort_by_key(|p| p.owner.is_some());
    let rows = partitions.into_iter().skip(call.first_row()?).take(PAGE).map(|p| async move {
        let mut row = match call.broker.offload().partition_tiers(&call.ctx, name, p.index, false).await {
            Ok(tiers) => render::message(&tiers)?,
            Err(e) => json!({ "error": e.details().message }),
        };
        row["partition"] = json!(p.index);
        row["broker"] = json!(p.owner.as_ref().map(|(name, _)| name));
        Reply::Ok(row)
    });
    Ok(json!({
        "owner": state.and_then(|s| s.control?.claim).map(|claim| claim.owner),
        "config": topic.config.iter().collect::<BTreeMap<_, _>>(),
        "may": grants::of_topic(call, name),
        "schemas": subjects::of_topic(&topic),
        "total": topic.topic.partitions,
        "rows": try_join_all(rows).await?,
    }))
}
