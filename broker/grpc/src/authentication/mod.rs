//! The outermost layer of the gRPC server. It authenticates each request from its headers, before any of its body is read.

mod connection;
mod expiring;

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use http::{HeaderMap, Request, Response, header::AUTHORIZATION, request::Parts};
use tidemill_broker_core::{Access, AuthMode, Credentials, Principal, RequestError};
use tidemill_runtime::net::tls::Peer;
use tidemill_types::ErrorCode;
use tonic::{Status, body::Body};
use tower::{Service, ServiceExt};

pub(crate) use self::connection::Connection;
use self::expiring::Expiring;
use crate::context::{self, FORWARDED, Operation, PRINCIPAL};

/// Health checks need no credentials.
const HEALTH: &str = "/grpc.health.v1.Health/";
/// How long a unary request may continue after its authentication has ended. It is long enough for a write to report its result.
const GRACE: Duration = Duration::from_secs(1);

/// Turns an error into the status that a method's clients expect.
type Render = fn(RequestError) -> Status;

/// The wrapped services.
#[derive(Clone)]
pub(crate) struct Authenticated<S>(pub(crate) S, pub(crate) Arc<Access>);

impl<S> Service<Request<Body>> for Authenticated<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Self(inner, access) = self.clone();
        async move {
            let (mut head, body) = request.into_parts();
            let render = crate::typed::renderer(head.uri.path());
            let principal = match authenticate(&access, &mut head).await {
                Ok(principal) => principal,
                Err(error) => return Ok(render(error).into_http()),
            };
            head.extensions.insert(principal.clone());
            let response = inner.oneshot(Request::from_parts(head, body));
            if !principal.is_user() {
                return response.await;
            }
            let cut_off = async {
                let error = principal.ended().await;
                tokio::time::sleep(GRACE).await;
                render(error).into_http()
            };
            let response = tokio::select! {
                biased;
                response = response => response?,
                refusal = cut_off => refusal,
            };
            Ok(response.map(|body| Body::new(Expiring::new(body, principal, render))))
        }
        .boxed()
    }
}

async fn authenticate(access: &Access, head: &mut Parts) -> Result<Principal, RequestError> {
    let connection = head.extensions.get::<Arc<Connection>>().cloned();
    let connection =
        connection.ok_or_else(|| RequestError::new(ErrorCode::Internal, "the request has no connection"))?;
    let peer = &connection.info.peer;
    if access.mode() != AuthMode::Off {
        head.extensions.insert(Operation::of(head.uri.path()));
    }
    if !access.is_broker(peer) {
        head.headers.remove(FORWARDED);
    } else if let Some(name) = head.headers.get(PRINCIPAL) {
        return access.forwarded(name.to_str().unwrap_or_default()).await;
    }
    if let Some(principal) = access.without_credentials(peer) {
        return Ok(principal);
    }
    if head.uri.path().starts_with(HEALTH) && *peer != Peer::Plaintext {
        return Ok(Principal::default());
    }
    let ctx = context::of_parts(&head.headers, &head.extensions);
    let credentials = credentials(&head.headers).map_err(|error| access.refuse(&ctx, error))?;
    let principal = access.authenticate(&ctx, peer, credentials).await?;
    connection.admit(&principal)?;
    Ok(principal)
}

fn credentials(headers: &HeaderMap) -> Result<Credentials<'_>, RequestError> {
    let Some(value) = headers.get(AUTHORIZATION) else { return Ok(Credentials::None) };
    match value.to_str().ok().and_then(|text| text.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
            Ok(Credentials::Bearer(token.trim()))
        }
        _ => Err(RequestError::new(
            ErrorCode::Unauthenticated,
            "invalid authorization metadata: expected \"Bearer TOKEN\"",
        )),
    }
}
