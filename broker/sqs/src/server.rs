//! Accepts HTTP/1.1 connections. `axum::serve` can neither time out headers nor close one connection.

use std::{io, pin::pin, sync::Arc, time::Duration};

use axum::Router;
use futures::StreamExt;
use hyper::{Request, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tidemill_broker_core::BrokerSlot;
use tidemill_runtime::net::{Listener, Restricted, Socket, tls::Protocol};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

use crate::connection::Connection;

/// Open connections. Further ones wait in the kernel's backlog.
const MAX_CONNECTIONS: usize = 16_384;
/// The read buffer of a connection, which also limits the request line and the headers.
pub(crate) const BUFFER_BYTES: usize = 64 << 10;
/// How long a connection may be idle. It is above the 60 s of SDKs and load balancers, so that they close it first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// After a failed accept. Without a free descriptor the next attempt would fail at once, too.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves until `close`, then finishes the requests in progress. Dropping the future closes all connections.
pub(crate) async fn serve(listener: Listener, router: Router, slot: BrokerSlot, close: CancellationToken) {
    let mut connections = JoinSet::new();
    let mut incoming = listener.with_tls(Protocol::Http).incoming();
    loop {
        tokio::select! {
            () = close.cancelled() => break,
            Some(ended) = connections.join_next() => {
                if let Err(error) = ended {
                    tracing::error!(%error, "an SQS connection failed");
                }
            }
            Some(accepted) = incoming.next(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok(socket) => {
                    let (state, socket) = Connection::accept(socket, slot.access());
                    connections.spawn(connection(Arc::new(state), socket, router.clone(), close.child_token()));
                }
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an SQS connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(incoming);
    connections.join_all().await;
}

/// When the client closes the connection, hyper drops the request in progress. That ends an abandoned long poll.
async fn connection(
    state: Arc<Connection>,
    socket: Restricted<Socket>,
    router: Router,
    close: CancellationToken,
) {
    let disconnected = state.disconnect.clone();
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(state.clone());
        router.clone().oneshot(request)
    });
    let mut connection = pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .max_buf_size(BUFFER_BYTES)
            // Otherwise hyper may copy a response into its own buffer, which the memory budget does not cover.
            .writev(true)
            .serve_connection(TokioIo::new(socket), service)
    );
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = disconnected.cancelled() => Ok(()),
        () = close.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "an SQS connection ended");
    }
}
