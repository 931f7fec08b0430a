//! Accepts connections up to a limit, and drains them when the broker stops.

use std::{io, sync::Arc, time::Duration};

use futures::{FutureExt, Stream, StreamExt, future::BoxFuture};
use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
use tidemill_broker_base::{access::ListenerName, deadline::Deadline, error::RequestError, memory::Holder};
use tidemill_runtime::net::{self, ConnectionInfo, Restricted, Socket, tls::Peer};
use tokio::{
    task::{JoinError, JoinSet},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use super::{
    Authentication, ClientSocket, OnAbort, Operation, Policy, QuotaPolicy, Session, Tracked, Transport,
    closing, operation::Operations,
};
use crate::{broker::BrokerSlot, fronts::FrontContext};

/// Pause after a failed accept, which usually means that the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Minimum time between two warnings about the connection limit.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// The memory of an open connection: its task, its session and the buffers that it has without a charge.
const CONNECTION_BYTES: usize = 32 << 10;
/// The buffers and the state of TLS.
const TLS_BYTES: usize = 16 << 10;

/// Serves one connection in a front's protocol.
type Handler = dyn Fn(Arc<Session>, ClientSocket) -> BoxFuture<'static, ()> + Send + Sync;

/// One port of a front.
pub struct Listener {
    pub(super) name: ListenerName,
    pub(super) authentication: Authentication,
    pub(super) quota: QuotaPolicy,
    pub(super) operations: Operations,
    pub(super) slot: BrokerSlot,
    max_connections: usize,
    /// Holds the memory of its connections, so that one listener cannot take it all.
    holder: Holder,
    connections: Gauge,
    refused_connections: Counter,
    pub(super) renewed_connections: Counter,
    /// Cancelled when the broker closes its servers, or stops waiting for this one.
    draining: CancellationToken,
}

impl Listener {
    /// A listener of the broker that `context` belongs to.
    #[must_use]
    pub fn new(policy: Policy, context: &FrontContext) -> Arc<Self> {
        let Policy { name, max_connections, authentication, quota, operations } = policy;
        let connections = context.listener_metrics.connections(name.0);
        context.slot.memory().connection_counts().add(name.0, connections.clone(), max_connections);
        Arc::new(Self {
            name,
            authentication,
            quota,
            operations: Operations::new(name, operations, context.listener_metrics.clone()),
            slot: context.slot.clone(),
            max_connections,
            holder: Holder::default(),
            connections,
            refused_connections: context.listener_metrics.refused_connections(name.0),
            renewed_connections: context.listener_metrics.renewed_connections(name.0),
            draining: context.tokens.close_server.child_token(),
        })
    }

    /// The operation with this name in the policy, or else [`Operation::OTHER`].
    #[must_use]
    pub fn operation(&self, name: &str) -> Operation {
        self.operations.find(name)
    }

    /// The number of open sessions.
    #[must_use]
    pub fn connections(&self) -> &Gauge {
        &self.connections
    }

    /// Opens a session on a connection that another server has accepted.
    ///
    /// # Errors
    /// `OVERLOADED` if the listener has as many sessions as its policy allows.
    pub fn attach(self: &Arc<Self>, info: ConnectionInfo) -> Result<Session, RequestError> {
        let is_full = |_: &Session| {
            usize::try_from(self.connections.get()).is_ok_and(|open| open > self.max_connections)
        };
        self.open(info).filter(|session| !is_full(session)).ok_or_else(|| {
            self.refused_connections.inc();
            RequestError::overloaded("the listener has reached its connection limit")
        })
    }

    /// `None` if there is no memory for another connection. A member of the cluster that proves its role always gets one.
    fn open(self: &Arc<Self>, info: ConnectionInfo) -> Option<Session> {
        let mut charge = self.slot.memory().pools().connections.empty(Some(&self.holder));
        let bytes = CONNECTION_BYTES + if matches!(info.peer, Peer::Plaintext) { 0 } else { TLS_BYTES };
        if matches!(info.peer, Peer::Internal(_)) {
            charge.set(bytes);
        }
        charge
            .try_resize(bytes)
            .then(|| Session::new(self.clone(), info, self.draining.child_token(), charge))
    }

    /// Runs `handler` for each connection to `socket`. At the connection limit, further ones are closed at once.
    ///
    /// When the broker closes its servers, the socket is closed and [`Session::draining`] is cancelled. The future resolves
    /// once all handlers have returned. A handler is dropped if its client holds memory that others need, or if the broker
    /// is cut off from the cluster.
    pub fn serve(
        self: Arc<Self>,
        socket: net::Listener,
        transport: Transport,
        handler: impl Fn(Arc<Session>, ClientSocket) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> BoxFuture<'static, ()> {
        if self.slot.access().takes_only_passwords(self.name, &Peer::Plaintext) {
            tracing::warn!(
                listener = self.name.0,
                "this listener accepts passwords without TLS: whoever can read its traffic can read passwords and data"
            );
        }
        let incoming =
            socket.with_tls(transport.tls).incoming().counting_refusals(self.refused_connections.clone());
        self.serve_incoming(incoming.boxed(), transport, Arc::new(handler))
    }

    pub(super) fn serve_incoming(
        self: Arc<Self>,
        mut incoming: impl Stream<Item = io::Result<Socket>> + Send + Unpin + 'static,
        transport: Transport,
        handler: Arc<Handler>,
    ) -> BoxFuture<'static, ()> {
        async move {
            let mut open = Connections { tasks: JoinSet::new(), on_abort: transport.on_abort };
            let _drain_if_dropped = self.draining.clone().drop_guard();
            let mut warned = None;
            let mut isolations = self.slot.isolations().subscribe();
            loop {
                // A fixed order keeps simulations deterministic.
                tokio::select! {
                    biased;
                    () = self.draining.cancelled() => break,
                    // Streams and long polls would otherwise keep their clients waiting on this broker.
                    Ok(()) = isolations.changed() => open.tasks.abort_all(),
                    Some(ended) = open.tasks.join_next() => self.report(ended),
                    accepted = incoming.next() => match accepted {
                        Some(Ok(socket)) if open.tasks.len() >= self.max_connections => self.refuse(&socket, &mut warned),
                        Some(Ok(socket)) => match self.open(socket.info()) {
                            Some(session) => drop(open.tasks.spawn(connection(Arc::new(session), socket, transport, handler.clone()))),
                            None => self.refuse(&socket, &mut warned),
                        },
                        Some(Err(error)) => self.accept_failed(error).await,
                        None => break,
                    },
                }
            }
            drop(incoming);
            self.draining.cancel();
            while let Some(ended) = open.tasks.join_next().await {
                self.report(ended);
            }
        }
        .boxed()
    }

    fn refuse(&self, socket: &Socket, warned: &mut Option<Instant>) {
        self.refused_connections.inc();
        let (listener, remote) = (self.name.0, socket.info().remote_addr);
        if warned.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return tracing::debug!(listener, ?remote, "closing a connection at the connection limit");
        }
        *warned = Some(Instant::now());
        let (open, limit) = (self.connections.get(), self.max_connections);
        tracing::warn!(
            listener,
            ?remote,
            open,
            limit,
            "refusing connections at the listener's limit, or for lack of memory-bytes"
        );
    }

    async fn accept_failed(&self, error: io::Error) {
        let listener = self.name.0;
        if error.kind() == io::ErrorKind::ConnectionAborted {
            tracing::debug!(listener, %error, "a connection was closed before it was accepted");
        } else {
            tracing::warn!(listener, %error, "cannot accept a connection");
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    }

    fn report(&self, ended: Result<(), JoinError>) {
        match ended {
            Err(error) if error.is_panic() => {
                tracing::error!(listener = self.name.0, %error, "a connection failed");
            }
            // A task is cancelled when the broker becomes isolated or the runtime shuts down.
            Ok(()) | Err(_) => {}
        }
    }

    async fn advertised(&self, timeout: Duration) -> Result<(), RequestError> {
        self.slot.get()?.listeners().listeners_advertised(Deadline::within(timeout)).await
    }
}

