//! Moves a connection to the [bulk threads](crate::bulk) while it carries much to readers.
//!
//! Copying megabytes to and from sockets keeps a thread busy, and the kernel lets a busy thread wait for a processor where it would run
//! a rested one at once. So that acknowledgements stay with rested threads, such connections are driven by others. Only their bytes move
//! there: calls are served where they always are.

use std::{
    future::{Future, poll_fn},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::watched::Sent;

/// Bytes in large writes after which a connection moves; it stays while it sends as many in each [`STAY`].
pub(super) const MOVE_BYTES: usize = 4 << 20;
/// A reader that has caught up goes back after twice this: away, each of its small answers crosses threads.
const STAY: Duration = Duration::from_millis(500);

pub(super) fn threads() -> Option<On> {
    crate::bulk::handle().cloned().map(On)
}

/// Starts tasks on one runtime, whichever thread asks.
#[derive(Clone, Debug)]
pub(super) struct On(pub(super) Handle);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for On {
    fn execute(&self, task: F) {
        self.0.spawn(task);
    }
}

/// A connection that one task at a time polls.
#[derive(Clone)]
struct Life(Arc<Mutex<Option<BoxFuture<'static, ()>>>>);

impl Life {
    fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.0.lock().as_mut().map_or(Poll::Ready(()), |life| life.poll_unpin(cx))
    }
}

/// Ends the connection with the task that it came from, also in the middle of a stay: its timers are those of that runtime, and must
/// not be polled once that has ended.
struct Home(Life);

impl Drop for Home {
    fn drop(&mut self) {
        drop(self.0.0.lock().take());
    }
}

/// Polls a connection to its end: here, and on the bulk threads while `sent` says that it carries much.
pub(super) async fn drive(connection: BoxFuture<'static, ()>, sent: Sent) {
    let Some(On(bulk)) = threads() else { return connection.await };
    let home = Home(Life(Arc::new(Mutex::new(Some(connection)))));
    loop {
        let ended = poll_fn(|cx| match home.0.poll(cx) {
            Poll::Ready(()) => Poll::Ready(true),
            Poll::Pending if sent.get() >= MOVE_BYTES => Poll::Ready(false),
            Poll::Pending => Poll::Pending,
        });
        if ended.await {
            return;
        }
        match bulk.spawn(stay(home.0.clone(), sent.clone())).await {
            Ok(false) => {}
            Ok(true) => return,
            Err(error) => return tracing::error!(%error, "a connection task failed"),
        }
    }
}

/// Whether the connection ended meanwhile.
async fn stay(life: Life, sent: Sent) -> bool {
    while sent.take() >= MOVE_BYTES {
        if tokio::time::timeout(STAY, poll_fn(|cx| life.poll(cx))).await.is_ok() {
            return true;
        }
    }
    false
}
