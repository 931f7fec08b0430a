//! A task that moves messages out of a dead-letter queue.
//!
//! It runs on the broker that started it. Its progress is a setting of the queue, so that any broker can list or cancel it.
//! It acts as the user that started it, and stops when that user's credentials expire or it loses any access.

use std::{cmp::Reverse, time::Duration};

use serde::{Deserialize, Serialize};
use serde_json::json;
use tidemill_broker_core::{Deadline, RequestContext, api::QueueInfo};
use tidemill_types::{
    Settings,
    user::{Permission, ResourceKind},
};
use tokio::time::Instant;
use uuid::Uuid;

use super::{Call, now_ms};
use crate::{
    address::name_in_arn,
    error::{Kind, Result, SqsError},
    queue_attributes::Change,
    service::ACTION_TIMEOUT,
};

/// Followed by a task's id: the task as JSON. Only the task itself updates it.
const PREFIX: &str = "sqs.move.task.";
/// The id of the task that was cancelled last.
pub(super) const CANCEL: &str = "sqs.move.cancel";
/// Messages that a task without a rate moves between two checks for a cancellation.
const STEP: u32 = 1_000;
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// A task that has not reported for this long has lost its broker or its rights. One step takes at most three action timeouts.
const LOST_AFTER_MS: i64 = 120_000;
const BROKER_STOPPED: &str =
    "The broker that ran the task stopped. Start another task to move the remaining messages.";
const LOST: &str = "The broker that ran the task stopped, or the access of the user that started it changed or expired. \
                    Start another task to move the remaining messages.";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Status {
    Running,
    Cancelling,
    Completed,
    Cancelled,
    Failed,
}

impl Status {
    pub(super) fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Cancelling)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Task {
    pub(super) id: String,
    pub(super) status: Status,
    /// An ARN. Without one, each message returns to the queue that it came from.
    pub(super) destination: Option<String>,
    /// Messages per second.
    pub(super) rate: Option<u32>,
    pub(super) moved: u64,
    /// The messages at the start. The task moves no more, so it ends even if they keep coming back.
    pub(super) total: u64,
    pub(super) failure: Option<String>,
    pub(super) started_ms: i64,
    updated_ms: i64,
    /// The user that started it, unless the listener is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    user: Option<String>,
}

impl Task {
    /// The task sorts after `previous` even if this broker's clock is behind.
    pub(super) fn new(
        previous: Option<&Self>,
        destination: Option<String>,
        rate: Option<u32>,
        total: u64,
        now_ms: i64,
    ) -> Self {
        Self {
            id: Uuid::new_v4().to_string(),
            status: Status::Running,
            destination,
            rate,
            moved: 0,
            total,
            failure: None,
            started_ms: previous.map_or(now_ms, |task| now_ms.max(task.started_ms.saturating_add(1))),
            updated_ms: now_ms,
            user: None,
        }
    }

    pub(super) fn started_by(self, ctx: &RequestContext) -> Self {
        Self { user: ctx.principal.is_user().then(|| ctx.principal.name().to_owned()), ..self }
    }

    /// Only the user that started a task and administrators may list or cancel it.
    pub(super) fn is_visible_to(&self, ctx: &RequestContext) -> bool {
        self.user.as_deref() == Some(ctx.principal.name())
            || ctx.permits(Permission::Manage, ResourceKind::Cluster, "")
    }

    /// The tasks of a queue, newest first.
    pub(super) fn all(settings: &Settings, now_ms: i64) -> Vec<Self> {
        let stored = settings.iter().filter(|(key, _)| key.starts_with(PREFIX));
        let mut tasks: Vec<Self> = stored.filter_map(|(_, text)| serde_json::from_str(text).ok()).collect();
        for task in tasks.iter_mut().filter(|task| task.status.is_active()) {
            if now_ms.saturating_sub(task.updated_ms) > LOST_AFTER_MS {
                (task.status, task.failure) = (Status::Failed, Some(LOST.to_owned()));
            } else if settings.get(CANCEL) == Some(&task.id) {
                task.status = Status::Cancelling;
            }
        }
        tasks.sort_by_key(|task| Reverse(task.started_ms));
        tasks
    }

