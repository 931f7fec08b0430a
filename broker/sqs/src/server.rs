//! Serves HTTP/1.1 connections, and says how the listener layer treats them. `axum::serve` cannot time out headers.

use std::{pin::pin, sync::Arc, time::Duration};

use axum::Router;
use futures::{FutureExt, future::BoxFuture};
use hyper::{Request, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tidemill_broker_core::{
    FrontContext, ListenerName,
    listener::{
        Authentication, ClientSocket, Listener, OnAbort, Policy, QuotaPolicy, Session, Traffic, Transport,
    },
};
use tidemill_runtime::net::{self, tls::Protocol};
use tower::ServiceExt;

use crate::{action::Action, limits::MAX_BODY_BYTES};

/// Open connections. Further ones are closed at once.
const MAX_CONNECTIONS: usize = 16_384;
/// The read buffer of a connection, which also limits the request line and the headers.
const BUFFER_BYTES: usize = 64 << 10;
/// How long a connection may be idle. It is above the 60 s of SDKs and load balancers, so that they close it first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

const TRANSPORT: Transport = Transport {
    tls: Protocol::Http,
    // A signature covers the body, so a client needs one whole request to authenticate.
    unauthenticated_bytes: BUFFER_BYTES + MAX_BODY_BYTES,
    await_advertised: None,
    max_unsent_bytes: None,
    on_abort: OnAbort::Close,
};

/// Serves until the broker closes its servers, then finishes the requests in progress.
pub(crate) fn serve(socket: net::Listener, router: Router, context: &FrontContext) -> BoxFuture<'static, ()> {
    let operation = |action: &Action| {
        (action.name().to_owned(), Traffic { reads: action.returns_data(), ..Traffic::default() })
    };
    let policy = Policy {
        name: ListenerName("sqs"),
        max_connections: MAX_CONNECTIONS,
        authentication: Authentication::PerRequest { recount_after_expiry: true },
        quota: QuotaPolicy::RefuseBeforeBody,
        operations: Action::ALL.iter().map(operation).collect(),
    };
    Listener::new(policy, context)
        .serve(socket, TRANSPORT, move |session, socket| connection(session, socket, router.clone()).boxed())
}

/// When the client closes the connection, hyper drops the request in progress. That ends an abandoned long poll.
async fn connection(session: Arc<Session>, socket: ClientSocket, router: Router) {
    let draining = session.draining().clone();
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(session.clone());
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
        () = draining.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "an SQS connection ended");
    }
}
