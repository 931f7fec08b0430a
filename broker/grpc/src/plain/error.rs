//! Errors in Connect's JSON form, with Tidemill's code added.

use axum::body::Body;
use base64::{Engine, prelude::BASE64_STANDARD_NO_PAD};
use http::{HeaderValue, Response, StatusCode, header};
use prost::Message;
use serde_json::{Value, json};
use tidemill_broker_core::RequestError;
use tidemill_types::ErrorCode;
use tonic::{Code, Status};

use crate::{
    application_status,
    convert::error::{from_status, item},
};

/// Why a request does not become a gRPC request.
pub(super) struct Refusal {
    error: RequestError,
    /// Replaces the HTTP status of the error's code.
    status: Option<StatusCode>,
    /// The methods that the path has.
    allow: Option<HeaderValue>,
}

impl From<RequestError> for Refusal {
    fn from(error: RequestError) -> Self {
        Self { error, status: None, allow: None }
    }
}

impl Refusal {
    pub(super) fn new(status: StatusCode, error: RequestError) -> Self {
        Self { status: Some(status), ..error.into() }
    }

    pub(super) fn method(allowed: &[&str]) -> Self {
        let why = format!("the method for this path must be {}", allowed.join(" or "));
        let refusal =
            Self::new(StatusCode::METHOD_NOT_ALLOWED, RequestError::new(ErrorCode::Unsupported, why));
        Self { allow: allowed.join(", ").parse().ok(), ..refusal }
    }

    pub(super) fn into_response(self) -> Response<Body> {
        let mut response = response(&application_status(self.error));
        *response.status_mut() = self.status.unwrap_or(response.status());
        response.headers_mut().extend(self.allow.map(|methods| (header::ALLOW, methods)));
        response
    }
}

pub(super) fn json_response(json: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(json.into());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// The response to a request that has failed.
pub(super) fn response(status: &Status) -> Response<Body> {
    let error = request_error(status);
    let mut response = json_response(to_json(status) + "\n");
    *response.status_mut() = match error.code() {
        ErrorCode::MessageTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorCode::QuotaExceeded => StatusCode::TOO_MANY_REQUESTS,
        _ => connect_code(status.code()).1,
    };
    if status.code() == Code::Unauthenticated {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    if let Some(ms) = error.details().retry_after_ms {
        response.headers_mut().insert(header::RETRY_AFTER, ms.div_ceil(1_000).into());
    }
    response
}

pub(super) fn request_error(status: &Status) -> RequestError {
    from_status(status).unwrap_or_else(|| RequestError::new(ErrorCode::Internal, status.message()))
}

/// One line of JSON, with what people read first at its start.
pub(super) fn to_json(status: &Status) -> String {
    let error = request_error(status);
    let item = item(&error);
    let members = [
        ("code", Some(connect_code(status.code()).0.into())),
        ("message", Some(status.message().into())),
        ("tidemillCode", Some(item.code.into())),
        ("subcode", (!item.subcode.is_empty()).then(|| item.subcode.into())),
        ("field", error.violation().map(|(field, _)| field.into())),
        ("retryable", Some(item.retryable.into())),
        ("details", Some(details(status))),
    ];
    let member = |(name, value): (&str, Option<Value>)| Some(format!("\"{name}\":{}", value?));
    format!("{{{}}}", members.into_iter().filter_map(member).collect::<Vec<_>>().join(","))
}

/// The `google.rpc` details, as Connect's clients decode them.
fn details(status: &Status) -> Value {
    let all = tonic_types::Status::decode(status.details()).map(|status| status.details).unwrap_or_default();
    let detail = |any: &prost_types::Any| json!({ "type": any.type_url.rsplit('/').next(), "value": BASE64_STANDARD_NO_PAD.encode(&any.value) });
    all.iter().map(detail).collect()
}

/// Connect's name and HTTP status for a gRPC code.
fn connect_code(code: Code) -> (&'static str, StatusCode) {
    match code {
        Code::InvalidArgument => ("invalid_argument", StatusCode::BAD_REQUEST),
        Code::FailedPrecondition => ("failed_precondition", StatusCode::BAD_REQUEST),
        Code::OutOfRange => ("out_of_range", StatusCode::BAD_REQUEST),
        Code::Unauthenticated => ("unauthenticated", StatusCode::UNAUTHORIZED),
        Code::PermissionDenied => ("permission_denied", StatusCode::FORBIDDEN),
        Code::NotFound => ("not_found", StatusCode::NOT_FOUND),
        Code::AlreadyExists => ("already_exists", StatusCode::CONFLICT),
        Code::Aborted => ("aborted", StatusCode::CONFLICT),
        Code::ResourceExhausted => ("resource_exhausted", StatusCode::TOO_MANY_REQUESTS),
        Code::Internal => ("internal", StatusCode::INTERNAL_SERVER_ERROR),
        Code::DataLoss => ("data_loss", StatusCode::INTERNAL_SERVER_ERROR),
        Code::Unimplemented => ("unimplemented", StatusCode::NOT_IMPLEMENTED),
        Code::Unavailable => ("unavailable", StatusCode::SERVICE_UNAVAILABLE),
        Code::DeadlineExceeded => ("deadline_exceeded", StatusCode::GATEWAY_TIMEOUT),
        // No error of the broker has these codes.
        Code::Ok | Code::Cancelled | Code::Unknown => ("unknown", StatusCode::INTERNAL_SERVER_ERROR),
    }
}
