//! Runs the operation of an admitted request, and turns the outcome into a response.

use std::net::SocketAddr;

use axum::{
    body::Body,
    http::{HeaderValue, Response, StatusCode, header, request::Parts},
};
use futures::future::BoxFuture;
use serde_json::Value;
use tidemill_broker_core::{
    ListenerName, RequestContext, RequestError,
    listener::http::{RestApi, RestCall, charged},
};
use tokio::sync::Semaphore;

use super::{
    Call, body,
    error::{ApiError, Result},
    input::Input,
    rates::Rates,
    route::{MAX_LISTS, Parameters, Route},
};

/// What the connections of one listener share.
pub(super) struct Service {
    /// The broker's name.
    node: String,
    listeners: Vec<(&'static str, SocketAddr)>,
    rates: Rates,
    lists: Semaphore,
}

impl Service {
    pub(super) fn new(node: String, listeners: Vec<(&'static str, SocketAddr)>) -> Self {
        Self { node, listeners, rates: Rates::default(), lists: Semaphore::new(MAX_LISTS.into()) }
    }

    async fn run(&self, route: &Route, call: RestCall<'_>) -> Result<Response<Body>> {
        let RestCall { broker, session, ctx, meter, head, parameters, body: content } = call;
        let (body, _charge) = if route.max_body_bytes == 0 {
            (Value::Null, None)
        } else {
            let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
            let read = body::read_json(
                session,
                meter,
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
        let _building = broker.metadata().reserve_listing(ctx, bytes).await?;
        let call =
            Call { broker, ctx, rates: &self.rates, node: &self.node, listeners: &self.listeners, session };
        let query = head.uri.query().unwrap_or_default().to_owned();
        let input = Input { parameters, query, headers: head.headers.clone(), body };
        let vhost = input.vhost();
        for placeholder in ["name", "queue", "exchange", "source"] {
            call.topology(&vhost).note_name(input.path(placeholder));
        }
        let reply = (route.handler)(call, input).await?;
        meter.charge_response(reply.text.len());
        let mut response = Response::new(charged(session.memory(), reply.text, reply.charge).await?.into());
        *response.status_mut() = reply.status;
        if let Some(location) = reply.location.and_then(|path| HeaderValue::try_from(path).ok()) {
            response.headers_mut().insert(header::LOCATION, location);
        }
        Ok(response)
    }
}

impl RestApi for Service {
    type Route = Route;
    type Error = ApiError;

    const LISTENER: ListenerName = ListenerName("amqp-management");

    fn routes() -> impl Iterator<Item = &'static Route> {
        Route::all()
    }

    fn operation(route: &Route) -> &'static str {
        route.name
    }

    fn find(head: &Parts) -> Result<(&'static Route, Parameters)> {
        Route::find(&head.method, head.uri.path())
    }

    fn authorize(ctx: &RequestContext) -> Result<(), RequestError> {
        ctx.require_management_tag()
    }

    fn respond<'a>(
        &'a self,
        route: &'static Route,
        call: RestCall<'a>,
    ) -> BoxFuture<'a, Result<Response<Body>>> {
        Box::pin(self.run(route, call))
    }

    fn forbidden(reason: &str) -> ApiError {
        ApiError::new(StatusCode::FORBIDDEN, reason)
    }

    fn failure(error: &ApiError) -> (StatusCode, String) {
        if error.status == StatusCode::INTERNAL_SERVER_ERROR {
            tracing::error!(reason = %error.reason, "a request to the management API failed");
        }
        (error.status, error.body())
    }

    fn content_type(_: &Parts) -> &'static str {
        "application/json"
    }
}
