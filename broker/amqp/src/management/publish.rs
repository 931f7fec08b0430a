//! Publishes one message.

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use serde_json::{Value, json};
use tidemill_amqp_wire::{Content, Properties, methods::BasicPublish};
use tidemill_broker_core::api::exchanges::PublishOutcome;
use tidemill_types::user::{Permission, ResourceKind};

use super::{
    Call, body,
    error::{ApiError, Result},
    exchanges::named,
    input::Input,
    properties,
    reply::Reply,
    route::Route,
};
use crate::{
    Topology, arguments::built_in_exchange, exceptions::exchange_exception, message, names::REPLY_TO,
};

const PATHS: &[&str] = &["exchanges/{vhost}/{name}/publish", "exchanges/{vhost}//publish"];

pub(super) const ROUTES: &[Route] =
    &[Route::post("PublishMessage", PATHS, |call, input| Box::pin(publish(call, input)))
        .with_body_limit(body::MAX_BYTES)];

async fn publish(call: Call<'_>, mut input: Input) -> Result<Reply> {
    let content = Content {
        body: take_payload(&mut input)?,
        properties: properties::parse(&input.body["properties"])?,
    };
    check(call, &content.properties)?;
    let (vhost, key) = (input.vhost(), input.fields().text("routing_key")?);
    let is_routed = send(call.topology(&vhost), named(input.path("name")), key, &content).await?;
    Ok(json!({ "routed": is_routed }).into())
}

fn take_payload(input: &mut Input) -> Result<Bytes> {
    let Some(Value::String(payload)) = input.body.get_mut("payload").map(Value::take) else {
        return Err(ApiError::invalid("payload", "a string"));
    };
    match input.body["payload_encoding"].as_str() {
        Some("string") => Ok(payload.into()),
        Some("base64") => {
            // The program `base64` wraps its lines.
            let mut text = payload.into_bytes();
            text.retain(|byte| !byte.is_ascii_whitespace());
            BASE64_STANDARD.decode(text).map(Bytes::from).map_err(|_| ApiError::invalid("payload", "Base64"))
        }
        _ => Err(ApiError::invalid("payload_encoding", "string or base64")),
    }
}

fn check(call: Call<'_>, properties: &Properties) -> Result<()> {
    let user = call.ctx.principal().login_name();
    // On an open listener, a client can log in under any name.
    if !call.session.is_open() && properties.user_id.as_ref().is_some_and(|claimed| claimed != user) {
        return Err(ApiError::invalid("user_id", &format!("the authenticated user '{user}'")));
    }
    if properties.reply_to.as_ref().is_some_and(|queue| queue == REPLY_TO) {
        return Err(ApiError::invalid("reply_to", "a queue, because direct reply-to needs an AMQP channel"));
    }
    Ok(())
}

/// Waits until the message is stored, and returns whether it has reached a queue.
pub(super) async fn send(
    topology: Topology<'_>,
    exchange: &str,
    key: &str,
    content: &Content,
) -> Result<bool> {
    let Topology { broker, vhost, ctx } = topology;
    let method = BasicPublish {
        exchange: exchange.to_owned(),
        routing_key: key.to_owned().into(),
        ..BasicPublish::default()
    };
    let message = message::encode(vhost, &method, content)?;
    if built_in_exchange(exchange).is_some() {
        ctx.require(Permission::Write, ResourceKind::Exchange, &vhost.exchange(exchange))?;
        topology.provide_exchange(exchange).await?;
    }
    let published = broker.exchanges().publish_messages(ctx, vec![message], None).await;
    match published.map_err(|error| exchange_exception(&error, vhost, exchange))?.pop() {
        Some(PublishOutcome::Refused(error)) => Err(error.into()),
        outcome => Ok(outcome == Some(PublishOutcome::Confirmed)),
    }
}
