//! Keeps the bodies of requests and responses within their limits and the broker's memory budget.

use std::{future::poll_fn, pin::Pin, time::Duration};

use axum::{
    body::{Body, HttpBody},
    http::{HeaderMap, HeaderValue, Version, header},
};
use bytes::Bytes;
use futures::{
    StreamExt,
    future::{BoxFuture, ok},
    stream,
};
use tidemill_broker_base::{error::RequestError, memory::Charge};

use crate::listener::{Session, SessionMemory};

/// A body up to this size is not charged, because it is smaller than the buffers of its connection.
pub const UNCHARGED_BYTES: usize = 16 << 10;
/// How long a client may take to send a body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// How much of a refused body is discarded.
const MAX_DISCARDED_BYTES: usize = 64 << 20;

/// Why the body of a request cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// It exceeds this limit in bytes.
    #[error("the request body must not exceed {0} bytes")]
    TooLarge(usize),
    /// The client is too slow.
    #[error("the request body did not arrive within {} seconds", READ_TIMEOUT.as_secs())]
    TimedOut,
    /// The connection broke, or the body's framing is invalid.
    #[error("cannot read the request body: {0}")]
    Broken(axum::Error),
}

/// The announced size of a body, or `max_bytes` if it has none.
///
/// # Errors
/// The announced size exceeds `max_bytes`.
pub fn max_size(body: &Body, max_bytes: usize) -> Result<usize, BodyError> {
    match announced(body) {
        Some(bytes) if bytes > max_bytes => Err(BodyError::TooLarge(max_bytes)),
        bytes => Ok(bytes.unwrap_or(max_bytes)),
    }
}

fn announced(body: &Body) -> Option<usize> {
    body.size_hint().exact().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX))
}

/// Reads a body for whose [`max_size`] the caller has reserved memory.
///
/// # Errors
/// [`BodyError`]. The rest of a body that is too large stays in `body`.
pub async fn collect(body: &mut Body, max_bytes: usize) -> Result<Vec<u8>, BodyError> {
    let mut bytes = Vec::new();
    collect_into(body, &mut bytes, max_bytes).await.map(|()| bytes)
}

/// Appends a body to `bytes`, which grows to at most `max_bytes`.
///
/// # Errors
/// As [`collect`]. After [`BodyError::TooLarge`], a call with a higher limit continues.
pub fn collect_into<'a>(
    body: &'a mut Body,
    bytes: &'a mut Vec<u8>,
    max_bytes: usize,
) -> BoxFuture<'a, Result<(), BodyError>> {
    Box::pin(async move {
        bytes.reserve_exact(announced(body).unwrap_or_default().min(max_bytes));
        let reading = async {
            while let Some(frame) = poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx)).await {
                let chunk = frame.map_err(BodyError::Broken)?.into_data().unwrap_or_default();
                if bytes.len() + chunk.len() > max_bytes {
                    let rest = std::mem::take(body).into_data_stream();
                    *body = Body::from_stream(stream::once(ok(chunk)).chain(rest));
                    return Err(BodyError::TooLarge(max_bytes));
                }
                bytes.extend_from_slice(&chunk);
            }
            Ok(())
        };
        let outcome = tokio::time::timeout(READ_TIMEOUT, reading).await.unwrap_or(Err(BodyError::TimedOut));
        if !matches!(outcome, Err(BodyError::TooLarge(_))) {
            // Nothing more is expected, so discarding must not wait for it.
            *body = Body::empty();
        }
        outcome
    })
}

/// Discards what is left of a request's body, so that its sender gets the response instead of a reset connection.
pub fn discard(body: Body) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut chunks = body.into_data_stream();
        let discarding = async {
            let mut discarded = 0;
            while discarded < MAX_DISCARDED_BYTES
                && let Some(Ok(chunk)) = chunks.next().await
            {
                discarded += chunk.len();
            }
        };
        if tokio::time::timeout(READ_TIMEOUT, discarding).await.is_err() {
            tracing::debug!("the body of an HTTP request did not end");
        }
    })
}

/// Prepares the connection for its next request, or has the response close one that has not authenticated.
pub async fn finish(session: &Session, version: Version, unread: Body, response: &mut HeaderMap) {
    if session.is_authenticated() {
        discard(unread).await;
    } else if version != Version::HTTP_2 {
        // Otherwise the client could reuse a connection that is about to time out.
        response.insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
}

/// The body of a response, which holds its memory until it is written. It waits for that memory unless it is `reserved`.
///
/// # Errors
/// As [`SessionMemory::reserve_response`].
pub async fn charged(
    memory: &SessionMemory,
    text: String,
    reserved: Option<Charge>,
) -> Result<Bytes, RequestError> {
    if text.len() <= UNCHARGED_BYTES {
        return Ok(text.into());
    }
    let charge = match reserved {
        Some(charge) => charge,
        None => memory.reserve_response(text.capacity()).await?,
    };
    Ok(Bytes::from_owner(Charged { text, _charge: charge }))
}

/// As [`charged`], for a response that must not wait or fail.
#[must_use]
pub fn counted(memory: &SessionMemory, mut text: String) -> Bytes {
    text.shrink_to_fit();
    if text.len() <= UNCHARGED_BYTES {
        return text.into();
    }
    let charge = memory.count_response(text.len());
    Bytes::from_owner(Charged { text, _charge: charge })
}

/// hyper drops a body's bytes once it has written them.
struct Charged {
    text: String,
    _charge: Charge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}
