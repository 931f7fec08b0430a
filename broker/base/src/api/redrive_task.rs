//! How redrive tasks are stored: as settings of their source queue, so that any broker can list or cancel them.

use std::cmp::Reverse;

use serde_json::json;
use tidemill_types::{
    Settings,
    user::{Permission, ResourceKind},
};
use uuid::Uuid;

use crate::{
    access::RequestContext,
    api::{RedriveStatus, RedriveTask},
};

/// Followed by a task's id: the task as JSON. Only the task itself updates it.
const PREFIX: &str = crate::audit::groups::REDRIVE_TASK_PREFIX;
/// The id of the task that was cancelled last.
pub const CANCEL: &str = "sqs.move.cancel";
/// A task that has not reported for this long has lost its broker. One step takes at most three request timeouts.
const LOST_AFTER_MS: i64 = 120_000;
/// The failure of a task that has lost its broker.
pub const LOST: &str =
    "The broker that ran the task stopped. Start another task to move the remaining messages.";

impl RedriveStatus {
    /// Whether the task has not ended yet.
    pub fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Cancelling)
    }
}

impl RedriveTask {
    /// The task sorts after `previous` even if this broker's clock is behind.
    pub fn new(
        previous: Option<&Self>,
        destination: Option<String>,
        rate: Option<u32>,
        total: u64,
        now_ms: i64,
    ) -> Self {
        Self {
            id: Uuid::new_v4().to_string(),
            status: RedriveStatus::Running,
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

    /// Records the caller as the task's user, if the caller is a user.
    pub fn started_by(self, ctx: &RequestContext) -> Self {
        Self { user: ctx.principal.is_user().then(|| ctx.principal.name().to_owned()), ..self }
    }

    /// Only the user that started a task and administrators may list or cancel it.
    pub fn is_visible_to(&self, ctx: &RequestContext) -> bool {
        self.user.as_deref() == Some(ctx.principal.name())
            || ctx.permits(Permission::Manage, ResourceKind::Cluster, "")
    }

    /// The tasks of a queue, newest first.
    pub fn all(settings: &Settings, now_ms: i64) -> Vec<Self> {
        let stored = settings.iter().filter(|(key, _)| key.starts_with(PREFIX));
        let mut tasks: Vec<Self> = stored.filter_map(|(_, text)| serde_json::from_str(text).ok()).collect();
        for task in tasks.iter_mut().filter(|task| task.status.is_active()) {
            if now_ms.saturating_sub(task.updated_ms) > LOST_AFTER_MS {
                (task.status, task.failure) = (RedriveStatus::Failed, Some(LOST.to_owned()));
            } else if settings.get(CANCEL) == Some(&task.id) {
                task.status = RedriveStatus::Cancelling;
            }
        }
        tasks.sort_by_key(|task| Reverse(task.started_ms));
        tasks
    }

    /// The key of the setting that stores the task.
    pub fn key(&self) -> String {
        format!("{PREFIX}{}", self.id)
    }

    /// The change of the queue's settings that stores the task.
    pub fn change(&self) -> (String, Option<String>) {
        (self.key(), Some(json!(self).to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_task_is_running_until_it_is_cancelled_or_stops_reporting() {
        let stored = r#"{"id":"a","status":"RUNNING","destination":null,"rate":5,"moved":1,"total":2,"failure":null,
            "started_ms":7,"updated_ms":10}"#;
        let mut settings: Settings = [("sqs.move.task.a", stored)].into_iter().collect();
        let status = |settings: &Settings, now_ms| RedriveTask::all(settings, now_ms)[0].status;
        assert_eq!(status(&settings, 10 + LOST_AFTER_MS), RedriveStatus::Running);
        assert_eq!(status(&settings, 11 + LOST_AFTER_MS), RedriveStatus::Failed);
        settings.set("sqs.move.cancel", Some("a".to_owned()));
        assert_eq!(status(&settings, 10), RedriveStatus::Cancelling);

        let next = RedriveTask::new(RedriveTask::all(&settings, 10).first(), None, None, 0, 3);
        let (key, value) = next.change();
        settings.set(&key, value);
        assert_eq!(RedriveTask::all(&settings, 10)[0], next);
    }
}
