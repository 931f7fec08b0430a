//! Authenticates a request, runs its operation, and turns the outcome into a response.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{HeaderValue, Request, Response, StatusCode, header, request::Parts},
};
use futures::future::BoxFuture;
use tidemill_broker_core::{
    BrokerSlot, Deadline,
    listener::{self, Admitted, Operation, Session},
};
use tokio::sync::Semaphore;

use crate::{
    body,
    call::Call,
    error::{ApiError, Result},
    route::{Parameters, Route},
};

/// How long a request may take.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Lists that are built at once. Their items are collected before their memory is reserved.
const MAX_LISTS: usize = 4;
const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// What the connections of one listener share.
pub(crate) struct Service {
    slot: BrokerSlot,
    lists: Semaphore,
}

impl Service {
    pub(crate) fn new(slot: BrokerSlot) -> Self {
        Self { slot, lists: Semaphore::new(MAX_LISTS) }
    }

    pub(crate) fn handle(
        self: Arc<Self>,
        session: Arc<Session>,
        request: Request<Body>,
    ) -> BoxFuture<'static, Response<Body>> {
        Box::pin(async move {
            let (head, mut content) = request.into_parts();
            let route = Route::find(head.method.as_str(), head.uri.path());
            let operation = route
                .as_ref()
                .map_or(Operation::OTHER, |(route, _)| session.listener().operation(route.name));
            let mut pending = session.request(operation);
            let outcome = Box::pin(self.respond(&mut pending, &head, &mut content, route)).await;
            let mut response = outcome.unwrap_or_else(|error| {
                pending.fail();
                failure(&error)
            });
            let accepts_json =
                head.headers.get(header::ACCEPT).is_some_and(|types| types == "application/json");
            let content_type = if accepts_json { "application/json" } else { CONTENT_TYPE };
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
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
            return Err(ApiError::new(403, "requests from web pages are not allowed"));
        }
        let (broker, session) = (self.slot.get()?, pending.session());
        pending.authenticate_http(&head.headers).await?;
        let Admitted { ctx, meter, .. } = pending.admit(0, Deadline::within(TIMEOUT)).await?;
        let (route, parameters) = route?;
        let (body, _charge) =
            if route.has_body() { Some(body::read(session, &meter, content).await?) } else { None }.unzip();
        let Ok(Ok(_turn)) = ctx.deadline.bound(self.lists.acquire_many(route.is_list().into())).await else {
            return Err(ApiError::new(503, "too many lists are being built"));
        };
        let query = head.uri.query().unwrap_or_default();
        let call = Call {
            schemas: broker.schemas(),
            ctx: &ctx,
            session,
            parameters,
            query,
            body: body.unwrap_or_default(),
        };
        let reply = (route.handler)(&call).await?;
        meter.charge_response(reply.as_ref().len());
        Ok(Response::new(reply.into_body(session)))
    }
}

fn failure(error: &ApiError) -> Response<Body> {
    let mut response = Response::new(error.body().into());
    *response.status_mut() = error.status();
    match error.status() {
        StatusCode::INTERNAL_SERVER_ERROR => {
            tracing::error!(?error, "a request to the schema registry failed");
        }
        StatusCode::UNAUTHORIZED => {
            let challenge = HeaderValue::from_static("Basic realm=\"Tidemill\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        _ => {}
    }
    response
}
