//! Enforces a user's quotas of requests and bytes, before a request takes any of the broker's memory.
//!
//! A waiting message stays in the HTTP/2 window, which slows the client. Reads wait for the quota of bytes out in the core.

mod request;
mod response;
mod scanner;
mod window;

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{FutureExt, future::BoxFuture};
use http::{Request, Response};
use tidemill_broker_core::{Patience, Principal, Quota};
use tonic::body::Body;
use tower::{Service, ServiceExt};

pub(crate) use self::window::{Window, stream_credit};
use self::{
    request::{Meter, ThrottledRequest},
    response::ThrottledResponse,
};
use crate::{authentication::Connection, context};

/// A message up to this size that carries no records never waits for a quota of bytes.
const SMALL: u64 = 64 << 10;

/// What the quotas have to know about a method.
#[derive(Clone, Copy)]
struct Method {
    /// Its request is a stream.
    streams: bool,
    /// Its requests carry records.
    writes: bool,
    /// Its responses carry records, which the core has paced.
    reads: bool,
}

impl Method {
    fn of(path: &str) -> Self {
        let name = path.strip_prefix("/tidemill.v1.").unwrap_or_default();
        let (streams, writes, reads) = match name {
            "Producer/Produce" | "Messages/Publish" | "Queues/Send" => (false, true, false),
            "Producer/ProduceStream" => (true, true, false),
            "Consumer/Fetch" | "Messages/Consume" | "Queues/Receive" => (false, false, true),
            "Consumer/FetchStream" | "Queues/ReceiveStream" => (true, false, true),
            "Groups/Subscribe" => (true, false, false),
            _ => (false, false, false),
        };
        Self { streams, writes, reads }
    }
}

type Responding = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// The wrapped services.
#[derive(Clone)]
pub(crate) struct Throttled<S>(pub(crate) S);

impl<S> Service<Request<Body>> for Throttled<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future = Responding>
        + Clone
        + Send
        + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Responding;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let extensions = request.extensions();
        let (Some(principal), Some(connection)) =
            (extensions.get::<Principal>().filter(|p| p.is_metered()), extensions.get::<Arc<Connection>>())
        else {
            return self.0.call(request);
        };
        let (principal, window) = (principal.clone(), connection.window.clone());
        let (method, render) =
            (Method::of(request.uri().path()), crate::typed::renderer(request.uri().path()));
        // The time that the call waits here counts against its deadline.
        let deadline = context::deadline(request.headers());
        request.extensions_mut().insert(deadline);
        let inner = self.0.clone();
        async move {
            // Opening a stream is a request too. Other calls are charged with their message, whose size is not known yet.
            if method.streams {
                match principal.pace(&[(Quota::Requests, 1)], Patience::Until(deadline)) {
                    Ok(Some(pause)) => pause.await,
                    Ok(None) => {}
                    Err(error) => return Ok(render(error).into_http()),
                }
            }
            let meter = Meter::new(principal.clone(), method, deadline, window);
            let request = request.map(|body| Body::new(ThrottledRequest::new(body, meter, render)));
            let response = inner.oneshot(request).await?;
            Ok(response.map(|body| Body::new(ThrottledResponse::new(body, principal, method))))
        }
        .boxed()
    }
}
