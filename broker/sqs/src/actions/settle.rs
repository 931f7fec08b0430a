//! `DeleteMessage`, `ChangeMessageVisibility` and their batches.

use std::time::Duration;

use serde_json::Value;
use tidemill_broker_core::{
    RequestError,
    api::{QueueInfo, SettleRequest, Settlement},
    quoted,
};
use tidemill_types::ErrorCode;

use super::{Call, batch};
use crate::{
    error::{Kind, Result, SqsError},
    limits::VISIBILITY_SECONDS,
    params::Params,
};

/// Reads what to do with one message.
type Parse = fn(&mut Params) -> Result<Settlement>;

pub(super) fn delete(_: &mut Params) -> Result<Settlement> {
    Ok(Settlement::Acknowledge)
}

pub(super) fn change_visibility(params: &mut Params) -> Result<Settlement> {
    let seconds = params.number("VisibilityTimeout", VISIBILITY_SECONDS)?;
    let seconds = seconds.ok_or_else(|| SqsError::missing("VisibilityTimeout"))?;
    Ok(Settlement::Extend { lease: Some(Duration::from_secs(seconds.into())) })
}

pub(super) async fn one(call: &Call, params: &mut Params, parse: Parse) -> Result<Value> {
    let queue = call.queue(params).await?;
    batch::only(settle(call, &queue, std::slice::from_mut(params), parse).await?)
}

pub(super) async fn batch(call: &Call, params: &mut Params, parse: Parse) -> Result<Value> {
    let queue = call.queue(params).await?;
    let (ids, mut entries) = batch::entries(params)?;
    batch::output(ids, settle(call, &queue, &mut entries, parse).await?)
}

async fn settle(
    call: &Call,
    queue: &QueueInfo,
    entries: &mut [Params],
    parse: Parse,
) -> Result<Vec<Result<Value>>> {
    let item = |entry: &mut Params| {
        let handle = entry.required("ReceiptHandle")?;
        let shown = quoted(&handle);
        Ok(((handle, parse(entry)?), shown))
    };
    let (items, handles) = batch::split(entries.iter_mut().map(item).collect());
    let results = if items.is_empty() {
        Vec::new()
    } else {
        let request = SettleRequest {
            queue: queue.name.clone(),
            items,
            visibility_rules: true,
            ..SettleRequest::default()
        };
        call.broker.queues().consumers().settle_messages(&call.ctx, request).await?
    };
    let outcomes = batch::join(handles, results.into_iter().map(Ok).collect()).map(|outcome| {
        let (handle, result) = outcome?;
        result.or_else(|error| translate(error, &handle, queue.fifo)).map(|()| Value::Null)
    });
    Ok(outcomes.collect())
}

fn translate(error: RequestError, handle: &str, fifo: bool) -> Result<()> {
    let is_gone = error.details().extra.iter().any(|(key, value)| key == "settled" && value == "true");
    let invalid = |reason: &str| Err(SqsError::invalid("ReceiptHandle", handle, reason));
    match error.code() {
        ErrorCode::InvalidReceipt => {
            let message =
                format!("The input receipt handle {handle} is not a valid receipt handle for this queue.");
            Err(SqsError::new(Kind::ReceiptHandleIsInvalid, message))
        }
        ErrorCode::ReceiptExpired if is_gone => invalid("Message does not exist"),
        ErrorCode::ReceiptExpired if fifo => invalid("The receipt handle has expired"),
        // A standard queue of SQS reports success for a handle whose visibility timeout has passed.
        ErrorCode::ReceiptExpired => Ok(()),
        _ => Err(error.into()),
    }
}
