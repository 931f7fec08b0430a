//! Authenticates a request, runs its operation, and turns the outcome into a response.

use std::{net::SocketAddr, sync::Arc};

use axum::{
    body::Body,
    http::{HeaderValue, Request, Response, StatusCode, header, request::Parts},
};
use futures::future::BoxFuture;
use serde_json::Value;
use tidemill_broker_core::{
    BrokerSlot, Deadline,
    listener::{self, Admitted, Operation, Session},
};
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
        if listener::is_from_web_page(&head.headers) {
            return Err(ApiError::new(StatusCode::FORBIDDEN, "requests from web pages are not allowed"));
        }
        let (broker, session) = (self.slot.get()?, pending.session());
        pending.authenticate_http(&head.headers).await?;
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
        let is_list = route.places > 0 && route.max_body_bytes == 0;
        let bytes = if is_list { broker.metadata().listing_bytes() } else { 0 };
        let _building = broker.metadata().reserve_listing(&ctx, bytes).await?;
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
