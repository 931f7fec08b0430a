//! The response of an operation.

use axum::http::StatusCode;
use serde_json::Value;
use tidemill_broker_core::ResponseCharge;

/// A status, with JSON text or no body.
pub(super) struct Reply {
    pub(super) status: StatusCode,
    pub(super) text: String,
    /// The path of a created object, relative to that of the request.
    pub(super) location: Option<String>,
    /// The memory of the text, if the operation has reserved it.
    pub(super) charge: Option<ResponseCharge>,
}

impl Reply {
    pub(super) fn no_content() -> Self {
        Self::stored(false)
    }

    /// RabbitMQ's response to a `PUT`: 201 for a new object, and 204 for one that existed.
    pub(super) fn stored(is_created: bool) -> Self {
        let status = if is_created { StatusCode::CREATED } else { StatusCode::NO_CONTENT };
        Self { status, text: String::new(), location: None, charge: None }
    }
}

impl From<String> for Reply {
    fn from(text: String) -> Self {
        Self { status: StatusCode::OK, text, location: None, charge: None }
    }
}

impl From<Value> for Reply {
    fn from(value: Value) -> Self {
        value.to_string().into()
    }
}
