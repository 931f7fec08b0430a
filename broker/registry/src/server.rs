//! Serves HTTP/1.1 connections, and says how the listener layer treats them.

use std::{collections::BTreeSet, convert::Infallible, pin::pin, sync::Arc, time::Duration};

use axum::body::Body;
use futures::FutureExt;
use hyper::{Request, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tidemill_broker_core::{
    Front, FrontContext, ListenerName,
    listener::{
        Authentication, ClientSocket, Listener, OnAbort, Policy, QuotaPolicy, Session, Traffic, Transport,
    },
};
use tidemill_runtime::net::{self, tls::Protocol};

use crate::{route::ROUTES, service::Service};

/// The usual port of a schema registry.
pub const DEFAULT_PORT: u16 = 8_081;
/// Open connections. Further ones are closed at once.
const MAX_CONNECTIONS: usize = 4_096;
/// The read buffer of a connection, which also limits the request line and the headers.
const BUFFER_BYTES: usize = 64 << 10;
/// How long a connection may be idle. It is above the 90 s of Go's HTTP client, so that the client closes it first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

const TRANSPORT: Transport = Transport {
    tls: Protocol::Http,
    unauthenticated_bytes: BUFFER_BYTES,
    await_advertised: None,
    max_unsent_bytes: None,
    on_abort: OnAbort::Close,
};

/// Serves the schema registry on `socket`.
#[must_use]
pub fn front(socket: net::Listener) -> Front {
    Front::new("schema registry", move |context: FrontContext| {
        let operation = |name: &str| (name.to_owned(), Traffic { reads: true, ..Traffic::default() });
        let names: BTreeSet<&str> = ROUTES.iter().map(|route| route.name).collect();
        let policy = Policy {
            name: ListenerName("schema-registry"),
            max_connections: MAX_CONNECTIONS,
            authentication: Authentication::PerRequest { recount_after_expiry: true },
            quota: QuotaPolicy::Refuse,
            operations: names.into_iter().map(operation).collect(),
        };
        let service = Arc::new(Service::new(context.slot.clone()));
        Listener::new(policy, &context).serve(socket, TRANSPORT, move |session, socket| {
            connection(service.clone(), session, socket).boxed()
        })
    })
}

async fn connection(service: Arc<Service>, session: Arc<Session>, socket: ClientSocket) {
    let draining = session.draining().clone();
    let handler = service_fn(move |request: Request<Incoming>| {
        service.clone().handle(session.clone(), request.map(Body::new)).map(Ok::<_, Infallible>)
    });
    let mut connection = pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .max_buf_size(BUFFER_BYTES)
            // Otherwise hyper may copy a response into its own buffer, which the memory budget does not cover.
            .writev(true)
            .serve_connection(TokioIo::new(socket), handler)
    );
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = draining.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection to the schema registry ended");
    }
}
