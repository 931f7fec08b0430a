//! Keeps a status small enough for every client. A client that gets larger trailers reports an error of its own instead.

use http::HeaderMap;
use tonic::Status;

/// The libraries of Python, Java and Node.js accept 8 KiB of metadata. The rest is left for a response's other headers.
const MAX_BYTES: usize = 7 << 10;
/// What HTTP/2 adds to the size of each header.
const HEADER_OVERHEAD: usize = 32;
/// The limits that are tried for each text, in bytes. The message is sent twice, so one above the first limit never fits.
const LONGEST_TEXT: usize = 4 << 10;
const SHORTEST_TEXT: usize = 64;

/// Returns the status of `build` with the highest limit for its texts at which it fits.
pub(super) fn fitting(build: impl Fn(usize) -> Status) -> Status {
    let mut limit = LONGEST_TEXT;
    loop {
        let status = build(limit);
        if limit <= SHORTEST_TEXT || size(&status).is_some_and(|bytes| bytes <= MAX_BYTES) {
            return status;
        }
        limit /= 2;
    }
}

/// The size of the status as a client counts it, or `None` if it cannot be encoded.
pub(super) fn size(status: &Status) -> Option<usize> {
    let mut headers = HeaderMap::new();
    status.add_header(&mut headers).ok()?;
    Some(headers.iter().map(|(name, value)| name.as_str().len() + value.len() + HEADER_OVERHEAD).sum())
}

/// Keeps `limit` bytes of `text`. The middle is left out, because the end has the allowed values and the error code.
pub(super) fn shorten(text: &str, limit: usize) -> String {
    if text.len() <= limit {
        return text.to_owned();
    }
    let (start, end) = (text.floor_char_boundary(limit / 2), text.ceil_char_boundary(text.len() - limit / 2));
    format!("{}...{}", &text[..start], &text[end..])
}
