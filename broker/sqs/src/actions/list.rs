//! `ListQueues` and `ListDeadLetterSourceQueues`, and the page tokens of all lists.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::Value;
use tidemill_broker_core::{api::QueueInfo, quoted};

use super::{Call, is_addressable, object, unless_empty};
use crate::{
    error::{Result, SqsError},
    limits::MAX_RESULTS,
    params::Params,
};

pub(super) async fn queues(call: &Call, params: &mut Params) -> Result<Value> {
    let prefix = params.string("QueueNamePrefix")?.unwrap_or_default();
    let (urls, next) = page(call, params, |queue| queue.name.starts_with(&prefix)).await?;
    Ok(object([("QueueUrls", unless_empty(urls)), ("NextToken", next)]))
}

pub(super) async fn dead_letter_sources(call: &Call, params: &mut Params) -> Result<Value> {
    let target = call.queue(params).await?;
    let (urls, next) = page(call, params, |queue| queue.sends_dead_letters_to(&target)).await?;
    Ok(object([("queueUrls", urls.into()), ("NextToken", next)]))
}

/// The URLs of one page, and the token of the next. The token is the last name, so it works on any broker.
async fn page(
    call: &Call,
    params: &mut Params,
    keep: impl Fn(&QueueInfo) -> bool,
) -> Result<(Vec<String>, Value)> {
    let max = params.number("MaxResults", 1..=MAX_RESULTS)?;
    let after = read_token(params)?;
    let queues = call.broker.queues().catalog().list_queues(&call.ctx).await?;
    let mut rest =
        queues.iter().filter(|q| q.name.as_bytes() > after.as_slice() && is_addressable(&q.name) && keep(q));
    let listed: Vec<&QueueInfo> = rest.by_ref().take(max.unwrap_or(MAX_RESULTS) as usize).collect();
    // As in SQS, only a client that sets MaxResults gets a token.
    let last = listed.last().filter(|_| max.is_some() && rest.next().is_some());
    let next = last.map_or(Value::Null, |queue| token(queue.name.as_bytes()));
    Ok((listed.iter().map(|queue| call.endpoint.url(&queue.name)).collect(), next))
}

/// The position in the parameter `NextToken`, which is empty for the first page.
pub(super) fn read_token(params: &mut Params) -> Result<Vec<u8>> {
    let token = params.string("NextToken")?.unwrap_or_default();
    BASE64_URL_SAFE_NO_PAD.decode(&token).map_err(|_| {
        SqsError::invalid("NextToken", quoted(&token), "Must be the token of an earlier response")
    })
}

/// Null after the last page.
pub(super) fn token(position: &[u8]) -> Value {
    if position.is_empty() { Value::Null } else { BASE64_URL_SAFE_NO_PAD.encode(position).into() }
}
