//! Errors as the management API reports them.

use axum::http::StatusCode;
use serde_json::json;
use tidemill_amqp_wire::{Exception, ReplyCode};
use tidemill_broker_core::RequestError;
use tidemill_types::ErrorCode;

use crate::exceptions::{exception, is_transient};

pub(super) type Result<T, E = ApiError> = std::result::Result<T, E>;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ApiError {
    pub(super) status: StatusCode,
    pub(super) reason: String,
}

impl ApiError {
    pub(super) fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Self { status, reason: reason.into() }
    }

    pub(super) fn bad_request(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, reason)
    }

    pub(super) fn invalid(field: &str, expected: &str) -> Self {
        Self::bad_request(format!("invalid {field}: expected {expected}"))
    }

    pub(super) fn not_found(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, reason)
    }

    pub(super) fn too_large(reason: impl Into<String>) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, reason)
    }

    /// The body of the response, with RabbitMQ's name for the error where it has one.
    pub(super) fn body(&self) -> String {
        let name = match self.status.as_u16() {
            400 | 413 => "bad_request",
            401 | 403 => "not_authorised",
            404 => "Object Not Found",
            _ => self.status.canonical_reason().unwrap_or_default(),
        };
        json!({ "error": name, "reason": self.reason }).to_string()
    }
}

impl From<Exception> for ApiError {
    fn from(exception: Exception) -> Self {
        let status = match exception.code {
            _ if is_transient(&exception) => StatusCode::SERVICE_UNAVAILABLE,
            // RabbitMQ does not distinguish wrong credentials from a missing permission.
            ReplyCode::AccessRefused => StatusCode::UNAUTHORIZED,
            ReplyCode::NotFound => StatusCode::NOT_FOUND,
            ReplyCode::NotImplemented => StatusCode::NOT_IMPLEMENTED,
            ReplyCode::InternalError => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, exception.text)
    }
}

impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        match error.code() {
            ErrorCode::QuotaExceeded => Self::new(StatusCode::TOO_MANY_REQUESTS, error.to_string()),
            _ => exception(&error).into(),
        }
    }
}
