//! Takes messages from a queue, and then settles or requeues all of them.

use std::time::Duration;

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use tidemill_broker_core::{Deadline, api::Disposition};
use tidemill_types::user::ResourceKind;

use super::{
    Call, TIMEOUT,
    error::{ApiError, Result},
    input::{Fields, Input},
    json::JsonList,
    properties,
    reply::Reply,
    route::Route,
};
use crate::{
    exceptions::queue_exception,
    message::{self, Outgoing},
};

pub(super) const ROUTES: &[Route] =
    &[Route::post("GetMessages", &["queues/{vhost}/{name}/get"], |call, input| Box::pin(get(call, input)))];

/// A response takes no further message once it has reached one of these limits.
const MAX_MESSAGES: u64 = 1_000;
const MAX_BYTES: usize = 4 << 20;
const MAX_TIME: Duration = Duration::from_secs(10);
/// The memory for which a request waits before it takes a message.
const FIRST_BYTES: usize = 64 << 10;
/// JSON takes six bytes for a control character, so text with more of them is sent as Base64.
const MAX_CONTROL_BYTES: usize = 64 << 10;

struct Options {
    count: u64,
    disposition: Disposition,
    allows_text: bool,
    max_payload_bytes: usize,
}

impl Options {
    fn parse(fields: Fields<'_>) -> Result<Self> {
        let count = fields
            .number("count", u32::MAX.into())?
            .ok_or_else(|| ApiError::invalid("count", "an integer"))?;
        let disposition = match fields.object["ackmode"].as_str() {
            Some("ack_requeue_true" | "reject_requeue_true") => Disposition::Requeue,
            Some("ack_requeue_false") => Disposition::Acknowledge,
            Some("reject_requeue_false") => Disposition::Reject,
            _ => {
                let modes =
                    "ack_requeue_true, ack_requeue_false, reject_requeue_true or reject_requeue_false";
                return Err(ApiError::invalid("ackmode", modes));
            }
        };
        let allows_text = match fields.object["encoding"].as_str() {
            Some("auto") => true,
            Some("base64") => false,
            _ => return Err(ApiError::invalid("encoding", "auto or base64")),
        };
        let truncate =
            fields.number("truncate", u32::MAX.into())?.and_then(|bytes| usize::try_from(bytes).ok());
        Ok(Self {
            count: count.min(MAX_MESSAGES),
            disposition,
            allows_text,
            max_payload_bytes: truncate.unwrap_or(usize::MAX),
        })
    }

    fn render(&self, message: Outgoing, is_redelivered: bool, left: u64) -> Value {
        let payload = &message.body[..message.body.len().min(self.max_payload_bytes)];
        let is_text = self.allows_text
            && payload.iter().filter(|byte| byte.is_ascii_control()).count() <= MAX_CONTROL_BYTES;
        let text = str::from_utf8(payload).ok().filter(|_| is_text);
        let mut object = json!({
            "exchange": message.exchange,
            "routing_key": String::from_utf8_lossy(&message.routing_key),
            "redelivered": is_redelivered,
            "message_count": left,
            "properties": properties::render(message.properties),
            "payload_bytes": message.body.len(),
            "payload_encoding": if text.is_some() { "string" } else { "base64" },
        });
        object["payload"] = text.map_or_else(|| BASE64_STANDARD.encode(payload), str::to_owned).into();
        object
    }
}

/// If it fails or is cancelled before it settles the messages, they return to the queue with the end of the channel.
async fn get(call: Call<'_>, input: Input) -> Result<Reply> {
    let (options, vhost, name) = (Options::parse(input.fields())?, input.vhost(), input.path("name"));
    call.topology(&vhost).refuse_stream(name, "basic.get").await?;
    // Once the messages are removed, the response must not fail for lack of memory.
    let mut charge = call.session.memory().reserve_response(FIRST_BYTES).await?;
    charge.unwatch();
    let (channel, stored) = (call.broker.queues().consumers().open_channel()?, vhost.queue(name));
    let (mut items, mut tags, enough) = (JsonList::default(), Vec::new(), Deadline::within(MAX_TIME));
    for _ in 0..options.count {
        let got = channel.get(call.ctx, &stored, false).await;
        let Some((delivery, left)) = got.map_err(|error| queue_exception(&error, &vhost, name))? else {
            break;
        };
        let message = message::decode(delivery.record, name, &call.topology(&vhost));
        items.push(&options.render(message, delivery.deliveries > 1, left));
        tags.push(delivery.tag);
        let has_room = charge.try_resize(items.bytes());
        charge.set(items.bytes());
        if !has_room || items.bytes() >= MAX_BYTES || enough.passed() {
            break;
        }
    }
    if !tags.is_empty() {
        call.ctx.audit_read(ResourceKind::Group, &stored);
    }
    channel.settle(&tags, options.disposition)?;
    // The settlement may still be stored, so an error would lose the messages. At worst they are delivered again.
    if let Err(error) = channel.close(Deadline::within(TIMEOUT)).await {
        tracing::warn!(%error, "messages that the management API has returned may not be settled");
    }
    charge.watch();
    Ok(Reply { charge: Some(charge), ..items.finish().into() })
}
