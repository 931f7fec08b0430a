//! Reads the body of a request within its limits and the broker's memory budget.

use axum::body::Body;
use serde_json::Value;
use tidemill_broker_core::{
    Deadline, RequestCharge,
    api::schemas::MAX_SCHEMA_BYTES,
    listener::{
        Meter, Session,
        http::{self, BodyError, JsonSize},
    },
};

use crate::error::{ApiError, Result};

/// The largest body, which has room for the escapes in the largest schema.
const MAX_BYTES: usize = 3 * MAX_SCHEMA_BYTES;
/// JSON values in a body. The schema is one string.
const MAX_VALUES: usize = 2_000;
/// How often a schema is held in memory while it is registered.
const COPIES: usize = 4;

/// Reads a JSON object. The charge covers it, and what is built from it.
pub(crate) async fn read(
    session: &Session,
    meter: &Meter,
    body: &mut Body,
) -> Result<(Value, RequestCharge)> {
    let announced = http::max_size(body, MAX_BYTES)?;
    let mut charge = session.memory().reserve_request(COPIES * announced, Deadline::NONE).await?;
    let bytes = http::collect(body, MAX_BYTES).await?;
    meter.charge_body(bytes.len());
    let text = tidemill_types::text::decode(&bytes).map_err(not_json)?;
    drop(bytes);
    let size = JsonSize::of(text.as_bytes());
    if size.values() > MAX_VALUES {
        return Err(too_large());
    }
    // The parsed size covers two of the copies.
    charge.set((COPIES - 2) * text.len() + size.parsed_bytes());
    charge.unwatch();
    match serde_json::from_str(&text) {
        Ok(object @ Value::Object(_)) => Ok((object, charge)),
        Ok(_) => Err(ApiError::new(400, "the request body must be a JSON object")),
        Err(error) => Err(not_json(error)),
    }
}

fn not_json(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(400, format!("the request body is not valid JSON: {error}"))
}

impl From<BodyError> for ApiError {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::TooLarge(_) => too_large(),
            BodyError::TimedOut => Self::new(408, "the request body did not arrive in time"),
            BodyError::Broken(_) => Self::new(400, error.to_string()),
        }
    }
}

fn too_large() -> ApiError {
    ApiError::new(
        413,
        format!("the request body must not exceed {MAX_BYTES} bytes or {MAX_VALUES} JSON values"),
    )
}
