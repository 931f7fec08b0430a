//! The bounds of the sizes, durations and IDs in requests about queues.

use std::time::Duration;

use tidemill_broker_base::error::{RequestError, quoted};

/// With its framing, a response stays under the 4 MiB that gRPC clients accept by default.
pub(super) const DEFAULT_BYTES: u32 = 3 << 20;
pub(super) const MAX_BYTES: u32 = 16 << 20;
/// How long a link's poll waits for messages. It is long, because an idle consumer costs one request in this time.
pub(super) const LINK_WAIT: Duration = Duration::from_mins(4);
/// How often the stream of a named worker tells the coordinator that it is still open.
pub(super) const STREAM_NOTE_INTERVAL: Duration = Duration::from_mins(1);
/// The longest attempt ID, deduplication ID and idempotency key.
const MAX_ID_BYTES: usize = 128;

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A duration of at most `max_ms` in milliseconds.
pub(super) fn bounded_ms(
    field: &str,
    duration: Option<Duration>,
    max_ms: u64,
) -> Result<Option<u64>, RequestError> {
    match duration.map(millis) {
        Some(ms) if ms > max_ms => {
            Err(RequestError::invalid(field, format!("{ms} ms"), &format!("0 to {max_ms} ms")))
        }
        ms => Ok(ms),
    }
}

/// A limit of at most `max`, for which 0 means `default`.
pub(super) fn limit_or(field: &str, value: u32, default: u32, max: usize) -> Result<u32, RequestError> {
    match value {
        0 => Ok(default),
        _ if value as usize <= max => Ok(value),
        _ => Err(RequestError::invalid(field, value, &format!("1 to {max}, or 0 for the default"))),
    }
}

pub(super) fn check_id(field: &str, id: &str) -> Result<(), RequestError> {
    if (1..=MAX_ID_BYTES).contains(&id.len()) {
        return Ok(());
    }
    Err(RequestError::invalid(field, quoted(id), &format!("1 to {MAX_ID_BYTES} bytes")))
}
