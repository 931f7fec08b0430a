//! Authenticates a request, runs its operation, and turns the outcome into a response.

use std::{net::SocketAddr, sync::Arc};

use axum::{
    body::Body,
    http::{HeaderValue, Request, Response, StatusCode, header, request::Parts},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use futures::future::BoxFuture;
use serde_json::Value;
use tidemill_broker_core::{
    BrokerSlot, Credentials, Deadline, RequestError,
    listener::{self, Admitted, Operation, Session},
};
use tidemill_types::ErrorCode;
use tokio::sync::Semaphore;

use super::{
    Call, TIMEOUT, body,
    error::{ApiError, Result},
    input::Input,
    rates::Rates,
    route::{MAX_LISTS, Parameters, Route},
};

/// What the connections of one listener share.
pub(super) struct Service {
    slot: BrokerSlot,
    /// The broker's name.
    node: String,
    listeners: Vec<(&'static str, SocketAddr)>,
    rates: Rates,
    lists: Semaphore,
}

impl Service {
    pub(super) fn new(slot: BrokerSlot, node: String, listeners: Vec<(&'static str, SocketAddr)>) -> Self {
        Self { slot, node, listeners, rates: Rates::default(), lists: Semaphore::new(MAX_LISTS.into()) }
    }

    pub(super) fn handle(
        self: Arc<Self>,
        session: Arc<Session>,
        request: Request<Body>,
    ) -> BoxFuture<'static, Response<Body>> {
        Box::pin(async move {
            let (head, mut content) = request.into_parts();
            let route = Route::find(&head.method, head.uri.path());
            let operation = route
                .as_ref()
                .map_or(Operation::OTHER, |(route, _)| session.listener().operation(route.name));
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
        route: Result<(&'static Route, Parameters)>,
    ) -> Result<Response<Body>> {
        if is_from_web_page(head) {
            return Err(ApiError::new(StatusCode::FORBIDDEN, "requests from web pages are not allowed"));
        }
        let (broker, session) = (self.slot.get()?, pending.session());
        authenticate(pending, head).await?;
        let Admitted { ctx, meter, .. } = pending.admit(0, Deadline::within(TIMEOUT)).await?;
        ctx.require_management_tag()?;
        let (route, parameters) = route?;
        let (body, _charge) = if route.max_body_bytes == 0 {
            (Value::Null, None)
        } else {
            let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
            let read = body::read_json(
                session,
                &meter,
                content,
                content_type.unwrap_or_default(),
                route.max_body_bytes,
            );
            read.await.map(|(body, charge)| (body, Some(charge)))?
        };
        let Ok(Ok(_turn)) = ctx.deadline.bound(self.lists.acquire_many(route.places.into())).await else {
            return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "too many lists are being built"));
        };
        let call = Call {
            broker,
            ctx: &ctx,
            rates: &self.rates,
            node: &self.node,
            listeners: &self.listeners,
            session,
        };
        let query = head.uri.query().unwrap_or_default().to_owned();
        let input = Input { parameters, query, headers: head.headers.clone(), body };
        let reply = (route.handler)(call, input).await?;
        meter.charge_response(reply.text.len());
        let mut response = response(reply.status, body::charged(session, reply.text, reply.charge).await?);
        if let Some(location) = reply.location.and_then(|path| HeaderValue::try_from(path).ok()) {
            response.headers_mut().insert(header::LOCATION, location);
        }
        Ok(response)
    }
}

/// This port serves no page, and any other page could make a browser send a form here, with credentials that it remembers.
/// Browsers send no `Origin` with a `GET`, and `Sec-Fetch-Site` is `none` only for an address that the user has entered.
fn is_from_web_page(head: &Parts) -> bool {
    head.headers.contains_key(header::ORIGIN)
        || head.headers.get("sec-fetch-site").is_some_and(|site| site != "none")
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
