//! Connects a stream's task to its front, which asks for one response at a time.

use std::time::Duration;

use futures::{StreamExt, stream::BoxStream};
use tidemill_broker_base::error::RequestError;
use tidemill_types::ErrorCode;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
};

/// A client that has not read a response for this long is disconnected.
const STALL: Duration = Duration::from_secs(300);
/// The same while other streams are waiting for memory.
const STALL_UNDER_PRESSURE: Duration = Duration::from_secs(10);

/// The responses that `task` gives to `demands`, and then its error, if it has one.
pub(super) fn responses<T: Send + 'static>(
    demands: mpsc::Sender<oneshot::Sender<T>>,
    task: JoinHandle<Result<(), RequestError>>,
) -> BoxStream<'static, Result<T, RequestError>> {
    let responses = futures::stream::unfold(Some((demands, task)), |state| async move {
        let (demands, task) = state?;
        let (demand, response) = oneshot::channel();
        if demands.send(demand).await.is_ok()
            && let Ok(response) = response.await
        {
            return Some((Ok(response), Some((demands, task))));
        }
        let end = task.await.unwrap_or_else(|e| Err(RequestError::internal("consume", &e.to_string())));
        Some((Err(end.err()?), None))
    });
    responses.fuse().boxed()
}

/// Why a task ends when its front asks for nothing more.
pub(super) fn closed() -> RequestError {
    RequestError::new(ErrorCode::NotReady, "the client closed the stream")
}

/// Ends a stream whose latest response has been unread for too long. `pressure` says whether others wait for memory.
pub(super) fn check_stall(unread_for: Duration, pressure: bool) -> Result<(), RequestError> {
    let patience = if pressure { STALL_UNDER_PRESSURE } else { STALL };
    if unread_for <= patience {
        return Ok(());
    }
    Err(RequestError::overloaded(format!("the client has not read the stream for {} s", patience.as_secs())))
}
