//! The outermost layer of the gRPC server. It has each request admitted from its headers, before any of its body is read.

mod expiring;

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use futures::{FutureExt, future::BoxFuture};
use http::{HeaderMap, Request, Response, header::AUTHORIZATION, request::Parts};
use tidemill_broker_core::{
    CredentialName, Credentials, RequestContext, RequestError,
    listener::{self, Admitted, Affinity, MessageMeter, Operation, Session},
};
use tidemill_runtime::net::tls::Peer;
use tidemill_types::ErrorCode;
use tokio::sync::mpsc;
use tonic::{Status, body::Body};
use tower::{Service, ServiceExt};

use self::expiring::Expiring;
use crate::{
    context::{self, CREDENTIAL, FORWARDED, PERSON, PRINCIPAL, QUALIFIED_PRINCIPAL},
    lists::{Inspection, Shapes},
    policy,
    throttle::{ThrottledRequest, ThrottledResponse},
};

/// Health checks need no credentials.
const HEALTH: &str = "/grpc.health.v1.Health/";
/// The longest method name in the audit log, in bytes.
const MAX_OPERATION: usize = 100;

/// Turns an error into the status that a method's clients expect.
type Render = fn(RequestError) -> Status;

/// An extension of a request whose body is produced only once the request is admitted.
#[derive(Clone)]
pub(crate) struct OnAdmission(pub(crate) mpsc::Sender<Admission>);

/// What the producer of such a body gets.
pub(crate) struct Admission {
    pub(crate) ctx: RequestContext,
    /// `None` for a caller without quotas.
    pub(crate) meter: Option<MessageMeter>,
}

/// The wrapped services, for one connection.
#[derive(Clone)]
pub(crate) struct Authenticated<S>(pub(crate) S, pub(crate) Arc<Session>, pub(crate) Arc<Shapes>);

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
        let Self(inner, session, shapes) = self.clone();
        async move {
            let mut pending = begin(&session, request.uri().path());
            let response = respond(inner, &mut pending, &shapes, request).await?;
            // An error without a message has its status in the headers.
            if response.headers().get(Status::GRPC_STATUS).is_some_and(|code| code != "0") {
                pending.fail();
            }
            Ok(response)
        }
        .boxed()
    }
}

fn begin<'a>(session: &'a Session, path: &str) -> listener::Request<'a> {
    let name = path.trim_start_matches('/');
    let operation = session.listener().operation(name);
    let mut pending = session.request(operation);
    if operation == Operation::OTHER {
        pending.set_audit_name(&name[..name.floor_char_boundary(MAX_OPERATION)]);
    }
    pending
}

async fn respond<S>(
    inner: S,
    pending: &mut listener::Request<'_>,
    shapes: &Shapes,
    request: Request<Body>,
) -> Result<Response<Body>, Infallible>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
{
    let (mut head, mut body) = request.into_parts();
    let render = crate::typed::renderer(head.uri.path());
    let Admitted { ctx, meter, .. } = match admit(pending, &mut head).await {
        Ok(admitted) => admitted,
        Err(error) => return Ok(render(error).into_http()),
    };
    let method = head.uri.path().trim_start_matches('/');
    let affinity = if ctx.is_forwarded() { Affinity::ThisBroker } else { policy::affinity(method) };
    pending.session().note_affinity(affinity);
    if let Some(OnAdmission(producer)) = head.extensions.remove() {
        let meter = meter.is_active().then(|| pending.message_meter(&meter, ctx.deadline));
        // A producer that is gone has failed the body.
        drop(producer.try_send(Admission { ctx: ctx.clone(), meter }));
    }
    if meter.is_active() {
        body = Body::new(ThrottledRequest::new(body, pending.message_meter(&meter, ctx.deadline), render));
    }
    // It holds the memory of the decoded request, so it lives until the response is ready.
    let inspector =
        Inspection::of(shapes, head.uri.path(), &ctx, meter.is_active(), pending.session().memory());
    if let Some(inspector) = &inspector {
        head.extensions.insert(inspector.clone());
    }
    head.extensions.insert(ctx);
    let response = inner.oneshot(Request::from_parts(head, body));
    let principal = meter.principal();
    if !principal.is_user() {
        return response.await;
    }
    let mut response = tokio::select! {
        biased;
        response = response => response?,
        error = principal.cut_off() => render(error).into_http(),
    };
    if meter.is_active() {
        response = response.map(|body| Body::new(ThrottledResponse::new(body, meter.clone())));
    }
    Ok(response.map(|body| Body::new(Expiring::new(body, principal.clone(), render))))
}

async fn admit(pending: &mut listener::Request<'_>, head: &mut Parts) -> Result<Admitted, RequestError> {
    let session = pending.session();
    let user = head.headers.get(QUALIFIED_PRINCIPAL).or_else(|| head.headers.get(PRINCIPAL));
    let user = user.map(|name| (name.to_str().unwrap_or_default(), forwarded_credential(&head.headers)));
    let names_user = user.is_some();
    let is_broker = pending.trust_broker(head.headers.contains_key(FORWARDED), user).await?;
    let is_known = session.is_open() || (is_broker && names_user);
    if !is_broker {
        head.headers.remove(FORWARDED);
    }
    let is_health_check = || head.uri.path().starts_with(HEALTH) && session.info().peer != Peer::Plaintext;
    if !is_known && !is_health_check() {
        let refuse = |error| session.access().refuse(&pending.unauthenticated(), error);
        let credentials = credentials(&head.headers).map_err(refuse)?;
        pending.authenticate(credentials).await?;
    }
    // The time that a request waits for a quota counts against its deadline.
    pending.admit(0, context::deadline(&head.headers)).await
}

fn forwarded_credential(headers: &HeaderMap) -> Option<CredentialName> {
    let text = |key: &str| String::from_utf8(BASE64_STANDARD.decode(headers.get(key)?).ok()?).ok();
    Some(CredentialName { id: text(CREDENTIAL)?, person: text(PERSON) })
}

fn credentials(headers: &HeaderMap) -> Result<Credentials<'_>, RequestError> {
    let Some(value) = headers.get(AUTHORIZATION) else { return Ok(Credentials::None) };
    match value.to_str().ok().and_then(|text| text.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
            Ok(Credentials::bearer(token, headers))
        }
        _ => Err(RequestError::new(
            ErrorCode::Unauthenticated,
            "invalid authorization metadata: expected \"Bearer TOKEN\"",
        )),
    }
}
