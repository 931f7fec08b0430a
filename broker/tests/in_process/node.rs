//! A broker whose core a test can call directly, as a front does.

use std::sync::Arc;

use tidemill_broker::{BrokerConfig, BrokerHandle, Front};
use tidemill_broker_core::{
    Broker, Deadline, FrontContext, ListenerName, RequestContext,
    listener::{Authentication, Listener, Operation, Policy, QuotaPolicy},
};
use tidemill_runtime::{Health, Metrics, Supervisor, SystemClock, net};

use super::within;

pub(crate) struct Node {
    pub(crate) core: Arc<Broker>,
    /// The context of a client of an open listener.
    pub(crate) ctx: RequestContext,
    /// The context of a request that another broker forwards.
    pub(crate) broker_ctx: RequestContext,
    pub(crate) handle: BrokerHandle,
    pub(crate) sup: Supervisor,
    pub(crate) metrics: Metrics,
}

impl Node {
    /// Starts a broker with `fronts` beside its gRPC front, and waits until it serves.
    pub(crate) async fn with_fronts(config: BrokerConfig, mut fronts: Vec<Front>) -> Self {
        let sup = Supervisor::new(Health::new());
        let metrics = Metrics::new();
        let (sender, context) = tokio::sync::oneshot::channel();
        fronts.push(Front::new("test", move |context| async move { drop(sender.send(context)) }));
        let started =
            tidemill_broker::start_with_fronts(Arc::new(SystemClock), config, fronts, &sup, &metrics);
        let handle = started.await.unwrap();
        within("a broker", sup.health().ready()).await;
        let context: FrontContext = context.await.unwrap();
        let core = context.slot.get().unwrap().clone();
        let ctx = admit(&context, false).await;
        let broker_ctx = admit(&context, true).await;
        Self { core, ctx, broker_ctx, handle, sup, metrics }
    }
}

async fn admit(context: &FrontContext, is_forwarded: bool) -> RequestContext {
    let policy = Policy {
        name: ListenerName("test"),
        max_connections: 1,
        authentication: Authentication::PerConnection,
        quota: QuotaPolicy::Refuse,
        operations: Vec::new(),
    };
    let session = Listener::new(policy, context).attach(net::ConnectionInfo::default()).unwrap();
    let mut request = session.request(Operation::OTHER);
    assert!(request.trust_broker(is_forwarded, None).await.unwrap());
    request.admit(0, Deadline::NONE).await.unwrap().ctx
}