    pub(super) fn key(&self) -> String {
        format!("{PREFIX}{}", self.id)
    }

    pub(super) fn change(&self) -> Change {
        (self.key(), Some(json!(self).to_string()))
    }

    /// Runs the task to its end, and records that.
    pub(super) async fn run(mut self, mut call: Call, source: QueueInfo) {
        call.ctx.disconnect = None;
        let work = async {
            match self.work(&call, &source).await {
                Ok(None) => return Ok(()),
                Ok(Some(status)) => self.status = status,
                Err(error) => (self.status, self.failure) = (Status::Failed, Some(error.message)),
            }
            self.report(&call, &source).await
        };
        tokio::select! {
            biased;
            reason = call.ctx.principal.ended() => {
                tracing::info!(%reason, queue = source.name, "an SQS move task stopped with its user's access");
            }
            ended = call.tokens.stopped.run_until_cancelled(work) => {
                if let Some(Err(error)) = ended {
                    tracing::warn!(%error, queue = source.name, "cannot record the end of an SQS move task");
                }
            }
        }
    }

    /// Returns the final status, or `None` if the queue was deleted.
    async fn work(&mut self, call: &Call, source: &QueueInfo) -> Result<Option<Status>> {
        let mut reported = Instant::now();
        loop {
            let began = Instant::now();
            let current =
                match call.broker.queue_info(&fresh(call), &source.name).await.map_err(SqsError::from) {
                    Ok(current) if current.created_ms == source.created_ms => current,
                    Err(error) if error.kind != Kind::QueueDoesNotExist => return Err(error),
                    _ => return Ok(None),
                };
            if current.settings.get(CANCEL) == Some(&self.id) {
                return Ok(Some(Status::Cancelled));
            }
            if call.tokens.drain.is_cancelled() {
                return Err(SqsError::new(Kind::ServiceUnavailable, BROKER_STOPPED));
            }
            let step = self.total.saturating_sub(self.moved).min(self.rate.unwrap_or(STEP).into());
            let destination = self.destination.as_deref().and_then(name_in_arn);
            let moved = match step {
                0 => 0,
                _ => call.broker.redrive_queue(&fresh(call), &source.name, destination, Some(step)).await?,
            };
            self.moved += moved;
            if moved == 0 || self.moved >= self.total {
                return Ok(Some(Status::Completed));
            }
            if reported.elapsed() >= REPORT_INTERVAL {
                self.report(call, source).await?;
                reported = Instant::now();
            }
            if self.rate.is_some() {
                call.tokens
                    .drain
                    .run_until_cancelled(tokio::time::sleep_until(began + Duration::from_secs(1)))
                    .await;
            }
        }
    }

    async fn report(&mut self, call: &Call, source: &QueueInfo) -> Result<()> {
        self.updated_ms = now_ms();
        call.broker.configure_queue(&fresh(call), &source.name, &[self.change()]).await?;
        Ok(())
    }
}

/// The context of the request that started the task, with a new deadline.
fn fresh(call: &Call) -> RequestContext {
    call.ctx.with_deadline(Deadline::within(ACTION_TIMEOUT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_task_is_running_until_it_is_cancelled_or_stops_reporting() {
        let stored = r#"{"id":"a","status":"RUNNING","destination":null,"rate":5,"moved":1,"total":2,"failure":null,
            "started_ms":7,"updated_ms":10}"#;
        let mut settings: Settings = [("sqs.move.task.a", stored)].into_iter().collect();
        let status = |settings: &Settings, now_ms| Task::all(settings, now_ms)[0].status;
        assert_eq!(status(&settings, 10 + LOST_AFTER_MS), Status::Running);
        assert_eq!(status(&settings, 11 + LOST_AFTER_MS), Status::Failed);
        settings.set("sqs.move.cancel", Some("a".to_owned()));
        assert_eq!(status(&settings, 10), Status::Cancelling);

        let next = Task::new(Task::all(&settings, 10).first(), None, None, 0, 3);
        let (key, value) = next.change();
        settings.set(&key, value);
        assert_eq!(Task::all(&settings, 10)[0], next);
    }
}
