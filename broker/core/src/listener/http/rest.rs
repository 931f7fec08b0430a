//! The server of a REST API on a port of its own. It accepts HTTP/1.1 connections, and authenticates and admits requests.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{HeaderValue, Request, Response, StatusCode, header, request::Parts},
};
use futures::{FutureExt, future::BoxFuture};
use tidemill_broker_base::{
    access::{ListenerName, RequestContext},
    deadline::Deadline,
    error::RequestError,
};
use tidemill_runtime::net::{self, http1, tls::Protocol};

use super::{Parameters, finish, origin::is_from_web_page};
use crate::{
    broker::Broker,
    fronts::FrontContext,
    listener::{
        self, Admitted, Authentication, Listener, Meter, OnAbort, Operation, Policy, QuotaPolicy, Session,
        Traffic, Transport,
    },
};

/// Open connections. Further ones are closed at once.
const MAX_CONNECTIONS: usize = 4_096;
/// How long a request may take.
const TIMEOUT: Duration = Duration::from_secs(30);

const TRANSPORT: Transport = Transport {
    tls: Protocol::Http,
    unauthenticated_bytes: http1::BUFFER_BYTES,
    await_advertised: None,
    max_unsent_bytes: None,
    on_abort: OnAbort::Close,
};

/// The routes, operations and errors of a REST API.
pub trait RestApi: Send + Sync + 'static {
    /// An entry in its table of operations.
    type Route: Sync + 'static;
    /// Why a request failed.
    type Error: From<RequestError> + Send;

    /// Its name in metrics and in the audit log.
    const LISTENER: ListenerName;

    /// All of its routes.
    fn routes() -> impl Iterator<Item = &'static Self::Route>;

    /// The name of a route in metrics and in the audit log. Several routes can have the same one.
    fn operation(route: &Self::Route) -> &'static str;

    /// The route of a request.
    ///
    /// # Errors
    /// There is none. The client learns that only after it has authenticated.
    fn find(head: &Parts) -> Result<(&'static Self::Route, Parameters), Self::Error>;

    /// Checks that the caller may use the API at all.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`.
    fn authorize(_ctx: &RequestContext) -> Result<(), RequestError> {
        Ok(())
    }

    /// Runs an admitted request.
    fn respond<'a>(
        &'a self,
        route: &'static Self::Route,
        call: RestCall<'a>,
    ) -> BoxFuture<'a, Result<Response<Body>, Self::Error>>;

    /// An error with the status 403.
    fn forbidden(reason: &str) -> Self::Error;

    /// The status and the body that report an error.
    fn failure(error: &Self::Error) -> (StatusCode, String);

    /// The content type of every response.
    fn content_type(head: &Parts) -> &'static str;
}

/// An admitted request.
pub struct RestCall<'a> {
    /// The broker, which is ready.
    pub broker: &'a Broker,
    /// The request's connection.
    pub session: &'a Session,
    /// What the core's operations take.
    pub ctx: &'a RequestContext,
    /// Charges the body and the response to the caller's quotas.
    pub meter: &'a Meter,
    /// The method, the target and the headers.
    pub head: &'a Parts,
    /// The values in the path.
    pub parameters: Parameters,
    /// What the operation does not read of it is discarded.
    pub body: &'a mut Body,
}

/// Serves `api` on `socket` until the broker closes its servers, then finishes the requests in progress.
pub fn serve_rest<A: RestApi>(
    api: A,
    socket: net::Listener,
    context: &FrontContext,
) -> BoxFuture<'static, ()> {
    let names: BTreeSet<&str> = A::routes().map(A::operation).collect();
    let operation = |name: &str| (name.to_owned(), Traffic { reads: true, ..Traffic::default() });
    let policy = Policy {
        name: A::LISTENER,
        max_connections: MAX_CONNECTIONS,
        authentication: Authentication::PerRequest { recount_after_expiry: true },
        quota: QuotaPolicy::Refuse,
        operations: names.into_iter().map(operation).collect(),
    };
    let api = Arc::new(api);
    Listener::new(policy, context).serve(socket, TRANSPORT, move |session, socket| {
        let api = api.clone();
        http1::serve(A::LISTENER.0, socket, session.draining().clone(), move |request| {
            handle(api.clone(), session.clone(), request).map(Ok)
        })
        .boxed()
    })
}

fn handle<A: RestApi>(
    api: Arc<A>,
    session: Arc<Session>,
    request: Request<Body>,
) -> BoxFuture<'static, Response<Body>> {
    Box::pin(async move {
        let (head, mut body) = request.into_parts();
        let route = A::find(&head);
        let operation = match &route {
            Ok((route, _)) => session.listener().operation(A::operation(route)),
            Err(_) => Operation::OTHER,
        };
        let mut pending = session.request(operation);
        let outcome = Box::pin(admit_and_run(&*api, &mut pending, &head, &mut body, route)).await;
        let mut response = outcome.unwrap_or_else(|error| {
            pending.fail();
            let (status, text) = A::failure(&error);
            failure(status, text)
        });
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(A::content_type(&head)));
        finish(&session, head.version, body, headers).await;
        response
    })
}

async fn admit_and_run<A: RestApi>(
    api: &A,
    pending: &mut listener::Request<'_>,
    head: &Parts,
    body: &mut Body,
    route: Result<(&'static A::Route, Parameters), A::Error>,
) -> Result<Response<Body>, A::Error> {
    if is_from_web_page(&head.headers) {
        return Err(A::forbidden("requests from web pages are not allowed"));
    }
    let session = pending.session();
    let broker = session.listener().slot.get()?;
    pending.authenticate_http(&head.headers).await?;
    let Admitted { ctx, meter, .. } = pending.admit(0, Deadline::within(TIMEOUT)).await?;
    A::authorize(&ctx)?;
    let (route, parameters) = route?;
    api.respond(route, RestCall { broker, session, ctx: &ctx, meter: &meter, head, parameters, body }).await
}

fn failure(status: StatusCode, text: String) -> Response<Body> {
    let mut response = Response::new(text.into());
    *response.status_mut() = status;
    if status == StatusCode::UNAUTHORIZED {
        // Some clients send their credentials only after this challenge.
        let challenge = HeaderValue::from_static("Basic realm=\"Tidemill\"");
        response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
    }
    response
}
