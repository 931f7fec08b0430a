//! `StartMessageMoveTask`, `CancelMessageMoveTask` and `ListMessageMoveTasks`.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use tidemill_broker_core::{
    api::{MAX_REDRIVE_TASKS, QueueInfo, RedriveDestination, RedriveError, RedriveStatus, RedriveTask},
    quoted,
};

use super::{Call, object};
use crate::{
    address::name_in_arn,
    error::{Kind, Result, SqsError},
    params::Params,
};

const MAX_RATE: u32 = 500;

pub(super) async fn start(call: &Call, params: &mut Params) -> Result<Value> {
    let source_arn = params.required("SourceArn")?;
    let destination = params.string("DestinationArn")?.filter(|arn| !arn.is_empty());
    let rate = params.number("MaxNumberOfMessagesPerSecond", 1..=MAX_RATE)?;
    let source = queue(call, "SourceArn", &source_arn).await?;
    let translate = |error| start_error(error, &source_arn, destination.as_deref().unwrap_or_default());
    let queues = call.broker.queues();
    let from = queues.admin().redrive_source(&call.ctx, &source).await.map_err(translate)?;
    let mut to = None;
    if let Some(arn) = &destination {
        let target = queue(&call.for_destination(), "DestinationArn", arn).await?;
        to = Some(RedriveDestination { queue: target, label: arn.clone() });
    }
    let task = queues
        .admin()
        .start_redrive_task(&call.ctx, from, to, rate, call.tokens.clone())
        .await
        .map_err(translate)?;
    Ok(json!({ "TaskHandle": handle(&source, &task) }))
}

fn start_error(error: RedriveError, source_arn: &str, destination_arn: &str) -> SqsError {
    let (parameter, arn, reason) = match error {
        RedriveError::NotDeadLetterQueue => {
            ("SourceArn", source_arn, "Source queue must be configured as a Dead Letter Queue")
        }
        RedriveError::InvalidDestination => {
            ("DestinationArn", destination_arn, "Must be another queue of the same type")
        }
        RedriveError::AlreadyRunning => (
            "SourceArn",
            source_arn,
            "There is already a task running. Only one active task is allowed for each source queue",
        ),
        RedriveError::Request(error) => return error.into(),
    };
    SqsError::invalid(parameter, quoted(arn), reason)
}

pub(super) async fn cancel(call: &Call, params: &mut Params) -> Result<Value> {
    let given = params.required("TaskHandle")?;
    let not_found = || SqsError::new(Kind::ResourceNotFound, "No running task has this TaskHandle.");
    let decoded = BASE64_URL_SAFE_NO_PAD.decode(&given).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let (name, id) = decoded.as_deref().and_then(|text| text.split_once(' ')).ok_or_else(not_found)?;
    let source = call.queue_at(&call.endpoint.arn(name)).await?.ok_or_else(not_found)?;
    let task = call
        .broker
        .queues()
        .admin()
        .cancel_redrive_task(&call.ctx, &source, id)
        .await?
        .ok_or_else(not_found)?;
    Ok(json!({ "ApproximateNumberOfMessagesMoved": task.moved }))
}

pub(super) async fn list(call: &Call, params: &mut Params) -> Result<Value> {
    let arn = params.required("SourceArn")?;
    let max = params.number("MaxResults", 1..=MAX_REDRIVE_TASKS)?.unwrap_or(1);
    let source = queue(call, "SourceArn", &arn).await?;
    let entry = |task: RedriveTask| {
        object([
            ("TaskHandle", (task.status == RedriveStatus::Running).then(|| handle(&source, &task)).into()),
            ("Status", json!(task.status)),
            ("SourceArn", arn.as_str().into()),
            ("DestinationArn", task.destination.into()),
            ("MaxNumberOfMessagesPerSecond", task.rate.into()),
            ("ApproximateNumberOfMessagesMoved", task.moved.into()),
            ("ApproximateNumberOfMessagesToMove", task.total.into()),
            ("FailureReason", task.failure.into()),
            ("StartedTimestamp", task.started_ms.into()),
        ])
    };
    let tasks = call.broker.queues().admin().redrive_tasks(&call.ctx, &source);
    let results: Vec<Value> = tasks.into_iter().take(max as usize).map(entry).collect();
    Ok(json!({ "Results": results }))
}

async fn queue(call: &Call, parameter: &str, arn: &str) -> Result<QueueInfo> {
    if name_in_arn(arn).is_none() {
        return Err(SqsError::invalid(parameter, quoted(arn), "Must be the ARN of a queue"));
    }
    call.queue_at(arn).await?.ok_or_else(|| {
        let message = format!("The resource that you specified for the {parameter} parameter doesn't exist.");
        SqsError::new(Kind::ResourceNotFound, message)
    })
}

fn handle(source: &QueueInfo, task: &RedriveTask) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(format!("{} {}", source.name, task.id))
}
