//! Errors with Confluent's codes. The first three digits of a code are the HTTP status.

use axum::http::StatusCode;
use serde_json::json;
use tidemill_broker_core::{
    RequestError,
    api::schemas::{Refusal, RegistryError},
};
use tidemill_types::{ErrorCode, StatusClass};

pub(crate) const UNKNOWN_SCHEMA: u16 = 40_403;
pub(crate) const NO_COMPATIBILITY: u16 = 40_408;
pub(crate) const NO_MODE: u16 = 40_409;
pub(crate) const INVALID_SCHEMA: u16 = 42_201;
pub(crate) const INVALID_VERSION: u16 = 42_202;
pub(crate) const INVALID_COMPATIBILITY: u16 = 42_203;
pub(crate) const INVALID_MODE: u16 = 42_204;
pub(crate) const NOT_PERMITTED: u16 = 42_205;

pub(crate) type Result<T, E = ApiError> = std::result::Result<T, E>;

/// Why a request failed.
#[derive(Debug)]
pub(crate) struct ApiError {
    code: u16,
    message: String,
}

impl ApiError {
    pub(crate) fn new(code: u16, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    pub(crate) fn invalid(code: u16, field: &str, expected: &str) -> Self {
        Self::new(code, format!("invalid {field}: expected {expected}"))
    }

    pub(crate) fn status(&self) -> StatusCode {
        let status = if self.code < 1_000 { self.code } else { self.code / 100 };
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    pub(crate) fn body(&self) -> String {
        json!({ "error_code": self.code, "message": self.message }).to_string()
    }
}

impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        // Clients take a 404 as final, so no failure of the cluster becomes one.
        let code = match error.code() {
            ErrorCode::Unauthenticated | ErrorCode::AuthenticationExpired => 401,
            ErrorCode::PermissionDenied => 40_301,
            ErrorCode::QuotaExceeded => 429,
            ErrorCode::WrongState | ErrorCode::TopicClaimed => NOT_PERMITTED,
            ErrorCode::Internal => 500,
            code if code.class() == StatusClass::InvalidArgument => 400,
            _ => 503,
        };
        Self::new(code, error.to_string())
    }
}

impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> Self {
        let (refusal, message) = match error {
            RegistryError::Refused(refusal, message) => (refusal, message),
            RegistryError::Request(error) => return error.into(),
        };
        let code = match refusal {
            Refusal::UnknownSubject => 40_401,
            Refusal::UnknownVersion => 40_402,
            Refusal::UnknownSchema => UNKNOWN_SCHEMA,
            Refusal::SubjectDeleted => 40_404,
            Refusal::SubjectNotDeleted => 40_405,
            Refusal::VersionDeleted => 40_406,
            Refusal::VersionNotDeleted => 40_407,
            Refusal::Incompatible => 409,
            Refusal::InvalidSchema => INVALID_SCHEMA,
            Refusal::NotPermitted => NOT_PERMITTED,
            Refusal::Referenced => 42_206,
            Refusal::InvalidSubject => 42_208,
        };
        Self::new(code, message)
    }
}
