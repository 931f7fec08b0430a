//! All bytes of one record.
//!
//! The response has the key, the value, and then the name and the value of each header. Each of them is a big-endian 32-bit
//! length, or -1 for null, and that many bytes. So it never starts like a document that a browser could display.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use tidemill_broker_core::{RequestError, api::Header};
use tidemill_types::{ErrorCode, Offset, user::ResourceKind};

use super::{decode::whole_record, lane::Log, readable_topic};
use crate::api::Call;

/// The size of all responses that wait for their clients. It is twice the largest record.
const MAX_UNSENT: usize = 128 << 20;

/// It is apart from the broker's budget for responses, so that a stalled browser never holds up a consumer.
static UNSENT: AtomicUsize = AtomicUsize::new(0);

/// A response, and its share of [`UNSENT`]. The server drops it once it is sent.
struct Unsent {
    bytes: Vec<u8>,
    size: usize,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        UNSENT.fetch_sub(self.size, Ordering::Relaxed);
    }
}

/// The response for a record or a queue's message.
pub(super) fn encode(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[Header],
) -> Result<Bytes, RequestError> {
    let header_parts = headers.iter().flat_map(|h| [Some(h.key.as_bytes()), h.value.as_deref()]);
    let parts = [key, value].into_iter().chain(header_parts);
    let size: usize = parts.clone().map(|part| 4 + part.map_or(0, <[u8]>::len)).sum();
    let mut unsent = Unsent { bytes: Vec::new(), size };
    let others = UNSENT.fetch_add(size, Ordering::Relaxed);
    if others > 0 && others + size > MAX_UNSENT {
        return Err(RequestError::new(
            ErrorCode::Overloaded,
            "the console is sending other large records; try again when they are done",
        ));
    }
    unsent.bytes.reserve_exact(size);
    for part in parts {
        let length = part.map_or(Ok(-1), |part| i32::try_from(part.len()));
        let length = length.map_err(|e| RequestError::internal("encode a record", &e.to_string()))?;
        unsent.bytes.extend_from_slice(&length.to_be_bytes());
        unsent.bytes.extend_from_slice(part.unwrap_or_default());
    }
    Ok(Bytes::from_owner(unsent))
}

/// The record of the topic `name` at `partition` and `offset`.
pub(in crate::api) async fn whole(call: &Call<'_>) -> Result<Bytes, RequestError> {
    readable_topic(call)?;
    let missing = |field: &str| RequestError::missing(field, "a number, 0 or above");
    let partition: u32 = call.number("partition")?.ok_or_else(|| missing("partition"))?;
    let offset: u64 = call.number("offset")?.ok_or_else(|| missing("offset"))?;
    let offset = Offset(i64::try_from(offset).unwrap_or(i64::MAX));
    let read = call.read(partition, offset, 1).await?;
    // The topic may have been replaced during the read.
    readable_topic(call)?;
    let Some((_, record)) = read.records.iter().find(|(found, _)| *found == offset) else {
        let message = format!(
            "partition {partition} has no committed record at offset {offset}; retention or compaction may have deleted it"
        );
        return Err(RequestError::new(ErrorCode::OffsetOutOfRange, message));
    };
    call.ctx.audit_read(ResourceKind::Topic, call.text("name"));
    whole_record(call, call.text("name"), record).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_differs_from_empty_and_unsent_responses_are_limited() {
        let headers = [Header { key: "h".to_owned(), value: Some(Bytes::new()) }];
        let encoded = encode(None, Some(b"\0\xff".as_slice()), &headers).unwrap();
        assert_eq!(&encoded[..], b"\xff\xff\xff\xff\0\0\0\x02\0\xff\0\0\0\x01h\0\0\0\0");
        let large = vec![0; MAX_UNSENT];
        assert_eq!(encode(None, Some(large.as_slice()), &[]).unwrap_err().code(), ErrorCode::Overloaded);
        drop(encoded);
        assert_eq!(UNSENT.load(Ordering::Relaxed), 0);
    }
}
