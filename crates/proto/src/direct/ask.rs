//! The client's side of answers whose payloads are not copied.

use std::task::{Context, Poll};

use prost::Message;
use tonic::{
    Request, Status,
    body::Body,
    client::Grpc,
    codegen::{BoxFuture, Service, http},
    transport::Error,
};
use tonic_prost::ProstCodec;

use super::{Inbound, swap::Swap};

/// Calls the method at `path` (`/package.Service/Method`), which takes one message and answers one or many of at most `max` bytes each.
///
/// # Errors
/// As the stubs: the call did not get through, or was refused before its first message.
pub async fn ask<Q, A>(
    channel: impl Service<
        http::Request<Body>,
        Response = http::Response<Body>,
        Error = Error,
        Future: Send + 'static,
    >,
    path: &'static str,
    request: Request<Q>,
    max: usize,
) -> Result<Inbound<A>, Status>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let mut grpc = Grpc::new(Taking(channel));
    grpc.ready().await.map_err(|e| Status::unknown(format!("the connection is not ready: {e}")))?;
    let path = http::uri::PathAndQuery::from_static(path);
    Ok(Inbound::of_answer(grpc.server_streaming(request, path, ProstCodec::default()).await?, max))
}

/// Leads the bodies of answers past the stubs.
struct Taking<S>(S);

impl<S> Service<http::Request<Body>> for Taking<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Error>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let response = self.0.call(request);
        Box::pin(async move {
            let mut response = response.await?;
            // Answers that are nothing but a status, and a proxy's pages of errors, are for the stubs to explain.
            if response.status() == http::StatusCode::OK && !response.headers().contains_key(super::STATUS) {
                let body = std::mem::take(response.body_mut());
                response.extensions_mut().insert(Swap::new(body));
            }
            Ok(response)
        })
    }
}
