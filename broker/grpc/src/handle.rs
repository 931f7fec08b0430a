//! Start and stop of a broker.

use std::{net::SocketAddr, sync::Arc};

use futures::future::BoxFuture;
use tidemill_broker_core::{
    BrokerConfig, Front, FrontContext, Fronts, Lifecycle, StopTokens, listener::http::Origins,
};
use tidemill_runtime::{Clock, Metrics, Supervisor, SystemClock, net};

use crate::{error::BrokerError, peers::GrpcPeers, schema_parser::Parser, server};

/// A broker that runs.
#[derive(Clone, Debug)]
pub struct BrokerHandle {
    addr: SocketAddr,
    tokens: StopTokens,
}

impl BrokerHandle {
    /// Where its gRPC server listens.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Stops it in order: gRPC health says NOT_SERVING, all partitions are handed over within the configured deadline, the
    /// session is closed, long polls and streams end, then the server. Returns when all is done; a second call waits for
    /// the same end.
    pub async fn stop(&self) {
        self.tokens.drain.cancel();
        self.tokens.stopped.cancelled().await;
    }
}

/// Starts a broker: checks the configuration, binds the server, returns. The rest goes on in the background, in whatever
/// order the others start: until the quorum answers and the session is open every call gets `NOT_READY`, and
/// `supervisor.health()` says what is waited for.
///
/// [`BrokerHandle::stop`] drains. When `supervisor` stops first, the broker ends at once and hands nothing over, as a
/// crashed process would: others take over when its session has expired.
///
/// # Errors
/// [`BrokerError`]: a configuration that cannot work, an address in use.
pub async fn start(
    config: BrokerConfig,
    supervisor: &Supervisor,
    metrics: &Metrics,
) -> Result<BrokerHandle, BrokerError> {
    start_with(Arc::new(SystemClock), config, supervisor, metrics).await
}

/// [`start`] with clocks of the caller's choice, such as simulated ones.
///
/// # Errors
/// As [`start`].
pub async fn start_with(
    clock: Arc<dyn Clock>,
    config: BrokerConfig,
    supervisor: &Supervisor,
    metrics: &Metrics,
) -> Result<BrokerHandle, BrokerError> {
    start_with_fronts(clock, config, Vec::new(), supervisor, metrics).await
}

/// [`start_with`], and `fronts` for other protocols on the same broker. They stop with the gRPC server.
///
/// # Errors
/// As [`start`].
pub fn start_with_fronts<'a>(
    clock: Arc<dyn Clock>,
    config: BrokerConfig,
    fronts: Vec<Front>,
    supervisor: &'a Supervisor,
    metrics: &'a Metrics,
) -> BoxFuture<'a, Result<BrokerHandle, BrokerError>> {
    Box::pin(async move {
        config.check()?;
        let listener = net::bind("broker", config.listen).await?;
        let addr = listener.local_addr();
        let (name, tasks) = (config.name.clone(), supervisor.child());
        let origins = Origins::new(&config);
        let lifecycle =
            Lifecycle::new(config, addr, clock, Arc::new(GrpcPeers::default()), &Parser, tasks.clone())?;
        let tokens = lifecycle.tokens();
        let context = FrontContext::new(&name, lifecycle.slot(), tokens.clone(), metrics.clone());
        let server = server::start(&context, listener, origins, &tasks).await?;
        let fronts = Fronts::start(server, fronts, &context, &tasks);
        // Under the caller's supervisor, which waits for it.
        supervisor.spawn("broker", lifecycle.start(fronts, metrics));
        Ok(BrokerHandle { addr, tokens })
    })
}
