//! `Publish` and `PublishBatch`.

use std::sync::Arc;

use serde_json::{Value, json};
use tidemill_broker_core::{
    PublishEvents, RequestError,
    api::exchanges::{ExchangeName, ExchangeRecord, PublishEvent, PublishOutcome},
    quoted,
};
use tidemill_types::user::{Permission, ResourceKind};

use super::{arn, attributes::max_message_bytes, message::Message, topics};
use crate::{
    actions::{Call, batch},
    error::{Kind, Result, SqsError},
    params::Params,
};

pub(super) async fn one(call: &Call, params: &mut Params) -> Result<Value> {
    if let Some(number) = params.string("PhoneNumber")? {
        return Err(SqsError::invalid("PhoneNumber", quoted(&number), "Only topics are supported"));
    }
    let is_target = params.0.contains_key("TargetArn") && !params.0.contains_key("TopicArn");
    let topic = find(call, &arn::topic(params, if is_target { "TargetArn" } else { "TopicArn" })?).await?;
    let (message, max) = (Message::parse(params)?, max_message_bytes(&topic.config.settings));
    if message.size > max {
        let reason = format!("Message too long: it must have at most {max} bytes, including its attributes");
        return Err(SqsError::invalid("Message", format!("of {} bytes", message.size), reason));
    }
    batch::only(publish(call, &topic.name, vec![Ok(message)]).await)
}

pub(super) async fn batch(call: &Call, params: &mut Params) -> Result<Value> {
    let topic = find(call, &arn::topic(params, "TopicArn")?).await?;
    let (ids, mut entries) = batch::entries(params)?;
    let messages: Vec<_> = entries.iter_mut().map(Message::parse).collect();
    let size: usize = messages.iter().flatten().map(|message| message.size).sum();
    let max = max_message_bytes(&topic.config.settings);
    if size > max {
        let message =
            format!("Batch requests cannot be longer than {max} bytes. You have sent {size} bytes.");
        return Err(SqsError::new(Kind::SnsBatchRequestTooLong, message));
    }
    let mut output = batch::output(ids, publish(call, &topic.name, messages).await)?;
    // Unlike SQS, SNS always returns both lists.
    if output["Failed"].is_null() {
        output["Failed"] = json!([]);
    }
    Ok(output)
}

/// Asks the quorum only if this broker does not know the topic.
async fn find(call: &Call, name: &ExchangeName) -> Result<Arc<ExchangeRecord>> {
    call.ctx.require(Permission::Write, ResourceKind::Exchange, name.as_str())?;
    match call.broker.exchanges().find_exchange(&call.ctx, name.as_str()) {
        Some(record) if topics::is_topic(&record) => Ok(record),
        _ => Ok(topics::find(call, name).await?.record),
    }
}

/// Returns one result for each message. Every queue stores them in this order.
async fn publish(call: &Call, topic: &ExchangeName, messages: Vec<Result<Message>>) -> Vec<Result<Value>> {
    let (mut publisher, mut events) = call.broker.exchanges().publisher();
    publisher.set_told(false);
    // As in SNS, one subscriber does not fail the request. The SDK would retry, and duplicate the other copies.
    publisher.skip_refusals();
    let mut accepted = Vec::new();
    for message in messages {
        accepted.push(match message.map(|message| message.encode(call, topic)) {
            Ok((routed, id)) => publisher
                .publish(&call.ctx, routed)
                .await
                .map(|sequence| (sequence, id))
                .map_err(SqsError::from),
            Err(error) => Err(error),
        });
    }
    let mut results = Vec::new();
    for message in accepted {
        let result = match message {
            Ok((sequence, id)) => {
                stored(call, &mut events, sequence).await.map(|()| json!({ "MessageId": id }))
            }
            Err(error) => Err(error),
        };
        results.push(result.map_err(SqsError::for_sns));
    }
    // The client gets an error for each message that is still unfinished.
    publisher.set_told(true);
    results
}

/// Waits for the outcome of the message with this number. As in SNS, one that reaches no subscription succeeds.
async fn stored(call: &Call, events: &mut PublishEvents, number: u64) -> Result<()> {
    while let Ok(Some(event)) = call.ctx.deadline.bound(events.recv()).await {
        if let PublishEvent::Finished { sequence, outcome } = event
            && sequence == number
        {
            return match outcome {
                PublishOutcome::Confirmed | PublishOutcome::Unroutable => Ok(()),
                PublishOutcome::Refused(error) => Err(error.into()),
            };
        }
    }
    Err(RequestError::deadline_unknown().into())
}
