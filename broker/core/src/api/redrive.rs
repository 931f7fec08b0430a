//! Tasks that move messages out of a dead-letter queue in the background.

use serde::{Deserialize, Serialize};

/// How many redrive tasks are kept for each queue.
pub const MAX_REDRIVE_TASKS: u32 = 10;

/// Where a redrive task moves messages.
#[derive(Clone, Debug)]
pub struct RedriveDestination {
    /// The queue's name.
    pub queue: String,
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
    /// Why it failed.
    pub failure: Option<String>,
    /// When it started, in milliseconds since the Unix epoch.
    pub started_ms: i64,
    pub(crate) updated_ms: i64,
    /// The user that started it, unless the listener is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
}
