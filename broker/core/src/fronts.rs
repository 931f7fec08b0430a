//! Fronts other than the primary one: how they start and stop with the broker, and how they charge its memory.

use futures::{FutureExt, future::BoxFuture};
use tidemill_runtime::{Metrics, Supervisor};
use tokio_util::task::TaskTracker;

use crate::{
    broker::{Broker, BrokerSlot},
    context::RequestContext,
    error::RequestError,
    lifecycle::{Frontend, StopTokens},
    response_memory::{ResponseCharge, ResponseMemory},
};

/// What a [`Front`] gets from the broker that it serves.
#[derive(Clone)]
pub struct FrontContext {
    /// Holds the broker while it serves.
    pub slot: BrokerSlot,
    /// The stages of the broker's shutdown.
    pub tokens: StopTokens,
    /// The registry of the process.
    pub metrics: Metrics,
}

/// A server for another protocol on the same [`Broker`] as the primary front.
pub struct Front {
    name: &'static str,
    serve: Box<dyn FnOnce(FrontContext) -> BoxFuture<'static, ()> + Send>,
}

impl Front {
    /// `serve` accepts connections until [`StopTokens::close_server`], finishes its requests and returns. The broker drops it
    /// if that takes too long, or if the broker stops without draining.
    pub fn new<F>(name: &'static str, serve: impl FnOnce(FrontContext) -> F + Send + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        Self { name, serve: Box::new(|context| serve(context).boxed()) }
    }
}

/// The primary front and the other fronts as one [`Frontend`].
pub struct Fronts<F> {
    primary: F,
    others: TaskTracker,
}

impl<F: Frontend> Fronts<F> {
    /// Starts `others` under `tasks`.
    pub fn start(primary: F, others: Vec<Front>, context: &FrontContext, tasks: &Supervisor) -> Self {
        let tracker = TaskTracker::new();
        for front in others {
            tasks.spawn_until_stop(front.name, tracker.track_future((front.serve)(context.clone())));
        }
        tracker.close();
        Self { primary, others: tracker }
    }
}

impl<F: Frontend> Frontend for Fronts<F> {
    fn set_serving(&self, serving: bool) -> BoxFuture<'_, ()> {
        self.primary.set_serving(serving)
    }

    fn closed(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.primary.closed().await;
            self.others.wait().await;
        })
    }
}

/// A request's share of the broker's memory, returned on drop.
#[derive(Debug)]
pub struct RequestCharge(ResponseCharge);

impl RequestCharge {
    /// Marks the request as completely read. Until then, a client that stalls is disconnected when others need the memory.
    pub fn received(&mut self) {
        self.0.stop_watching();
    }
}

impl Broker {
    /// Reserves memory for a request that a front is about to read. Drop the charge before a long wait, and do not hold two.
    ///
    /// # Errors
    /// `OVERLOADED` if there is no room within `produce-wait-ms` or before the deadline.
    pub async fn reserve_request(
        &self,
        ctx: &RequestContext,
        bytes: usize,
    ) -> Result<RequestCharge, RequestError> {
        self.reserve(&self.request_memory, ctx, bytes).await.map(RequestCharge)
    }

    /// Reserves memory for a response that a front builds. The caller must hold no other [`ResponseCharge`].
    ///
    /// # Errors
    /// As [`Self::reserve_request`].
    pub async fn reserve_response(
        &self,
        ctx: &RequestContext,
        bytes: usize,
    ) -> Result<ResponseCharge, RequestError> {
        self.reserve(&self.response_memory, ctx, bytes).await
    }

    async fn reserve(
        &self,
        memory: &ResponseMemory,
        ctx: &RequestContext,
        bytes: usize,
    ) -> Result<ResponseCharge, RequestError> {
        let deadline = ctx.deadline.at_most(self.config.produce_wait());
        match deadline.bound(memory.wait_for(bytes)).await {
            Ok(charge) => Ok(memory.hand_over(ctx, charge)),
            Err(_) => Err(RequestError::overloaded("the broker's memory budget is exhausted")),
        }
    }
}
