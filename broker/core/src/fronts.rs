//! Fronts other than the primary one: how they start and stop with the broker.

use futures::{FutureExt, future::BoxFuture};
use tidemill_broker_base::{metrics::listeners::ListenerMetrics, stop::StopTokens};
use tidemill_runtime::{Metrics, Supervisor};
use tokio_util::task::TaskTracker;

use crate::{broker::BrokerSlot, lifecycle::Frontend};

/// What a [`Front`] gets from the broker that it serves.
#[derive(Clone)]
pub struct FrontContext {
    /// Holds the broker while it serves.
    pub slot: BrokerSlot,
    /// The stages of the broker's shutdown.
    pub tokens: StopTokens,
    /// The registry of the process.
    pub metrics: Metrics,
    pub(crate) listener_metrics: ListenerMetrics,
}

impl FrontContext {
    /// The context for the fronts of the broker `member`. It registers the metrics of their listeners.
    #[must_use]
    pub fn new(member: &str, slot: BrokerSlot, tokens: StopTokens, metrics: Metrics) -> Self {
        let listener_metrics = ListenerMetrics::register(&metrics, member);
        Self { slot, tokens, metrics, listener_metrics }
    }
}

/// A server for another protocol on the same [`Broker`](crate::Broker) as the primary front.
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
