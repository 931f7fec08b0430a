//! Reads the body of a request within its limits and the broker's memory budget.

use axum::{body::Body, http::StatusCode};
use serde_json::Value;
use tidemill_broker_core::{
    Deadline, RequestCharge,
    listener::{
        Meter, Session,
        http::{self, BodyError, JsonSize},
    },
};

use super::{
    error::{ApiError, Result},
    form, json,
};

/// The largest request body, which has room for about 100,000 definitions.
pub(super) const MAX_BYTES: usize = 16 << 20;

/// Reads and parses a body. The charge covers the document, and what is built from it.
pub(super) async fn read_json(
    session: &Session,
    meter: &Meter,
    body: &mut Body,
    content_type: &str,
    max_bytes: usize,
) -> Result<(Value, RequestCharge)> {
    let memory = session.memory();
    let announced = http::max_size(body, max_bytes)?;
    let mut charge = memory.reserve_request(announced, Deadline::NONE).await?;
    let bytes = http::collect(body, max_bytes).await?;
    charge.unwatch();
    meter.charge_body(bytes.len());
    let text = form::content(content_type, &bytes)?;
    let (needed, max) = (JsonSize::of(text).parsed_bytes(), memory.max_decoded_bytes());
    if needed > max {
        let reason = format!(
            "the request body needs up to {needed} bytes of memory, and this broker allows {max}: split it"
        );
        return Err(ApiError::too_large(reason));
    }
    let mut decoded = memory.reserve_decoded(needed).await?;
    // The client has nothing more to send, so it must not be disconnected for stalling while the import runs.
    decoded.unwatch();
    if bytes.is_empty() {
        return Ok((Value::Null, decoded));
    }
    let document = json::parse(text)?;
    if !document.is_object() {
        return Err(ApiError::bad_request("the request body must be a JSON object"));
    }
    Ok((document, decoded))
}

impl From<BodyError> for ApiError {
    fn from(error: BodyError) -> Self {
        let status = match error {
            BodyError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            BodyError::TimedOut => StatusCode::REQUEST_TIMEOUT,
            BodyError::Broken(_) => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.to_string())
    }
}
