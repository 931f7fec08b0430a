//! Keeps the bodies of requests and responses within their limits and the broker's memory budget.

use std::time::Duration;

use axum::{
    body::{Body, HttpBody},
    http::StatusCode,
};
use bytes::Bytes;
use futures::StreamExt;
use serde_json::Value;
use tidemill_broker_core::{
    Deadline, RequestCharge, ResponseCharge,
    listener::{Meter, Session},
};

use super::{
    error::{ApiError, Result},
    form, json,
};

/// The largest request body, which has room for about 100,000 definitions.
pub(super) const MAX_BYTES: usize = 16 << 20;
/// How long a client may take to send a body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Smaller responses are not charged: they are less than the buffers of their connection.
const UNCHARGED_BYTES: usize = 16 << 10;
/// Upper bounds on the memory of a parsed object and of any other value, besides their text.
const OBJECT_BYTES: usize = 800;
const VALUE_BYTES: usize = 150;

/// Reads and parses a body. The charge covers the document, and what is built from it.
pub(super) async fn read_json(
    session: &Session,
    meter: &Meter,
    body: &mut Body,
    content_type: &str,
    max_bytes: usize,
) -> Result<(Value, RequestCharge)> {
    let announced = body.size_hint().exact().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    if announced.is_some_and(|bytes| bytes > max_bytes) {
        return Err(too_large(max_bytes));
    }
    let memory = session.memory();
    let mut charge = memory.reserve_request(announced.unwrap_or(max_bytes), Deadline::NONE).await?;
    let Ok(bytes) =
        tokio::time::timeout(READ_TIMEOUT, collect(body, announced.unwrap_or_default(), max_bytes)).await
    else {
        return Err(ApiError::new(
            StatusCode::REQUEST_TIMEOUT,
            "the request body did not arrive within 30 seconds",
        ));
    };
    let bytes = bytes?;
    charge.unwatch();
    meter.charge_body(bytes.len());
    let text = form::content(content_type, &bytes)?;
    let (needed, max) = (parsed_size(text), memory.max_decoded_bytes());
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

/// A parsed value takes many times the memory of its text, so values are counted before they are parsed.
fn parsed_size(text: &[u8]) -> usize {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let size = |byte: &u8| {
        is_in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        match byte {
            b'{' if !is_in_string => OBJECT_BYTES,
            b'[' | b',' if !is_in_string => VALUE_BYTES,
            _ => 2,
        }
    };
    text.iter().map(size).sum()
}

async fn collect(body: &mut Body, capacity: usize, max_bytes: usize) -> Result<Vec<u8>> {
    let (mut bytes, mut chunks) = (Vec::with_capacity(capacity), std::mem::take(body).into_data_stream());
    while let Some(chunk) = chunks.next().await {
        let chunk =
            chunk.map_err(|error| ApiError::bad_request(format!("cannot read the request body: {error}")))?;
        if bytes.len() + chunk.len() > max_bytes {
            *body = Body::from_stream(chunks);
            return Err(too_large(max_bytes));
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}

fn too_large(max_bytes: usize) -> ApiError {
    ApiError::too_large(format!("the request body must not exceed {max_bytes} bytes"))
}

/// Discards what is left of a request's body, so that its sender gets the response instead of a reset connection.
pub(super) async fn discard(body: Body) {
    let mut chunks = body.into_data_stream();
    let discarding = async {
        let mut discarded = 0;
        while discarded < 4 * MAX_BYTES
            && let Some(Ok(chunk)) = chunks.next().await
        {
            discarded += chunk.len();
        }
    };
    if tokio::time::timeout(READ_TIMEOUT, discarding).await.is_err() {
        tracing::debug!("the body of a request to the management API did not end");
    }
}

/// The body of a response, which holds its share of the memory until hyper has written it.
pub(super) async fn charged(
    session: &Session,
    text: String,
    reserved: Option<ResponseCharge>,
) -> Result<Body> {
    if text.len() <= UNCHARGED_BYTES {
        return Ok(text.into());
    }
    let charge = match reserved {
        Some(charge) => charge,
        None => session.memory().reserve_response(text.capacity()).await?,
    };
    Ok(Bytes::from_owner(Charged { text, _charge: charge }).into())
}

struct Charged {
    text: String,
    _charge: ResponseCharge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}
