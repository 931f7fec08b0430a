//! Runs a call as a gRPC request, and translates the response.

use std::convert::Infallible;

use axum::body::Body;
use bytes::{BufMut, Bytes};
use futures::{future::BoxFuture, stream};
use http::{HeaderValue, Request, Response, Uri, header, request::Parts};
use http_body::{Body as _, Frame};
use http_body_util::StreamBody;
use prost::Message;
use tidemill_broker_core::{
    RequestContext, RequestError,
    listener::{MessageMeter, http::counted},
};
use tidemill_proto::CLUSTER_ID;
use tidemill_schema::Integers;
use tidemill_types::trace::TraceContext;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;
use tower::Service;

use super::{
    Plain,
    api::{Api, Method},
    body::{self, MAX_BODY_BYTES, convert},
    call::{Call, Form},
    error, events, idempotency,
    position::Position,
    record,
    responses::{PREFIX, Responses},
};
use crate::{
    application_status,
    authentication::{Admission, OnAdmission},
};

type GrpcBody = tonic::body::Body;
type GrpcFuture = BoxFuture<'static, Result<Response<GrpcBody>, Infallible>>;

/// The only headers that are passed on. Others could claim that the request comes from a broker.
const METADATA: [&str; 5] =
    ["authorization", idempotency::NAME, TraceContext::PARENT, TraceContext::STATE, CLUSTER_ID];

/// The layers and services that gRPC requests pass through, for one request.
pub(super) struct Grpc(Box<dyn FnOnce(Request<GrpcBody>) -> GrpcFuture + Send>);

impl Grpc {
    pub(super) fn new(
        mut service: impl Service<Request<GrpcBody>, Future = GrpcFuture> + Send + 'static,
    ) -> Self {
        Self(Box::new(move |request| service.call(request)))
    }
}

impl Plain {
    pub(super) async fn exchange(
        &self,
        call: &Call,
        head: &Parts,
        body: &mut Body,
        grpc: Grpc,
    ) -> Result<Response<Body>, Status> {
        let (on_admission, mut admission) = mpsc::channel(1);
        let (message_sender, message) = oneshot::channel();
        let mut request = grpc_request(call, head, message);
        request.extensions_mut().insert(OnAdmission(on_admission));
        let mut position = Position::default();
        let translating = async {
            if let Some(Admission { ctx, meter }) = admission.recv().await {
                let announced = body.size_hint().lower().min(MAX_BODY_BYTES as u64);
                let message = match self.translate(call, &ctx, head, body, &mut position).await {
                    Ok(translated) => Ok(framed(&translated)),
                    Err(error) => Err(charge_refused(meter, announced).await.err().unwrap_or(error)),
                };
                // The receiver is gone if the request has failed already.
                drop(message_sender.send(message));
            }
            std::future::pending::<Infallible>().await
        };
        let Ok(response) = tokio::select! {
            biased;
            response = (grpc.0)(request) => response,
            never = translating => match never {},
        };
        let responses = Responses::new(response)?;
        let Some(method) = call.unary else {
            return Ok(events::response(&call.name, position, responses, self.session.memory().clone()));
        };
        self.print(method, responses.single().await?).await.map_err(application_status)
    }

    /// Encodes the gRPC request. A stream also gets the `position` that it starts at.
    async fn translate(
        &self,
        call: &Call,
        ctx: &RequestContext,
        head: &Parts,
        body: &mut Body,
        position: &mut Position,
    ) -> Result<Vec<u8>, RequestError> {
        let memory = self.session.memory();
        Ok(match call.form {
            Form::Json(method) => body::encode_json(memory, method, body).await?,
            Form::Publish => record::publish(memory, &call.name, head, body).await?,
            Form::Send => record::send(memory, &call.name, head, body).await?,
            Form::Events => {
                *position = Position::start(self.slot.get()?, ctx, &call.name, head).await?;
                position.request(&call.name).encode_to_vec()
            }
        })
    }

    async fn print(&self, method: &'static Method, message: Bytes) -> Result<Response<Body>, RequestError> {
        let api = Api::get()?;
        let json =
            convert(message.len(), move || api.mapping.print(&method.response, &message, Integers::Strings))
                .await?;
        let json = json.map_err(|error| RequestError::internal("print the response", &error.to_string()))?;
        Ok(error::json_response(counted(self.session.memory(), json + "\n")))
    }
}

/// The request's body waits for `message`.
fn grpc_request(
    call: &Call,
    head: &Parts,
    message: oneshot::Receiver<Result<Bytes, RequestError>>,
) -> Request<GrpcBody> {
    let frame = async move {
        let cancelled = |_| RequestError::internal("translate the request", "it was cancelled");
        message.await.map_err(cancelled).flatten().map(Frame::data).map_err(application_status)
    };
    let mut request = Request::new(GrpcBody::new(StreamBody::new(stream::once(frame))));
    *request.method_mut() = http::Method::POST;
    *request.uri_mut() = Uri::from_static(call.path);
    let headers = request.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    for name in METADATA {
        for value in head.headers.get_all(name) {
            headers.append(name, value.clone());
        }
    }
    if let Some(timeout) = call.timeout_ms.and_then(|ms| HeaderValue::try_from(format!("{ms}m")).ok()) {
        headers.insert("grpc-timeout", timeout);
    }
    request
}

fn framed(message: &[u8]) -> Bytes {
    let mut frame = Vec::with_capacity(PREFIX + message.len());
    frame.put_u8(0);
    frame.put_uint(message.len() as u64, PREFIX - 1);
    frame.extend_from_slice(message);
    frame.into()
}

/// A request that yields no message counts against the quotas too, as a malformed gRPC message does.
async fn charge_refused(meter: Option<MessageMeter>, bytes: u64) -> Result<(), RequestError> {
    if let Some(mut meter) = meter
        && let Some(pause) = meter.charge(bytes)?
    {
        pause.await;
    }
    Ok(())
}
