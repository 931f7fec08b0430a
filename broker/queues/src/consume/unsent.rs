//! Returns the messages of a receive that never reached its caller.

use std::sync::Arc;

use tidemill_broker_base::node::Node;
use tidemill_types::GroupName;
use tokio::{runtime::Handle, sync::Semaphore};

use crate::{
    calls::{QueueCalls, requests::GiveBack},
    step::step_context,
};

/// The most receives whose leases are being undone at once. The leases of further ones run out.
const MAX_UNDOING: usize = 4_096;

/// Undoes leases in the background.
pub(super) struct Undoer {
    node: Arc<Node>,
    calls: Arc<QueueCalls>,
    slots: Arc<Semaphore>,
}

impl Undoer {
    pub(super) fn new(node: Arc<Node>, calls: Arc<QueueCalls>) -> Self {
        Self { node, calls, slots: Arc::new(Semaphore::new(MAX_UNDOING)) }
    }

    /// Create it before the receive starts, because a forwarded one can be cancelled while its response is on the way. No
    /// other receive may use `attempt`.
    pub(super) fn guard(self: &Arc<Self>, queue: &GroupName, attempt: u64) -> UnsentLeases {
        UnsentLeases(Some((self.clone(), queue.clone(), attempt)))
    }

    fn undo(self: Arc<Self>, queue: GroupName, attempt: u64) {
        let (Ok(runtime), Ok(slot)) = (Handle::try_current(), self.slots.clone().try_acquire_owned()) else {
            tracing::debug!(%queue, "cannot undo the leases of a cancelled receive; they will run out");
            return;
        };
        runtime.spawn(async move {
            let (ctx, _slot) = (step_context(), slot);
            let call = self.calls.call_queue(&ctx, &queue, GiveBack(attempt));
            if let Some(Err(error)) = self.node.stopping().run_until_cancelled(call).await {
                tracing::debug!(%queue, %error, "cannot undo the leases of a cancelled receive; they will run out");
            }
        });
    }
}

/// The leases of one receive. Dropping it makes their messages available again, and their delivery does not count.
#[derive(Default)]
#[must_use]
pub struct UnsentLeases(Option<(Arc<Undoer>, GroupName, u64)>);

impl UnsentLeases {
    /// Keeps the leases. Call it before the client can have the complete response, because it may then work on the messages.
    pub fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for UnsentLeases {
    fn drop(&mut self) {
        if let Some((undoer, queue, attempt)) = self.0.take() {
            undoer.undo(queue, attempt);
        }
    }
}
