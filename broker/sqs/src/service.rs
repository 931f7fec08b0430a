//! Turns an HTTP request into an action, and its outcome into a response.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Router,
    body::Body,
    extract::{Request, State},
    http::{HeaderValue, Method, header, request::Parts},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use prometheus_client::metrics::{counter::Counter, family::Family};
use tidemill_broker_core::{
    BrokerConfig, Deadline, Front, FrontContext, Listener, Quota, RequestContext, ResponseCharge,
};
use tidemill_runtime::net;
use tokio::sync::Semaphore;
use uuid::Uuid;

use crate::{
    action::Action,
    actions::{self, Call},
    address::Endpoint,
    body,
    connection::Connection,
    error::{Kind, Result, SqsError},
    intake::{Intake, UNVERIFIED_BYTES},
    protocol::Protocol,
    quota, server,
};

/// The port that local SQS servers commonly use.
pub const DEFAULT_PORT: u16 = 9324;
/// How long an action may take. It is above the longest poll, and below the 30 s after which the Java SDK gives up.
const ACTION_TIMEOUT: Duration = Duration::from_secs(28);
/// Smaller responses and unverified bodies are not charged: they are less than the buffers of their connection.
pub(crate) const UNCHARGED_BYTES: usize = 16 << 10;

struct Service {
    context: FrontContext,
    public_url: Option<String>,
    listen: String,
    unverified: Semaphore,
    requests: Family<[(&'static str, &'static str); 2], Counter>,
}

/// Serves the SQS API on `listener` for the broker that `config` describes.
#[must_use]
pub fn front(listener: net::Listener, config: &BrokerConfig) -> Front {
    let (name, public_url) = (config.name.clone(), config.sqs_public_url.clone());
    Front::new("SQS server", move |context: FrontContext| {
        let listen = listener.local_addr().to_string();
        let (unverified, slot) = (Semaphore::new(UNVERIFIED_BYTES), context.slot.clone());
        let service = Service { context, public_url, listen, unverified, requests: Family::default() };
        service.context.metrics.register("broker", &[("member", &name)], |registry| {
            registry.register("sqs_requests", "SQS requests by action and result", service.requests.clone());
        });
        let close = service.context.tokens.close_server.clone();
        server::serve(listener, Router::new().fallback(handle).with_state(Arc::new(service)), slot, close)
    })
}

async fn handle(
    State(service): State<Arc<Service>>,
    Extension(connection): Extension<Arc<Connection>>,
    request: Request,
) -> Response {
    let (head, mut body) = request.into_parts();
    let (protocol, id) = (Protocol::of(&head.headers), Uuid::new_v4().to_string());
    let mut action = None;
    let outcome = service.respond(&connection, &head, &mut body, &id, &mut action).await;
    let result = outcome.as_ref().map_or_else(|error| error.kind.code(), |_| "OK");
    service
        .requests
        .get_or_create(&[("action", action.map_or("Unknown", Action::name)), ("result", result)])
        .inc();
    let mut response = match outcome {
        Ok(bytes) => Body::from(bytes).into_response(),
        Err(error) => {
            body::discard(body).await;
            let mut response = failure(protocol, &error, &id);
            // Otherwise a client could keep a connection without credentials, or reuse one that is about to time out.
            if error.kind.is_authentication() || !connection.is_admitted() {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            response
        }
    };
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(protocol.content_type()));
    headers.extend(
        HeaderValue::try_from(id).map(|id| (header::HeaderName::from_static("x-amzn-requestid"), id)),
    );
    response
}

fn failure(protocol: Protocol, error: &SqsError, id: &str) -> Response {
    if error.kind == Kind::InternalError {
        tracing::error!(%error, request = id, "an SQS request failed");
    }
    let code = [("x-amzn-query-error", format!("{};{}", error.kind.code(), error.fault()))];
    (error.kind.status(), code, protocol.encode_error(error, id)).into_response()
}

impl Service {
    /// Sets `decoded` as soon as the action is known.
    async fn respond(
        &self,
        connection: &Connection,
        head: &Parts,
        body: &mut Body,
        id: &str,
        decoded: &mut Option<Action>,
    ) -> Result<Bytes> {
        check_head(head)?;
        let broker = self.context.slot.get()?;
        let mut ctx = RequestContext {
            operation: Protocol::announced_action(&head.headers).map(|action| action.name().into()),
            remote: connection.info.remote_addr,
            disconnect: Some(connection.disconnect.clone()),
            ..RequestContext::anonymous(Listener("sqs"), Deadline::NONE)
        };
        let intake =
            Intake { broker, access: self.context.slot.access(), connection, unverified: &self.unverified };
        let (bytes, charge) = intake.run(&mut ctx, head, body).await?;
        let protocol = Protocol::of(&head.headers);
        let request = protocol.decode(head, &bytes);
        *decoded = request.as_ref().ok().map(|(action, _)| *action);
        let pause = if decoded.is_some_and(Action::returns_data) {
            quota::output_pause(&ctx.principal)?
        } else {
            None
        };
        // The user's next requests pay for what this one uses.
        ctx.principal.charge(Quota::Requests, 1);
        ctx.principal.charge(Quota::BytesIn, (bytes.len() + head.uri.query().map_or(0, str::len)) as u64);
        drop(bytes);
        let (action, params) = request?;
        ctx.operation.get_or_insert_with(|| action.name().into());
        let call = Call {
            broker: broker.clone(),
            ctx: ctx.with_deadline(Deadline::within(ACTION_TIMEOUT)),
            endpoint: Endpoint::of(head, connection.is_encrypted(), self.public_url.as_deref(), &self.listen),
            tokens: self.context.tokens.clone(),
        };
        let text = {
            let output = Box::pin(actions::run(&call, action, params, charge, pause)).await?;
            protocol.encode(action, &output, id)
        };
        ctx.principal.charge(Quota::BytesOut, text.len() as u64);
        if text.len() <= UNCHARGED_BYTES {
            return Ok(text.into());
        }
        let charge = broker.memory().reserve_response(&ctx, text.capacity()).await?;
        Ok(Bytes::from_owner(Charged { text, _charge: charge }))
    }
}

fn check_head(head: &Parts) -> Result<()> {
    if ![Method::POST, Method::GET].contains(&head.method) {
        return Err(SqsError::new(Kind::InvalidAction, "The HTTP method must be POST or GET."));
    }
    // A Query request is an ordinary form, which any web page could make a browser send to a local broker.
    if head.headers.get("sec-fetch-site").is_some_and(|site| site != "none" && site != "same-origin") {
        return Err(SqsError::new(
            Kind::AccessDenied,
            "Requests from web pages of other origins are not allowed.",
        ));
    }
    Ok(())
}

/// hyper drops a body's bytes once it has written them.
struct Charged {
    text: String,
    _charge: ResponseCharge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}
