//! Turns the responses of `Consume` into server-sent events.
//!
//! The data of an event is always one line of JSON, in which line breaks are escaped. So no record can end its event or add one.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::body::Body;
use base64::{Engine, prelude::BASE64_STANDARD};
use futures::{StreamExt, future::ready, stream};
use http::{HeaderMap, HeaderValue, Response, header};
use prost::Message;
use serde_json::{Value, json};
use tidemill_broker_core::{
    RequestError,
    listener::{SessionMemory, http::counted},
};
use tidemill_proto::v1;
use tonic::Status;

use super::{
    error,
    position::{Position, other_topic},
    responses::Responses,
};
use crate::application_status;

const CONTENT_TYPE: &str = "text/event-stream";
/// An idle stream gets a comment this often, so that proxies keep it open and a dead client is noticed.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// With more partitions an id is long, so only the last event of each response has one.
const MAX_PARTITIONS_FOR_ALL_IDS: usize = 64;

/// Streams the events, starting with one whose id is `position`.
pub(super) fn response(
    topic: &str,
    position: Position,
    responses: Responses,
    memory: Arc<SessionMemory>,
) -> Response<Body> {
    let data = json!({ "topic": topic, "partitions": position.partitions() });
    let start = format!("event: start\nid: {position}\ndata: {data}\n\n");
    let events = Events { topic: topic.to_owned(), position, responses };
    let rest = stream::unfold(Some(events), |events| async move {
        let mut events = events?;
        Some(match events.next().await {
            Ok(text) => (text, Some(events)),
            Err(status) => (failure(&status), None),
        })
    });
    let texts = stream::once(ready(start)).chain(rest);
    event_stream(Body::from_stream(texts.map(move |text| Ok::<_, Infallible>(counted(&memory, text)))))
}

/// A browser's `EventSource` gives up after any status but 200, so it must not get one for an error that passes.
pub(super) fn should_reconnect(request: &HeaderMap, status: &Status) -> bool {
    request.get(header::ACCEPT).is_some_and(|types| types == CONTENT_TYPE)
        && error::request_error(status).code().retryable()
}

/// A stream that ends at once with an error.
pub(super) fn failed(status: &Status) -> Response<Body> {
    event_stream(failure(status).into())
}

fn failure(status: &Status) -> String {
    format!("event: failure\ndata: {}\n\n", error::to_json(status))
}

fn event_stream(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    // Otherwise nginx holds events back until its buffer is full.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

struct Events {
    topic: String,
    position: Position,
    responses: Responses,
}

/// What moves a partition on.
enum Item<'a> {
    Record(&'a v1::ConsumedRecord),
    Gap(&'a v1::Gap),
}

impl Events {
    /// The events of the next response. The stream ends only with an error.
    async fn next(&mut self) -> Result<String, Status> {
        let Ok(message) = tokio::time::timeout(HEARTBEAT, self.responses.next()).await else {
            return Ok(":\n\n".to_owned());
        };
        let broken = |why: &str| application_status(RequestError::internal("read the stream", why));
        let message = message?.ok_or_else(|| broken("it has ended"))?;
        let response = v1::ConsumeResponse::decode(message).map_err(|error| broken(&error.to_string()))?;
        self.print(&response).map_err(application_status)
    }

    fn print(&mut self, response: &v1::ConsumeResponse) -> Result<String, RequestError> {
        if !response.recreated_topics.is_empty() {
            return Err(other_topic(&self.topic));
        }
        let records = response.records.iter().map(|r| (r.partition, r.offset + 1, Item::Record(r)));
        let gaps =
            response.gaps.iter().flat_map(|g| g.gap.iter().map(|gap| (g.partition, gap.to, Item::Gap(gap))));
        let mut items: Vec<_> = records.chain(gaps).collect();
        items.sort_by_key(|(partition, next, _)| (*partition, *next));

        let topic = Value::from(self.topic.as_str());
        let mut text = String::new();
        for (index, (partition, next, item)) in items.iter().enumerate() {
            self.position.advance(*partition, *next)?;
            let (kind, members) = match item {
                Item::Record(record) => ("", record_members(record)),
                Item::Gap(gap) => ("event: gap\n", gap_members(gap)),
            };
            text += kind;
            if self.position.partitions() <= MAX_PARTITIONS_FOR_ALL_IDS || index + 1 == items.len() {
                text += &format!("id: {}\n", self.position);
            }
            text += &format!("data: {{\"topic\":{topic},\"partition\":{partition},{members}}}\n\n");
        }
        for failure in &response.failures {
            let v1::Error { code, message, .. } = failure.error.clone().unwrap_or_default();
            let data = json!({ "topic": topic, "partition": failure.partition, "tidemillCode": code, "message": message });
            text += &format!("event: warning\ndata: {data}\n\n");
        }
        Ok(text)
    }
}

/// The same members as `tidemill consume` prints.
fn record_members(record: &v1::ConsumedRecord) -> String {
    let header = |header: &v1::Header| json!({ "key": header.key, "value": bytes(header.value.as_deref()) });
    format!(
        r#""offset":{},"timestamp":{},"key":{},"value":{},"headers":{}"#,
        record.offset,
        record.timestamp_ms,
        bytes(record.key.as_deref()),
        bytes(record.value.as_deref()),
        record.headers.iter().map(header).collect::<Value>(),
    )
}

fn gap_members(gap: &v1::Gap) -> String {
    let kind = gap.kind().as_str_name().trim_start_matches("KIND_");
    format!(r#""from":{},"to":{},"kind":"{kind}""#, gap.from, gap.to)
}

fn bytes(bytes: Option<&[u8]>) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    str::from_utf8(bytes).map_or_else(|_| json!({ "base64": BASE64_STANDARD.encode(bytes) }), Value::from)
}
