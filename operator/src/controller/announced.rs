//! Changes that one task announces to the controllers.

use futures::{Stream, stream};
use tokio::sync::broadcast::{Sender, error::RecvError};

/// Each value that is sent from now on, or `None` in place of values that were missed.
pub(super) fn each<T>(sender: &Sender<T>) -> impl Stream<Item = Option<T>> + Send + use<T>
where
    T: Clone + Send + 'static,
{
    stream::unfold(sender.subscribe(), |mut receiver| async move {
        match receiver.recv().await {
            Ok(value) => Some((Some(value), receiver)),
            Err(RecvError::Lagged(_)) => Some((None, receiver)),
            Err(RecvError::Closed) => None,
        }
    })
}
