//! Tells a queue's coordinator about the streams of named workers. A worker whose handlers all hang sends no request, so only
//! its own broker knows that it is there.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext},
    error::RequestError,
};
use tidemill_types::{GroupName, text::label};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Consumers;
use crate::{
    bounds::STREAM_NOTE_INTERVAL,
    calls::{QueueCalls, requests::NoteStream},
    catalog::grants::authorize_reader,
    step::step_context,
};

/// A worker's name is cut to this length.
pub(super) const MAX_NAME_BYTES: usize = 128;

/// Lists a worker in its queue's description until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct WorkerPresence {
    _ends: DropGuard,
}

impl Consumers {
    /// Lists a worker by its name while it has a stream open. The name is cut to 128 bytes, and control characters become spaces.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, or the caller may not receive from it.
    pub fn list_worker<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<WorkerPresence, RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Read, queue)?;
            let queue = self.catalog.find_queue(ctx, queue).await?;
            authorize_reader(ctx, &queue)?;
            let (worker, stream) = (label(name, MAX_NAME_BYTES), self.catalog.unique_number());
            let (note, ended) = (NoteStream { worker, stream, is_open: true }, CancellationToken::new());
            let notes = Box::pin(send_notes(self.calls.clone(), queue.name().clone(), note, ended.clone()));
            tokio::spawn(self.node.stopping().clone().run_until_cancelled_owned(notes));
            Ok(WorkerPresence { _ends: ended.drop_guard() })
        })
    }
}

/// The notes are repeated, because a new coordinator knows no worker.
async fn send_notes(
    calls: Arc<QueueCalls>,
    queue: GroupName,
    mut note: NoteStream,
    ended: CancellationToken,
) {
    loop {
        if let Err(error) = calls.call_queue(&step_context(), &queue, note.clone()).await {
            tracing::debug!(%queue, %error, "cannot update the list of a queue's workers");
        }
        if !note.is_open {
            return;
        }
        note.is_open = tokio::time::timeout(STREAM_NOTE_INTERVAL, ended.cancelled()).await.is_err();
    }
}
