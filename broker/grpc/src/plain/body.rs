//! Reads the body of an admitted request within the broker's memory budget, and encodes one that is JSON.

use std::time::Duration;

use axum::body::Body;
use http_body::Body as _;
use tidemill_broker_core::{
    Deadline, ErrorDetails, RequestCharge, RequestError,
    listener::{
        SessionMemory,
        http::{BodyError, JsonSize, UNCHARGED_BYTES, collect_into, max_size},
    },
};
use tidemill_runtime::work;
use tidemill_schema::{DataError, limits::MAX_JSON_VALUES};
use tidemill_types::ErrorCode;

use super::api::{Api, Method};

/// The largest body. It has room for the largest record in base64.
pub(super) const MAX_BODY_BYTES: usize = 16 << 20;
/// How long a body waits for memory. It is short, because a waiting body fills the window of an HTTP/2 connection.
const MEMORY_WAIT: Duration = Duration::from_secs(2);
/// A larger message is converted on a thread that may block.
const INLINE_BYTES: usize = 64 << 10;

/// Returns the body with its memory. Drop that before the gRPC request is charged to the same pool.
pub(super) async fn read(
    memory: &SessionMemory,
    body: &mut Body,
) -> Result<(Vec<u8>, Option<RequestCharge>), RequestError> {
    let size = max_size(body, MAX_BODY_BYTES).map_err(|error| unreadable(&error))?;
    let mut bytes = Vec::new();
    // Most bodies of unknown size are small, and must not each reserve the limit.
    if size <= UNCHARGED_BYTES || body.size_hint().exact().is_none() {
        match collect_into(body, &mut bytes, UNCHARGED_BYTES).await {
            Ok(()) => return Ok((bytes, None)),
            Err(BodyError::TooLarge(_)) => {}
            Err(error) => return Err(unreadable(&error)),
        }
    }
    let mut charge = memory.reserve_buffered_request(size, size, Deadline::within(MEMORY_WAIT)).await?;
    collect_into(body, &mut bytes, MAX_BODY_BYTES).await.map_err(|error| unreadable(&error))?;
    charge.unwatch();
    Ok((bytes, Some(charge)))
}

fn unreadable(error: &BodyError) -> RequestError {
    match error {
        BodyError::TooLarge(_) => RequestError::new(ErrorCode::MessageTooLarge, error.to_string()),
        BodyError::TimedOut => {
            let details = RequestError::deadline_not_written().into_details();
            ErrorDetails { message: format!("{error}, nothing was written"), ..details }.into()
        }
        BodyError::Broken(_) => RequestError::new(ErrorCode::InvalidArgument, error.to_string()),
    }
}

/// Reads the request of `method` as JSON, and encodes it.
pub(super) async fn encode_json(
    memory: &SessionMemory,
    method: &'static Method,
    body: &mut Body,
) -> Result<Vec<u8>, RequestError> {
    let api = Api::get()?;
    let (bytes, charge) = read(memory, body).await?;
    let not_text = |error| format!("invalid request body: expected JSON in UTF-8: {error}");
    let text = tidemill_types::text::decode(&bytes)
        .map_err(|error| RequestError::new(ErrorCode::InvalidArgument, not_text(error)))?;
    drop(bytes);
    let parsed = if charge.is_some() { Some(reserve_parsed(memory, text.as_bytes()).await?) } else { None };
    convert(text.len(), move || {
        let _charges = (charge, parsed);
        api.mapping.encode(&method.request, if text.is_empty() { "{}" } else { &text }).map_err(malformed)
    })
    .await?
}

async fn reserve_parsed(memory: &SessionMemory, json: &[u8]) -> Result<RequestCharge, RequestError> {
    let too_large = |why: String| Err(RequestError::new(ErrorCode::MessageTooLarge, why));
    let size = JsonSize::of(json);
    if size.values() >= MAX_JSON_VALUES {
        return too_large(format!("the request body must not have more than {MAX_JSON_VALUES} JSON values"));
    }
    let needed = size.parsed_bytes();
    let max = memory.max_decoded_bytes();
    if needed > max {
        return too_large(format!(
            "the request body needs up to {needed} bytes of memory, and this broker allows {max}: split it"
        ));
    }
    let mut charge = memory.reserve_decoded(needed).await?;
    charge.unwatch();
    Ok(charge)
}

fn malformed(error: DataError) -> RequestError {
    let message = format!("invalid request body: {error}");
    let field = (!error.path.is_empty()).then_some((error.path, error.problem));
    ErrorDetails { field, ..RequestError::new(ErrorCode::InvalidArgument, message).into_details() }.into()
}

/// Runs the conversion of a message of `bytes`.
pub(super) async fn convert<T: Send + 'static>(
    bytes: usize,
    conversion: impl FnOnce() -> T + Send + 'static,
) -> Result<T, RequestError> {
    if bytes <= INLINE_BYTES {
        return Ok(conversion());
    }
    work::blocking(conversion)
        .await
        .map_err(|error| RequestError::internal("convert JSON", &error.to_string()))
}
