//! Reads a request body within the size limit and the broker's memory budget.

use std::time::Duration;

use axum::body::{Body, HttpBody};
use futures::StreamExt;
use tidemill_broker_core::{Deadline, RequestCharge, listener::Session};

use crate::{
    error::{Kind, Result, SqsError},
    limits::MAX_BODY_BYTES,
};

/// How long a client may take to send a body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// How much of a rejected body is discarded, so that its sender gets the error instead of a reset connection.
const MAX_DISCARDED_BYTES: usize = 64 << 20;

pub(crate) async fn read(session: &Session, body: &mut Body) -> Result<(Vec<u8>, RequestCharge)> {
    // The body and what is decoded from it exist side by side.
    let size = 2 * max_size(body)?;
    let mut charge = session.memory().reserve_request(size, Deadline::NONE).await?;
    let bytes = collect(body).await?;
    charge.unwatch();
    Ok((bytes, charge))
}

/// The announced size of a body, or the limit if it has none.
pub(crate) fn max_size(body: &Body) -> Result<usize> {
    match announced(body) {
        Some(bytes) if bytes > MAX_BODY_BYTES => Err(too_large()),
        bytes => Ok(bytes.unwrap_or(MAX_BODY_BYTES)),
    }
}

fn announced(body: &Body) -> Option<usize> {
    body.size_hint().exact().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX))
}

/// Reads a body for whose [`max_size`] the caller has reserved memory.
pub(crate) async fn collect(body: &mut Body) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(announced(body).unwrap_or_default());
    let mut chunks = std::mem::take(body).into_data_stream();
    let reading = async {
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|error| {
                SqsError::new(Kind::Serialization, format!("The request body cannot be read: {error}."))
            })?;
            if bytes.len() + chunk.len() > MAX_BODY_BYTES {
                return Err(too_large());
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(())
    };
    let Ok(read) = tokio::time::timeout(READ_TIMEOUT, reading).await else {
        return Err(SqsError::new(
            Kind::ServiceUnavailable,
            "The request body did not arrive within 30 seconds.",
        ));
    };
    if let Err(error) = read {
        *body = Body::from_stream(chunks);
        return Err(error);
    }
    Ok(bytes)
}

/// Discards what is left of the body of a failed request.
pub(crate) async fn discard(body: Body) {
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
        tracing::debug!("the body of a rejected SQS request did not end");
    }
}

fn too_large() -> SqsError {
    SqsError::new(Kind::RequestTooLarge, format!("The request body must not exceed {MAX_BODY_BYTES} bytes."))
}
