//! Plain HTTP on the gRPC port, which `docs/reference/http.md` describes.
//!
//! A request is translated into a gRPC request and passes through the same layers as any other, so it has the same
//! authentication, grants, quotas, limits, metrics and audit lines. Its body is read only after those layers have admitted it.

mod api;
mod body;
mod call;
mod cloud_event;
mod connection;
mod cors;
mod error;
mod events;
mod exchange;
mod field;
pub(crate) mod idempotency;
mod position;
mod query;
mod record;
mod responses;

use std::sync::Arc;

use axum::body::Body;
use futures::future::BoxFuture;
use http::{HeaderValue, Method, Request, Response, Version, header, request::Parts};
use tidemill_broker_core::{
    BrokerSlot,
    listener::{
        Operation, Session,
        http::{Origins, discard, finish},
    },
};

pub(crate) use self::connection::serve;
use self::{call::Call, error::Refusal, exchange::Grpc};

/// Serves the plain requests of one connection.
pub(crate) struct Plain {
    pub(crate) session: Arc<Session>,
    pub(crate) slot: BrokerSlot,
    pub(crate) origins: Arc<Origins>,
}

impl Plain {
    fn handle(self: Arc<Self>, request: Request<Body>, grpc: Grpc) -> BoxFuture<'static, Response<Body>> {
        Box::pin(async move {
            let (head, mut body) = request.into_parts();
            let origin = self.origins.check(&head, &self.session);
            let mut response = match &origin {
                Err(error) => self.refuse(error.clone().into()),
                Ok(Some(_)) if head.method == Method::OPTIONS => cors::preflight(&head.headers),
                Ok(_) => Box::pin(self.respond(&head, &mut body, grpc)).await,
            };
            let headers = response.headers_mut();
            headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
            headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
            if let Ok(Some(origin)) = origin {
                cors::allow(headers, origin);
            }
            if head.version == Version::HTTP_2 && !self.session.is_authenticated() {
                // Dropping the body would reset the stream, and curl would report that instead of the response. The limits
                // on a connection without credentials end this task.
                tokio::spawn(discard(std::mem::take(&mut body)));
            }
            finish(&self.session, head.version, body, headers).await;
            response
        })
    }

    async fn respond(&self, head: &Parts, body: &mut Body, grpc: Grpc) -> Response<Body> {
        let call = match Call::of(head) {
            Ok(call) => call,
            Err(refusal) => return self.refuse(refusal),
        };
        match self.exchange(&call, head, body, grpc).await {
            Ok(response) => response,
            Err(status) if call.is_stream() && events::should_reconnect(&head.headers, &status) => {
                events::failed(&status)
            }
            Err(status) => error::response(&status),
        }
    }

    /// Refuses a request that does not become a gRPC request.
    fn refuse(&self, refusal: Refusal) -> Response<Body> {
        self.session.request(Operation::OTHER).fail();
        refusal.into_response()
    }
}
