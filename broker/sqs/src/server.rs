//! Serves HTTP/1.1 connections, and says how the listener layer treats them.

use axum::Router;
use futures::{FutureExt, future::BoxFuture};
use tidemill_broker_core::{
    FrontContext, ListenerName,
    listener::{Authentication, Listener, OnAbort, Policy, QuotaPolicy, Traffic, Transport},
};
use tidemill_runtime::net::{self, http1, tls::Protocol};
use tower::ServiceExt;

use crate::{action::Action, limits::MAX_BODY_BYTES};

/// Open connections. Further ones are closed at once.
const MAX_CONNECTIONS: usize = 16_384;

const TRANSPORT: Transport = Transport {
    tls: Protocol::Http,
    // A signature covers the body, so a client needs one whole request to authenticate.
    unauthenticated_bytes: http1::BUFFER_BYTES + MAX_BODY_BYTES,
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
    Listener::new(policy, context).serve(socket, TRANSPORT, move |session, socket| {
        let router = router.clone();
        http1::serve("sqs", socket, session.draining().clone(), move |mut request| {
            request.extensions_mut().insert(session.clone());
            router.clone().oneshot(request)
        })
        .boxed()
    })
}
