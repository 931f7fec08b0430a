//! Hides redriven messages from consumers. A redrive appends a message to its queue's topic again, for that queue alone.
//!
//! The owner hides them from its own clients. Another broker gets them, because it may be reading for the queue, and hides them
//! itself if it is reading for a client. A compacted topic shows them, because they have replaced the earlier record of their key.

use tidemill_partition_log::StoredBatch;
use tidemill_queue::REDRIVE_TO_HEADER;
use tidemill_record::{BatchHeader, Compression, Limits, Record, records};

use super::Reads;
use crate::api::FetchedPartition;

/// The digits of the largest 64-bit number.
const MAX_DIGITS: usize = 20;

/// Whether a redrive wrote the batch. Such a batch is not compressed and ends with the header, so no other is opened.
pub(super) fn is_redriven(batch: &StoredBatch) -> bool {
    let digits = batch.bytes.iter().rev().take(MAX_DIGITS).take_while(|byte| byte.is_ascii_digit()).count();
    // One byte, which is no digit, has the length of the header's value.
    let before_value = &batch.bytes[..batch.bytes.len().saturating_sub(digits + 1)];
    if digits == 0 || !before_value.ends_with(REDRIVE_TO_HEADER.as_bytes()) {
        return false;
    }
    let is_plain = BatchHeader::parse(&batch.bytes)
        .is_ok_and(|header| matches!(header.attributes.compression(), Ok(Compression::None)));
    let has_header =
        |record: Record| record.headers.last().is_some_and(|h| h.key == REDRIVE_TO_HEADER.as_bytes());
    let limits = Limits { batch: usize::MAX, ..Limits::DEFAULT };
    is_plain
        && records(&batch.bytes, &limits).is_ok_and(|mut all| all.all(|record| record.is_ok_and(has_header)))
}

impl Reads {
    /// Removes the redriven messages from what this broker has fetched for a client.
    pub(crate) fn hide_redriven(&self, found: &mut FetchedPartition) {
        if self.metadata.topic(&found.topic).is_ok_and(|topic| topic.compacted) {
            return;
        }
        found.batches.retain(|batch| !is_redriven(batch));
        found.records.retain(|(_, record)| record.headers.last().is_none_or(|h| h.key != REDRIVE_TO_HEADER));
    }
}

#[cfg(test)]
mod tests {
    use tidemill_record::{BatchBuilder, HeaderRef};
    use tidemill_types::Offset;

    use super::*;

    /// A batch with one record for each header.
    fn batch(headers: &[(&str, &str)]) -> StoredBatch {
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        for &(key, value) in headers {
            builder
                .append(1, None, Some(b"job"), &[HeaderRef { key, value: Some(value.as_bytes()) }])
                .unwrap();
        }
        let bytes = builder.finish(Compression::None, None).unwrap();
        StoredBatch { base_offset: Offset(0), append_time_ms: 1, bytes }
    }

    #[test]
    fn only_a_batch_of_nothing_but_redriven_messages_is_hidden() {
        let (short, long) = ((REDRIVE_TO_HEADER, "7"), (REDRIVE_TO_HEADER, "18446744073709551615"));
        assert!(is_redriven(&batch(&[short])) && is_redriven(&batch(&[short, long])));
        for visible in [[("a", "7"), long], [long, ("a", "7")], [long, ("my-tidemill-redrive-to", "7")]] {
            assert!(!is_redriven(&batch(&visible)), "{visible:?}");
        }
    }
}
