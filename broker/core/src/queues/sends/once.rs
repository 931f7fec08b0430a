//! Stores the copies of a routed message once, however often it is published. See [`Deduplication`].

use sha2::{Digest, Sha256};

use super::{
    Sends,
    send::{Placed, dedup_key},
};
use crate::{
    access::RequestContext,
    api::{Record, exchanges::Deduplication},
    error::RequestError,
    metadata::Topic,
    produce::{Full, LengthCheck},
    queues::{
        bounds::check_id,
        calls::wire::FromClient,
        catalog::topics::FIFO_WINDOW_MS,
        headers::{self, header},
        receipt::hex,
    },
};

pub(crate) fn check(deduplication: &Deduplication) -> Result<(), RequestError> {
    deduplication.id.as_ref().map_or(Ok(()), |id| check_id("dedup_id", id))
}

/// Adds the headers by which a destination recognizes a duplicate.
pub(crate) fn mark(record: &mut Record, Deduplication { scope, id }: Deduplication) {
    let id = id.unwrap_or_else(|| hex(&Sha256::digest(record.value.as_deref().unwrap_or_default())));
    record.headers.extend([header(headers::DEDUP_ID, &id), dedup_key(4, scope.as_bytes(), id.as_bytes())]);
}

/// A full window is a shortage of the broker and not a refusal of the destination, so the copy must wait instead of being skipped.
fn as_shortage(error: RequestError) -> RequestError {
    if Full::of(&error) == Some(Full::State) {
        RequestError::overloaded(error.into_details().message)
    } else {
        error
    }
}

impl Sends {
    /// Appends the copies of newly published messages, of which all or none are [marked](mark).
    pub(super) async fn append_copies(
        &self,
        ctx: &RequestContext,
        topic: &Topic,
        mut records: Vec<Record>,
        check: LengthCheck,
    ) -> Result<Vec<Result<(), RequestError>>, RequestError> {
        if !records.first().is_some_and(|first| first.headers.iter().any(|h| h.key == headers::DEDUP_KEY)) {
            let published = self.messages.publish_with(ctx, &topic.name, records, check).await?;
            return Ok(published.into_iter().map(|copy| copy.offset.map(drop)).collect());
        }
        for record in &mut records {
            // The partition's owner expects the key last.
            record.headers.sort_by_key(|h| h.key == headers::DEDUP_KEY);
        }
        let append = self.append_once(ctx, (topic, None), FIFO_WINDOW_MS, records, FromClient(false), check);
        let placed = Box::pin(append).await;
        let result = |(_, at): Placed| at.map(drop).map_err(as_shortage);
        Ok(placed.map_err(as_shortage)?.into_iter().map(result).collect())
    }
}
