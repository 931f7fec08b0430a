//! Refuses a record that the queues of its topic would remove before its delay ends.

use bytes::Bytes;
use tidemill_broker_base::{
    api::Record,
    error::RequestError,
    metadata::{Readers, Topic},
};
use tidemill_queue::{DELAY_HEADER, MESSAGE_ID_HEADER, TTL_HEADER, Undeliverable};
use tidemill_record::{Batch, Limits, Provenance};
use tidemill_routing::EXCHANGE_HEADER;
use tidemill_types::ErrorCode;

use super::Writes;

impl Writes {
    /// Checks records that are not encoded yet.
    pub fn check_record_timing(
        &self,
        topic: &Topic,
        records: &[Record],
        provenance: Provenance,
    ) -> Result<(), RequestError> {
        let Some(readers) = self.metadata.readers(&topic.name) else { return Ok(()) };
        for (i, record) in records.iter().enumerate() {
            let headers = record.headers.iter().map(|h| (h.key.as_bytes(), h.value.as_ref()));
            check(&readers, topic, record.key.as_deref(), &headers, provenance)
                .map_err(|e| refusal(&format!("records[{i}]"), e))?;
        }
        Ok(())
    }

    /// Opens the batches only if a queue reads the topic. It then refuses those that no reader could open, and adds the
    /// bytes that it decompresses to `inflated`.
    pub(super) fn check_batch_timing(
        &self,
        topic: &Topic,
        batches: &[Batch],
        inflated: &mut usize,
    ) -> Result<(), RequestError> {
        let Some(readers) = self.metadata.readers(&topic.name) else { return Ok(()) };
        let limits = Limits { batch: topic.max_batch, ..Limits::DEFAULT };
        for (i, batch) in batches.iter().enumerate() {
            let mut records =
                batch.records_counted(&limits, inflated).map_err(|e| RequestError::batch(i, &e))?;
            while let (provenance, Some(record)) = (records.next_provenance(), records.next()) {
                let record = record.map_err(|e| RequestError::batch(i, &e))?;
                let headers = record.headers.iter().map(|h| (&h.key[..], h.value.as_ref()));
                check(&readers, topic, record.key.as_deref(), &headers, provenance)
                    .map_err(|e| refusal(&format!("batches[{i}].records[{}]", record.offset_delta), e))?;
            }
        }
        Ok(())
    }
}

/// Fails if some queue takes the record, and none that takes it could deliver it.
fn check<'a>(
    readers: &Readers,
    topic: &Topic,
    key: Option<&[u8]>,
    headers: &(impl DoubleEndedIterator<Item = (&'a [u8], Option<&'a Bytes>)> + Clone),
    provenance: Provenance,
) -> Result<(), Undeliverable> {
    let last = |name: &str| headers.clone().rfind(|(key, _)| *key == name.as_bytes());
    let number = |name: &str| {
        let value: &Bytes = last(name)?.1?;
        std::str::from_utf8(value).ok()?.parse::<u64>().ok()
    };
    let has_broker_header = |name: &str| provenance == Provenance::Broker && last(name).is_some();
    // A routed message with a time to live of 0 is meant only for a consumer that is waiting.
    let ttl_ms = number(TTL_HEADER).filter(|ms| *ms > 0 || !has_broker_header(EXCHANGE_HEADER));
    let delay_ms = number(DELAY_HEADER);
    let has_header = |name: &str, value: &[u8]| {
        headers.clone().any(|(key, found)| key == name.as_bytes() && found.is_some_and(|v| v[..] == *value))
    };
    let mut result = Ok(());
    for (queue, options) in readers.queues() {
        match options.check_timing(delay_ms, ttl_ms, topic.retention_for(queue)) {
            // Most records have neither header, and are not worth matching against every filter.
            Ok(()) if delay_ms.is_none() && ttl_ms.is_none() => return Ok(()),
            _ if !options.filter.matches(key, has_header) => {}
            Ok(()) => return Ok(()),
            Err(e) => result = Err(e),
        }
    }
    // A message that a queue moves here was accepted earlier, and has no sender to tell.
    if has_broker_header(MESSAGE_ID_HEADER) { Ok(()) } else { result }
}

fn refusal(field: &str, error: Undeliverable) -> RequestError {
    let allowed =
        format!("a header {DELAY_HEADER} below {}, because a queue reads the topic", error.limit_ms);
    RequestError::field(ErrorCode::InvalidArgument, field, &error.to_string(), &allowed)
}