async fn connection(session: Arc<Session>, socket: Socket, transport: Transport, handler: Arc<Handler>) {
    if let Some(timeout) = transport.await_advertised
        && let Err(error) = session.listener().advertised(timeout).await
    {
        let (listener, remote) = (session.listener().name.0, session.info().remote_addr);
        return tracing::debug!(listener, ?remote, %error, "closing a connection");
    }
    let holder = session.memory().holder();
    let (socket, returned) = Tracked::new(socket, holder.clone(), transport.max_unsent_bytes);
    let socket = Restricted::new(socket, transport.unauthenticated_bytes, &session.admission);
    tokio::select! {
        biased;
        _ = holder.disconnected().run_until_cancelled(handler(session.clone(), socket)) => {}
        () = session.drain_when_certificate_expires().then(|()| std::future::pending::<()>()) => {}
    }
    if !holder.disconnected().is_cancelled() {
        let stopping = session.listener().draining.clone();
        // The connection stops counting against its user's quota before the client sees it end.
        drop(session);
        Box::pin(closing::close(returned, &stopping)).await;
    }
}

/// The tasks of the open connections.
struct Connections {
    tasks: JoinSet<()>,
    on_abort: OnAbort,
}

impl Drop for Connections {
    fn drop(&mut self) {
        match self.on_abort {
            OnAbort::Close => self.tasks.abort_all(),
            OnAbort::Finish => self.tasks.detach_all(),
        }
    }
}
