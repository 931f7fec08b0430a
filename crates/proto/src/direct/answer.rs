//! The server's side of answers whose payloads are not copied.

use std::task::{Context, Poll};

use tonic::{
    Response, Status,
    body::Body,
    codegen::{
        BoxFuture, Service, http,
        tokio_stream::{Stream, StreamExt},
    },
    server::NamedService,
};

use super::{Pieced, send::fallible_body, swap::Swap};

/// An answer of `messages` and the status OK, for a server behind [`Answering`]. The stubs get `stand_in`, which goes nowhere.
pub fn answer<T, M: Pieced + 'static>(
    stand_in: T,
    messages: impl Stream<Item = M> + Send + 'static,
) -> Response<T> {
    fallible_answer(stand_in, messages.map(Ok))
}

/// Like [`answer()`], but the first error ends the answer and becomes its status.
pub fn fallible_answer<T, M: Pieced + 'static>(
    stand_in: T,
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
) -> Response<T> {
    let ok = http::HeaderMap::from_iter([(super::STATUS, http::HeaderValue::from_static("0"))]);
    let mut response = Response::new(stand_in);
    response.extensions_mut().insert(Swap::new(fallible_body(messages, Some(ok))));
    response
}

/// A server that exchanges the body of answers made by [`answer()`] and leaves others alone.
#[derive(Clone, Debug)]
pub struct Answering<S>(pub S);

impl<S: NamedService> NamedService for Answering<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Answering<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Future: Send + 'static>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<S::Response, S::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let response = self.0.call(request);
        Box::pin(async move {
            let mut response = response.await?;
            if let Some(body) = response.extensions_mut().remove::<Swap>().and_then(|s| s.take()) {
                *response.body_mut() = body;
            }
            Ok(response)
        })
    }
}
