//! What the writes of one request have in common, so that it is not done again for each partition.

use std::{future::poll_fn, pin::pin, task::Poll};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::RequestContext,
    api::{Flow, ProduceRequest},
    error::RequestError,
    metadata::LastTopic,
};
use tidemill_memory::Prepayment;

use super::{LengthCheck, PendingWrite, Writes};

/// The topic, the grant and the memory that the writes of one request share. It serves one caller only. Drop it once they are
/// submitted.
pub struct WriteGroup {
    pub(super) topic: Mutex<LastTopic>,
    pub(super) memory: Prepayment,
}

impl WriteGroup {
    fn forget(&self) {
        *self.topic.lock() = LastTopic::default();
        self.memory.release();
    }
}

impl Writes {
    /// A group for writes whose batches have these sizes.
    #[must_use]
    pub fn new_group(&self, sizes: impl Iterator<Item = usize>) -> WriteGroup {
        let memory = Prepayment::new(self.node.pools().writes.clone(), sizes);
        WriteGroup { topic: Mutex::default(), memory }
    }

    /// As [`Self::submit_produce`], for one of the writes of `group`.
    ///
    /// # Errors
    /// As [`Self::submit_produce`].
    pub fn submit_in_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a WriteGroup,
        request: ProduceRequest,
        flow: Flow,
    ) -> BoxFuture<'a, Result<PendingWrite, RequestError>> {
        Box::pin(async move {
            let mut write = pin!(self.write(ctx, request, flow, LengthCheck::of(ctx), None, Some(group)));
            let mut is_immediate = true;
            let result = poll_fn(|cx| {
                let poll = write.as_mut().poll(cx);
                is_immediate &= matches!(poll, Poll::Ready(Ok(_)));
                // A request that waits, or may be retried, keeps no memory for later writes and checks its grant again.
                if !is_immediate {
                    group.forget();
                }
                poll
            });
            result.await.inspect_err(|_| self.count_append(None))
        })
    }
}
