//! The memory that a broker allows for requests and responses.

use std::sync::Arc;

use futures::future::BoxFuture;

use crate::{
    access::RequestContext,
    budget::{Budget, Charge},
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
    /// For requests with so many items that they take far more memory than their bodies.
    decoded: ResponseMemory,
    responses: ResponseMemory,
    /// For the responses of mirrors' sources. It is apart, so that a slow source keeps no client waiting.
    sources: Budget,
}

impl Memory {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self {
            requests: ResponseMemory::new(node.config().request_bytes()),
            decoded: ResponseMemory::new(node.config().request_bytes()),
            responses: ResponseMemory::new(node.config().fetch_response_bytes()),
            sources: Budget::new(node.config().request_bytes()),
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

    /// The most memory that the items of one request may take. Beyond a quarter of this, it runs alone.
    pub(crate) fn max_decoded_bytes(&self) -> usize {
        usize::try_from(self.node.config().memory_bytes / 2).unwrap_or(usize::MAX)
    }

    pub(crate) async fn reserve_decoded(
        &self,
        ctx: &RequestContext,
        bytes: usize,
    ) -> Result<RequestCharge, RequestError> {
        self.reserve(&self.decoded, ctx, bytes).await.map(RequestCharge)
    }

    pub(crate) fn try_reserve_decoded(&self, bytes: usize) -> Result<RequestCharge, RequestError> {
        let mut charge = Charge::default();
        if !self.decoded.budget.try_resize(&mut charge, bytes) {
            return Err(RequestError::overloaded(
                "other requests with very many items use the broker's memory",
            ));
        }
        Ok(RequestCharge(ResponseCharge::unwatched(charge)))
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

    /// Waits for the memory of a response that a mirror is about to read from its source. The caller must hold no other such charge.
    pub fn reserve_source_response(&self, bytes: usize) -> BoxFuture<'_, ResponseCharge> {
        Box::pin(async move { ResponseCharge::unwatched(self.sources.charge(bytes).await) })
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tidemill_types::ErrorCode;
    use tokio::time::Instant;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::{
        config::BrokerConfig,
        deadline::Deadline,
        node::test_support::{node, system},
    };

    /// 100 bytes each for requests and responses, and a wait of at most 10 seconds.
    fn memory() -> Memory {
        Memory::new(node(BrokerConfig {
            memory_bytes: 800,
            produce_wait_ms: 10_000,
            ..BrokerConfig::default()
        }))
    }

    #[tokio::test(start_paused = true)]
    async fn requests_and_responses_each_get_an_eighth_of_the_memory() {
        let (memory, ctx) = (memory(), system());
        let request = memory.reserve_request(&ctx, 60).await.unwrap();
        let _other_request = memory.reserve_request(&ctx, 40).await.unwrap();
        assert_eq!(memory.reserve_request(&ctx, 1).await.unwrap_err().code(), ErrorCode::Overloaded);

        let _response = memory.reserve_response(&ctx, 60).await.unwrap();
        let _other_response = memory.reserve_response(&ctx, 40).await.unwrap();
        assert_eq!(memory.reserve_response(&ctx, 1).await.unwrap_err().code(), ErrorCode::Overloaded);

        drop(request);
        assert!(memory.reserve_request(&ctx, 60).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn the_responses_of_sources_wait_for_each_other_but_keep_no_client_waiting() {
        let memory = memory();
        let first = memory.reserve_source_response(60).await;
        let mut second = memory.reserve_source_response(41);
        assert!(futures::poll!(&mut second).is_pending());
        assert!(memory.reserve_request(&system(), 100).await.is_ok());
        drop(first);
        assert!(futures::poll!(&mut second).is_ready());
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_with_very_many_items_runs_alone() {
        let memory = memory();
        let _body = memory.reserve_request(&system(), 100).await.unwrap();
        let items = memory.try_reserve_decoded(memory.max_decoded_bytes()).unwrap();
        assert_eq!(memory.try_reserve_decoded(1).unwrap_err().code(), ErrorCode::Overloaded);
        assert_eq!(memory.reserve_decoded(&system(), 1).await.unwrap_err().code(), ErrorCode::Overloaded);
        drop(items);
        assert!(memory.try_reserve_decoded(1).is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_reservation_waits_until_the_configured_limit_or_an_earlier_deadline() {
        let memory = memory();
        let _all = memory.reserve_request(&system(), 100).await.unwrap();
        for (deadline_secs, waited_secs) in [(60, 10), (2, 2)] {
            let ctx = RequestContext::system(Deadline::within(Duration::from_secs(deadline_secs)));
            let start = Instant::now();
            assert_eq!(memory.reserve_request(&ctx, 1).await.unwrap_err().code(), ErrorCode::Overloaded);
            assert_eq!(start.elapsed().as_secs(), waited_secs);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_client_with_an_incomplete_request_is_disconnected_when_memory_runs_out() {
        let memory = memory();
        let client =
            |closed: &CancellationToken| RequestContext { disconnect: Some(closed.clone()), ..system() };
        let (stalled, finished) = (CancellationToken::new(), CancellationToken::new());
        let _incomplete = memory.reserve_request(&client(&stalled), 50).await.unwrap();
        let mut complete = memory.reserve_request(&client(&finished), 50).await.unwrap();
        complete.received();

        assert_eq!(memory.reserve_request(&system(), 1).await.unwrap_err().code(), ErrorCode::Overloaded);
        assert!(stalled.is_cancelled());
        assert!(!finished.is_cancelled());
    }
}
