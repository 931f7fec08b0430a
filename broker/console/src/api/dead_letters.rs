//! The dead letters of consumer groups.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError,
    api::{QueueInfo, QueueSpec, queue_keys},
    names::group_name,
};
use tidemill_proto::v1::GroupDeadLetters;
use tidemill_types::{
    ErrorCode,
    user::{Permission, ResourceKind},
};

use super::{Call, PAGE, Reply, grants};

/// A row for each topic in `written`, with a queue that reads it. `may_return` says whether the caller may write to the group's topics.
pub(super) async fn rows(
    call: &Call<'_>,
    written: &[GroupDeadLetters],
    may_return: bool,
) -> Result<Vec<Value>, RequestError> {
    if written.is_empty() {
        return Ok(Vec::new());
    }
    let (queues, mut rows) = (call.broker.queues().catalog().list_queues(&call.ctx).await?, Vec::new());
    for GroupDeadLetters { topic, written: count } in written.iter().take(PAGE) {
        let reads = |queue: &&QueueInfo| queue.topics.iter().any(|read| read.name == *topic);
        let queue = queues.iter().filter(reads).map(|queue| &queue.name).min_by_key(|name| *name != topic);
        let waiting = match queue {
            Some(queue) => call.broker.queues().admin().count_remaining(&call.ctx, queue).await,
            None => None,
        };
        let may_act = match queue {
            Some(queue) => may_return && grants::may_manage_queue(call, queue),
            None => grants::may_create_queue(call, topic),
        };
        rows.push(json!({ "topic": topic, "written": count, "queue": queue, "waiting": waiting, "mayAct": may_act }));
    }
    Ok(rows)
}

/// Those origins of dead letters that are consumer groups, as far as the caller may know.
pub(super) async fn groups_among<'a>(call: &Call<'_>, origins: BTreeSet<&'a str>) -> BTreeSet<&'a str> {
    let mut groups = BTreeSet::new();
    for origin in origins {
        if !call.ctx.permits(Permission::Describe, ResourceKind::Group, origin) {
            continue;
        }
        let queue = call.broker.queues().catalog().queue_info(&call.ctx, origin).await;
        if queue.is_err_and(|error| error.code() == ErrorCode::UnknownQueue)
            && let Ok(name) = group_name(origin)
            && call.broker.groups().group_overview(&call.ctx, &name).await.is_ok()
        {
            groups.insert(origin);
        }
    }
    groups
}

/// Creates a queue that reads the topic `name` from its start, and has that name.
pub(super) async fn create_queue(call: &Call<'_>) -> Reply {
    let name = call.text("name");
    let settings = [(queue_keys::TOPICS, name)].into_iter().collect();
    let spec = QueueSpec { name: name.to_owned(), settings, ..QueueSpec::default() };
    Ok(json!({ "name": call.broker.queues().admin().create_queue(&call.ctx, spec).await?.name }))
}

/// Moves the dead letters of `group` out of the queue `name`.
pub(super) async fn redrive(call: &Call<'_>) -> Reply {
    let admin = call.broker.queues().admin();
    let done = admin.redrive_to_group(&call.ctx, call.text("name"), call.text("group"), None).await?;
    Ok(
        json!({ "messages": done.moved, "unfinished": done.unfinished, "refused": done.refused, "refusal": done.refusal }),
    )
}
