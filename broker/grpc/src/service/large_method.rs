//! Gives some methods of a service a larger request limit. tonic has only one limit for each server.

use std::task::{Context, Poll};

use tonic::server::NamedService;
use tower::Service;

/// Two generated servers of the same service, of which one handles only the methods at `paths`.
#[derive(Clone)]
pub(crate) struct WithLargeMethod<S> {
    pub(crate) paths: &'static [&'static str],
    pub(crate) large: S,
    pub(crate) others: S,
}

impl<S: NamedService> NamedService for WithLargeMethod<S> {
    const NAME: &'static str = S::NAME;
}

impl<B, S: Service<http::Request<B>>> Service<http::Request<B>> for WithLargeMethod<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    /// Generated servers are always ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> S::Future {
        let is_large = self.paths.contains(&request.uri().path());
        let server = if is_large { &mut self.large } else { &mut self.others };
        server.call(request)
    }
}
