//! Names that one controller announces to the others.

use futures::{Stream, stream};
use tokio::sync::broadcast::{Sender, error::RecvError};

/// Each name that is sent from now on, or `None` in place of names that were missed.
pub(super) fn names(sender: &Sender<String>) -> impl Stream<Item = Option<String>> + Send + use<> {
    stream::unfold(sender.subscribe(), |mut receiver| async move {
        match receiver.recv().await {
            Ok(name) => Some((Some(name), receiver)),
            Err(RecvError::Lagged(_)) => Some((None, receiver)),
            Err(RecvError::Closed) => None,
        }
    })
}
