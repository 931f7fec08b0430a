//! Tells a repeated request from one that only reuses its identity, so that other records are never reported as written.

use sha2::{Digest, Sha256};
use tidemill_record::{Limits, RESERVED_PREFIX};
use tidemill_types::{ErrorCode, Offset, PartitionId, trace::TraceContext};

use crate::{
    access::RequestContext,
    api::{FetchPartition, FetchRequest, Isolation, Record},
    error::RequestError,
    messages::{Messages, submission::Batch},
    metadata::Topic,
};

/// A hash of what makes records the same. It leaves out timestamps, trace context and the broker's own headers, because those
/// can differ between the attempts of one request.
#[derive(Default)]
struct Fingerprint(Sha256);

impl Fingerprint {
    fn add<'a>(
        &mut self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) {
        self.add_field(key);
        self.add_field(value);
        for (name, value) in headers.filter(|(name, _)| !varies(name)) {
            self.add_field(Some(name));
            self.add_field(value);
        }
        // A header's name is never absent, so this ends the record.
        self.add_field(None);
    }

    fn add_record(&mut self, record: &Record) {
        let headers = record.headers.iter().map(|h| (h.key.as_bytes(), h.value.as_deref()));
        self.add(record.key.as_deref(), record.value.as_deref(), headers);
    }

    fn add_field(&mut self, bytes: Option<&[u8]>) {
        self.0.update(bytes.map_or(u64::MAX, |bytes| bytes.len() as u64).to_be_bytes());
        self.0.update(bytes.unwrap_or_default());
    }

    fn finish(self) -> [u8; 32] {
        self.0.finalize().into()
    }
}

fn varies(header: &[u8]) -> bool {
    let is_trace = |name: &&str| header.eq_ignore_ascii_case(name.as_bytes());
    header.starts_with(RESERVED_PREFIX.as_bytes())
        || [TraceContext::PARENT, TraceContext::STATE].iter().any(is_trace)
}

/// The same for every attempt of a request, and different for any other records.
pub(crate) fn fingerprint(records: &[Record]) -> [u8; 32] {
    let mut fingerprint = Fingerprint::default();
    records.iter().for_each(|record| fingerprint.add_record(record));
    fingerprint.finish()
}

/// Whether the partition has other records at `base` than those of `batch`. Records that are deleted by now cannot be compared.
///
/// # Errors
/// `OUTCOME_UNKNOWN` if the partition cannot be read.
pub(super) async fn differs(
    messages: &Messages,
    ctx: &RequestContext,
    topic: &Topic,
    id: PartitionId,
    base: Offset,
    batch: &Batch,
) -> Result<bool, RequestError> {
    let sent: Vec<&Record> = batch.iter().collect();
    let stored = read(messages, ctx, topic, id, base).await.map_err(|error| {
        RequestError::outcome_unknown(format!("cannot compare the records with an earlier attempt: {error}"))
    })?;
    let mut expected = Fingerprint::default();
    let mut found = Fingerprint::default();
    for (offset, record) in stored {
        let Some(own) = usize::try_from(offset.0 - base.0).ok().and_then(|index| sent.get(index)) else {
            continue;
        };
        expected.add_record(own);
        let headers = record.headers.iter().map(|h| (&h.key[..], h.value.as_deref()));
        found.add(record.key.as_deref(), record.value.as_deref(), headers);
    }
    Ok(expected.finish() != found.finish())
}

/// The records of the stored batch that holds `offset`.
async fn read(
    messages: &Messages,
    ctx: &RequestContext,
    topic: &Topic,
    id: PartitionId,
    offset: Offset,
) -> Result<Vec<(Offset, tidemill_record::Record)>, RequestError> {
    let no_owner = || RequestError::no_owner(&format!("{}/{}", topic.name, id.index));
    let owner = messages.router.owner_of(id).ok_or_else(no_owner)?;
    let partition = FetchPartition {
        topic: topic.name.to_string(),
        topic_id: Some(id.topic),
        partition: id.index,
        offset,
        ..FetchPartition::default()
    };
    let request = FetchRequest {
        partitions: vec![partition],
        // The first batch is always returned whole.
        max_bytes: 1,
        isolation: Isolation::ReadUncommitted,
        ..FetchRequest::default()
    };
    let found = messages.router.call(ctx, &owner, request, &messages.reads).await?.pop();
    let found = found.ok_or_else(|| RequestError::unexpected_response("read a batch"))?;
    match found.error {
        Some(error) if error.code() == ErrorCode::Trimmed => return Ok(Vec::new()),
        Some(error) => return Err(error),
        None => {}
    }
    let Some(batch) = found.batches.first() else {
        let is_deleted = found.gap.is_some() || found.next_offset > offset;
        return if is_deleted { Ok(Vec::new()) } else { Err(RequestError::not_ready("the read timed out")) };
    };
    let unreadable = |e: tidemill_record::BatchError| RequestError::internal("read a batch", &e.to_string());
    let records = tidemill_record::records(&batch.bytes, &Limits::DEFAULT).map_err(unreadable)?;
    let placed = |r: tidemill_record::Record| (Offset(batch.base_offset.0 + i64::from(r.offset_delta)), r);
    records.map(|record| record.map(placed).map_err(unreadable)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Header;

    fn record(key: Option<&'static str>, value: &'static str, header: Option<&str>) -> Record {
        let headers = header.map(|name| Header { key: name.to_owned(), value: None });
        Record {
            key: key.map(Into::into),
            value: Some(value.into()),
            headers: headers.into_iter().collect(),
            timestamp_ms: 0,
        }
    }

    #[test]
    fn only_timestamps_and_trace_context_may_differ_between_attempts() {
        let first = record(None, "ab", None);
        let retry = Record { timestamp_ms: 7, ..record(None, "ab", Some("traceparent")) };
        assert_eq!(fingerprint(std::slice::from_ref(&first)), fingerprint(&[retry]));
        for other in [
            vec![record(Some(""), "ab", None)],
            vec![record(Some("a"), "b", None)],
            vec![record(None, "ab", Some("type"))],
            vec![first.clone(), first.clone()],
        ] {
            assert_ne!(fingerprint(std::slice::from_ref(&first)), fingerprint(&other));
        }
    }
}
