//! The messages of a queue: its pages, one whole message, and actions on chosen ones.

use bytes::Bytes;
use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError,
    api::{BrowseQueueRequest, ListedMessage, MessagePage, ReceivedMessage, Record, SkipReason},
};
use tidemill_types::{
    ErrorCode,
    user::{Permission, ResourceKind},
};

use super::{
    Call, Reply, dead_letters, grants,
    records::decode::{Row, decode_rows, whole_record},
    redrive_causes,
};

/// Messages on one page.
pub(super) const PAGE_MESSAGES: u32 = 50;

pub(super) fn optional(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// The topic whose schema settings apply. For a dead letter it is the original one, if the caller may see it.
fn schema_topic<'a>(call: &Call<'_>, message: &'a ReceivedMessage) -> &'a str {
    let is_visible = |topic: &&String| call.ctx.permits(Permission::Describe, ResourceKind::Topic, topic);
    message.dead_letter.as_ref().map(|dead| &dead.topic).filter(is_visible).unwrap_or(&message.topic)
}

fn row(m: &ReceivedMessage) -> Row {
    let mut listed = Row::new(m.key.as_deref(), Some(&m.body), &m.headers);
    let row = &mut listed.json;
    (row["topic"], row["partition"], row["offset"]) = (json!(m.topic), json!(m.partition), json!(m.offset.0));
    (row["timeMs"], row["deliveries"]) = (json!(m.sent_ms), json!(m.deliveries));
    row["deadLetter"] = json!(m.dead_letter.as_ref().map(|d| {
        json!({ "queue": d.queue, "deliveries": d.deliveries, "reason": d.reason, "error": d.error })
    }));
    listed
}

fn listed_row(listed: &ListedMessage) -> Row {
    let mut row = row(&listed.message);
    row.json["position"] = json!(listed.position);
    row.json["state"] = json!(listed.state.as_str());
    row.json["error"] = json!(listed.error);
    row
}

/// The queue or the consumer group that gave a dead letter up.
pub(super) fn origin(listed: &ListedMessage) -> Option<&str> {
    listed.message.dead_letter.as_ref().map(|dead| dead.queue.as_str())
}

pub(super) async fn read(call: &Call<'_>, max_messages: u32) -> Result<MessagePage, RequestError> {
    let (queue, from) = (call.text("name").to_owned(), optional(call.text("from")).map(str::to_owned));
    let request = BrowseQueueRequest { queue, from, max_messages, max_bytes: 0 };
    call.broker.queues().consumers().browse_queue(&call.ctx, request).await
}

/// The page that begins at the position `from`.
pub(super) async fn page(call: &Call<'_>) -> Reply {
    let page = read(call, PAGE_MESSAGES).await?;
    let origins = page.messages.iter().filter_map(origin).collect();
    let groups = Box::pin(dead_letters::groups_among(call, origins)).await;
    let mut rows = Vec::new();
    for listed in &page.messages {
        let mut row = listed_row(listed);
        if let Some(dead) = &listed.message.dead_letter {
            let group = groups.get(dead.queue.as_str()).copied();
            row.json["deadLetter"]["isOfGroup"] = json!(group.is_some());
            row.json["deadLetter"]["mayReturn"] = json!(grants::may_return(call, &dead.topic, group));
        }
        rows.push((schema_topic(call, &listed.message), row));
    }
    let rows = decode_rows(call, rows).await;
    Ok(json!({ "rows": rows, "next": page.next }))
}

/// All bytes of the message at the position `from`.
pub(super) async fn whole(call: &Call<'_>) -> Result<Bytes, RequestError> {
    let page = read(call, 1).await?;
    let Some(found) = page.messages.into_iter().find(|m| m.position == call.text("from")) else {
        return Err(RequestError::new(ErrorCode::WrongState, "the message is no longer in the queue"));
    };
    call.ctx.audit_read(ResourceKind::Group, call.text("name"));
    let topic = schema_topic(call, &found.message).to_owned();
    let ReceivedMessage { key, body, headers, .. } = found.message;
    whole_record(call, &topic, &Record { key, value: Some(body), headers, timestamp_ms: 0 }).await
}

fn positions(call: &Call<'_>) -> Vec<String> {
    call.text("positions").split_terminator(',').map(str::to_owned).collect()
}

fn outcome(results: &[Result<(), SkipReason>]) -> Value {
    let skipped: Vec<String> = results.iter().filter_map(|result| Some(result.err()?.to_string())).collect();
    json!({ "messages": results.len() - skipped.len(), "skipped": skipped })
}

pub(super) async fn redrive(call: &Call<'_>) -> Reply {
    let (name, positions, destination) =
        (call.text("name"), positions(call), optional(call.text("destination")));
    let results =
        call.broker.queues().admin().redrive_messages(&call.ctx, name, &positions, destination).await?;
    let mut reply = outcome(&results);
    if results.contains(&Err(SkipReason::NoDestination)) {
        let causes = redrive_causes::find(call, |listed| positions.contains(&listed.position));
        reply["causes"] = json!(Box::pin(causes).await);
    }
    Ok(reply)
}

pub(super) async fn delete(call: &Call<'_>) -> Reply {
    let positions = positions(call);
    Ok(outcome(
        &call.broker.queues().admin().delete_messages(&call.ctx, call.text("name"), &positions).await?,
    ))
}
