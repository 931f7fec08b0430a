//! Authenticates a request, runs its operation, and turns the outcome into a response.

use std::sync::Arc;

use axum::{
    body::Body,
    http::{HeaderValue, Request, Response, StatusCode, header, request::Parts},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use futures::future::BoxFuture;
use tidemill_broker_core::{
    BrokerSlot, Credentials, Deadline, RequestError,
    listener::{self, Admitted, Operation, Session},
};
use tidemill_types::ErrorCode;
use tokio::sync::Semaphore;

use super::{
    Call, TIMEOUT, body, definitions,
    error::{ApiError, Result},
    exchanges, queues,
    rates::Rates,
    route::Route,
};

/// Lists that are built at once. A response is charged to the memory budget only when it is complete.
const MAX_LISTS: u16 = 16;

/// What the connections of one listener share.
pub(super) struct Service {
    slot: BrokerSlot,
    /// The broker's name.
    node: String,
    rates: Rates,
    lists: Semaphore,
}

impl Service {
    pub(super) fn new(slot: BrokerSlot, node: String) -> Self {
        Self { slot, node, rates: Rates::default(), lists: Semaphore::new(MAX_LISTS.into()) }
    }

    pub(super) fn handle(
        self: Arc<Self>,
        session: Arc<Session>,
        request: Request<Body>,
    ) -> BoxFuture<'static, Response<Body>> {
        Box::pin(async move {
            let (head, mut content) = request.into_parts();
            let route = Route::parse(&head.method, head.uri.path());
            let operation =
                route.as_ref().map_or(Operation::OTHER, |route| session.listener().operation(route.name()));
            let mut pending = session.request(operation);
            let outcome = Box::pin(self.respond(&mut pending, &head, &mut content, route)).await;
            let mut response = outcome.unwrap_or_else(|error| {
                pending.fail();
                failure(&error)
            });
            if session.is_authenticated() {
                body::discard(content).await;
            } else {
                // Otherwise the client could reuse a connection that is about to time out.
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            response
        })
    }

    async fn respond(
        &self,
        pending: &mut listener::Request<'_>,
        head: &Parts,
        content: &mut Body,
        route: Result<Route>,
    ) -> Result<Response<Body>> {
        // This port serves no page, and any other page could make a browser send an import to a local broker.
        if head.headers.contains_key(header::ORIGIN) {
            return Err(ApiError::new(StatusCode::FORBIDDEN, "requests from web pages are not allowed"));
        }
        let (broker, session) = (self.slot.get()?, pending.session());
        authenticate(pending, head).await?;
        let Admitted { ctx, meter, .. } = pending.admit(0, Deadline::within(TIMEOUT)).await?;
        let (route, query) = (route?, head.uri.query().unwrap_or_default());
        let call = Call { broker, ctx: &ctx, rates: &self.rates };
        let places = match route {
            Route::Overview | Route::Queues(_) | Route::Exchanges(_) => 1,
            // More than half, so that exports run one at a time.
            Route::Export(_) => MAX_LISTS / 2 + 1,
            Route::Queue(..) | Route::PutVirtualHost | Route::Import(_) => 0,
        };
        let Ok(Ok(_turn)) = ctx.deadline.bound(self.lists.acquire_many(places.into())).await else {
            return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "too many lists are being built"));
        };
        let text = match &route {
            Route::Overview => queues::overview(call, &self.node).await?,
            Route::Queues(vhost) => queues::list(call, vhost.as_ref(), query).await?,
            Route::Queue(vhost, name) => queues::one(call, vhost, name).await?,
            Route::Exchanges(vhost) => exchanges::list(call, vhost.as_ref(), query).await?,
            Route::Export(vhost) => definitions::export(call, vhost.as_ref()).await?,
            Route::Import(vhost) => {
                let (document, _charge) = body::read_json(session, &meter, content).await?;
                definitions::import(call, vhost.as_ref(), document).await?
            }
            // Every virtual host exists, and this is RabbitMQ's response for one that does.
            Route::PutVirtualHost => return Ok(response(StatusCode::NO_CONTENT, Body::empty())),
        };
        meter.charge_response(text.len());
        Ok(response(StatusCode::OK, body::charged(session, text).await?))
    }
}

async fn authenticate(pending: &mut listener::Request<'_>, head: &Parts) -> Result<(), RequestError> {
    let session = pending.session();
    let Some(value) = head.headers.get(header::AUTHORIZATION).filter(|_| !session.is_open()) else {
        return pending.authenticate(Credentials::None).await;
    };
    let (scheme, rest) = value.to_str().ok().and_then(|text| text.split_once(' ')).unwrap_or_default();
    if scheme.eq_ignore_ascii_case("bearer") {
        return pending.authenticate(Credentials::Bearer(rest.trim())).await;
    }
    let decoded = BASE64_STANDARD.decode(rest.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"));
    let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
    let credentials = match decoded.split_once(':') {
        Some((user, password)) => Credentials::password_or_token(user, password),
        None => {
            let why = "the Authorization header must have Basic credentials or a Bearer token";
            let error = RequestError::new(ErrorCode::Unauthenticated, why);
            return Err(session.access().refuse(&pending.unauthenticated(), error));
        }
    };
    pending.authenticate(credentials).await
}

fn response(status: StatusCode, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

fn failure(error: &ApiError) -> Response<Body> {
    if error.status == StatusCode::INTERNAL_SERVER_ERROR {
        tracing::error!(reason = %error.reason, "a request to the management API failed");
    }
    let mut response = response(error.status, error.body().into());
    if error.status == StatusCode::UNAUTHORIZED {
        // Some clients send their credentials only after this challenge.
        response
            .headers_mut()
            .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Tidemill\""));
    }
    response
}
