//! Moving messages out of a dead-letter queue, at once or by a task in the background.

use serde::{Deserialize, Serialize};

use super::QueueInfo;
use crate::error::RequestError;

/// How many redrive tasks are kept for each queue.
pub const MAX_REDRIVE_TASKS: u32 = 10;

/// The result of a redrive. Brokers send it to each other, so the order of the fields is the format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redriven {
    /// The messages that have moved.
    pub moved: u64,
    /// The time ran out before the end of the queue.
    pub unfinished: bool,
    /// The dead letters of the consumer group that cannot return to it.
    pub refused: u64,
    /// Why the first of those cannot.
    pub refusal: Option<String>,
}

impl Redriven {
    /// Counts dead letters that cannot return. Only the first reason is kept.
    pub fn refuse(&mut self, count: u64, why: String) {
        self.refused += count;
        self.refusal.get_or_insert(why);
    }
}

/// A queue that `QueueAdmin::redrive_source` has accepted as the source of a redrive task.
#[derive(Clone, Copy, Debug)]
pub struct RedriveSource<'a>(pub &'a QueueInfo);

/// Why a redrive task was not started.
#[derive(Debug, thiserror::Error)]
pub enum RedriveError {
    /// No queue that the caller may describe moves its dead letters to the source.
    #[error("the source is not a dead-letter queue")]
    NotDeadLetterQueue,
    /// The destination is the source, or only one of the two is a FIFO queue.
    #[error("the destination is not another queue of the same type")]
    InvalidDestination,
    /// The source already has an active task.
    #[error("the source already has an active redrive task")]
    AlreadyRunning,
    /// The request was denied or failed.
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// Where a redrive task moves messages.
#[derive(Clone, Debug)]
pub struct RedriveDestination {
    /// The queue.
    pub queue: QueueInfo,
    /// The queue as the client named it. It is stored as [`RedriveTask::destination`].
    pub label: String,
}

/// The state of a [`RedriveTask`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum RedriveStatus {
    /// It moves messages.
    Running,
    /// It was asked to stop and has not stopped yet.
    Cancelling,
    /// It moved all messages.
    Completed,
    /// It stopped on request.
    Cancelled,
    /// It stopped for the reason in [`RedriveTask::failure`].
    Failed,
}

/// A redrive task, as it is stored in the settings of its source queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedriveTask {
    /// A UUID.
    pub id: String,
    /// Its state.
    pub status: RedriveStatus,
    /// The label of its destination. Without one, each message returns to the queue that it came from.
    pub destination: Option<String>,
    /// Messages per second.
    pub rate: Option<u32>,
    /// The messages moved so far.
    pub moved: u64,
    /// The messages at the start. The task moves no more, so it ends even if they keep coming back.
    pub total: u64,
    /// Why it failed, or which grant a running task waits for.
    pub failure: Option<String>,
    /// When it started, in milliseconds since the Unix epoch.
    pub started_ms: i64,
    /// When it last reported, in milliseconds since the Unix epoch.
    pub updated_ms: i64,
    /// The user that started it, unless the listener is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
}
