//! Reads the body of a request within its limits and the broker's memory budget.

use std::time::Duration;

use axum::body::{Body, HttpBody};
use futures::StreamExt;
use serde_json::Value;
use tidemill_broker_core::{
    Deadline, RequestCharge,
    api::schemas::MAX_SCHEMA_BYTES,
    listener::{Meter, Session},
};

use crate::error::{ApiError, Result};

/// The largest body, which has room for the escapes in the largest schema.
const MAX_BYTES: usize = 3 * MAX_SCHEMA_BYTES;
/// JSON values in a body. The schema is one string.
const MAX_VALUES: usize = 2_000;
/// An upper bound on the memory of a parsed value, besides its text.
const VALUE_BYTES: usize = 800;
/// How often a schema is held in memory while it is registered.
const COPIES: usize = 4;
/// How long a client may take to send a body.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// Reads a JSON object. The charge covers it, and what is built from it.
pub(crate) async fn read(
    session: &Session,
    meter: &Meter,
    body: &mut Body,
) -> Result<(Value, RequestCharge)> {
    let announced =
        body.size_hint().exact().map_or(MAX_BYTES, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    if announced > MAX_BYTES {
        return Err(too_large());
    }
    let mut charge = session.memory().reserve_request(COPIES * announced, Deadline::NONE).await?;
    let arrived = tokio::time::timeout(READ_TIMEOUT, collect(body)).await;
    let bytes = arrived.map_err(|_| ApiError::new(408, "the request body did not arrive in time"))??;
    meter.charge_body(bytes.len());
    let values = count_values(&bytes);
    if values > MAX_VALUES {
        return Err(too_large());
    }
    charge.set(COPIES * bytes.len() + values * VALUE_BYTES);
    charge.unwatch();
    match serde_json::from_slice(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes)) {
        Ok(object @ Value::Object(_)) => Ok((object, charge)),
        Ok(_) => Err(ApiError::new(400, "the request body must be a JSON object")),
        Err(error) => Err(ApiError::new(400, format!("the request body is not valid JSON: {error}"))),
    }
}

/// A parsed value takes many times the memory of its text, so values are counted before they are parsed.
fn count_values(text: &[u8]) -> usize {
    let (mut count, mut is_in_string, mut is_escaped) = (0, false, false);
    for &byte in text {
        is_in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        count += usize::from(!is_in_string && matches!(byte, b'{' | b'[' | b','));
    }
    count
}

async fn collect(body: &mut Body) -> Result<Vec<u8>> {
    let (mut bytes, mut chunks) = (Vec::new(), std::mem::take(body).into_data_stream());
    while let Some(chunk) = chunks.next().await {
        let chunk =
            chunk.map_err(|error| ApiError::new(400, format!("cannot read the request body: {error}")))?;
        if bytes.len() + chunk.len() > MAX_BYTES {
            *body = Body::from_stream(chunks);
            return Err(too_large());
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}

fn too_large() -> ApiError {
    ApiError::new(
        413,
        format!("the request body must not exceed {MAX_BYTES} bytes or {MAX_VALUES} JSON values"),
    )
}

/// Discards what is left of a body, so that its sender gets the response instead of a reset connection.
pub(crate) async fn discard(body: Body) {
    let (mut chunks, mut discarded) = (body.into_data_stream(), 0);
    let discarding = async {
        while discarded < 8 * MAX_BYTES
            && let Some(Ok(chunk)) = chunks.next().await
        {
            discarded += chunk.len();
        }
    };
    if tokio::time::timeout(READ_TIMEOUT, discarding).await.is_err() {
        tracing::debug!("the body of a request to the schema registry did not end");
    }
}
