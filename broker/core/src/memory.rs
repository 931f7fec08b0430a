//! The memory that a broker allows for requests and responses.

use std::sync::Arc;

use crate::{
    access::RequestContext,
    error::RequestError,
    node::Node,
    response_memory::{ResponseCharge, ResponseMemory},
};

/// A request's share of the broker's memory, returned on drop.
#[derive(Debug)]
pub struct RequestCharge(ResponseCharge);

impl RequestCharge {
    /// Marks the request as completely read. Until then, a client that stalls is disconnected when others need the memory.
    pub fn received(&mut self) {
        self.0.stop_watching();
    }
}

/// The budgets for request bodies and for responses.
pub struct Memory {
    node: Arc<Node>,
    requests: ResponseMemory,
    responses: ResponseMemory,
}

impl Memory {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self {
            requests: ResponseMemory::new(node.config().request_bytes()),
            responses: ResponseMemory::new(node.config().fetch_response_bytes()),
            node,
        }
    }

    pub(crate) fn responses(&self) -> &ResponseMemory {
        &self.responses
    }

    /// Reserves memory for a request that a front is about to read. Drop the charge before a long wait, and do not hold two.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room within `produce-wait-ms` or before the deadline.
    pub(crate) async fn reserve_request(
        &self,
        ctx: &RequestContext,
        bytes: usize,
    ) -> Result<RequestCharge, RequestError> {
        self.reserve(&self.requests, ctx, bytes).await.map(RequestCharge)
    }

    /// Reserves memory for a response that a front builds. The caller must hold no other [`ResponseCharge`].
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room within `produce-wait-ms` or before the deadline.
    pub async fn reserve_response(
        &self,
        ctx: &RequestContext,
        bytes: usize,
    ) -> Result<ResponseCharge, RequestError> {
        self.reserve(&self.responses, ctx, bytes).await
    }

    async fn reserve(
        &self,
        memory: &ResponseMemory,
        ctx: &RequestContext,
        bytes: usize,
    ) -> Result<ResponseCharge, RequestError> {
        let deadline = ctx.deadline.at_most(self.node.config().produce_wait());
        match deadline.bound(memory.wait_for(bytes)).await {
            Ok(charge) => Ok(memory.hand_over(ctx, charge)),
            Err(_) => Err(RequestError::overloaded("the broker's memory budget is exhausted")),
        }
    }
}
