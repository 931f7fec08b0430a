//! Hides redriven messages from consumers. A redrive appends a message to its queue's topic again, for that queue alone.
//!
//! The owner hides them from its own clients. Another broker gets them, because it may be reading for the queue, and hides them
//! itself if it is reading for a client. A compacted topic shows them, because they have replaced the earlier record of their key.

use std::ops::Range;

use tidemill_partition_log::StoredBatch;
use tidemill_queue::REDRIVE_TO_HEADER;
use tidemill_record::{BatchHeader, Compression, Limits, Provenance, records};
use tidemill_types::Offset;

use super::Reads;
use crate::api::FetchedPartition;

/// The digits of the largest 64-bit number.
const MAX_DIGITS: usize = 20;

/// Whether a redrive wrote the batch, and not a client that copied its header. Such a batch is not compressed and ends with the header, so no other is opened.
fn is_redriven(batch: &StoredBatch) -> bool {
    let digits = batch.bytes.iter().rev().take(MAX_DIGITS).take_while(|byte| byte.is_ascii_digit()).count();
    // One byte, which is no digit, has the length of the header's value.
    let before_value = &batch.bytes[..batch.bytes.len().saturating_sub(digits + 1)];
    if digits == 0 || !before_value.ends_with(REDRIVE_TO_HEADER.as_bytes()) {
        return false;
    }
    let is_plain = BatchHeader::parse(&batch.bytes)
        .is_ok_and(|header| matches!(header.attributes.compression(), Ok(Compression::None)));
    let limits = Limits { batch: usize::MAX, ..Limits::DEFAULT };
    let Some(Ok(mut all)) = is_plain.then(|| records(&batch.bytes, &limits)) else { return false };
    while let (provenance, Some(record)) = (all.next_provenance(), all.next()) {
        let has_header =
            record.is_ok_and(|r| r.headers.last().is_some_and(|h| h.key == REDRIVE_TO_HEADER.as_bytes()));
        if provenance != Provenance::Broker || !has_header {
            return false;
        }
    }
    true
}

/// Removes the batches that a redrive wrote, and returns their offsets.
pub(super) fn remove_redriven(batches: &mut Vec<StoredBatch>) -> Vec<Range<Offset>> {
    let mut removed: Vec<Range<Offset>> = Vec::new();
    for batch in batches.extract_if(.., |batch| is_redriven(batch)) {
        let last = BatchHeader::parse(&batch.bytes).map_or(0, |header| header.last_offset_delta);
        let end = Offset(batch.base_offset.0 + i64::from(last) + 1);
        match removed.last_mut() {
            Some(before) if before.end == batch.base_offset => before.end = end,
            _ => removed.push(batch.base_offset..end),
        }
    }
    removed
}

impl Reads {
    /// Removes the redriven messages from the batches that this broker has fetched for a client.
    pub(crate) fn hide_redriven(&self, found: &mut FetchedPartition) {
        if self.metadata.topic(&found.topic).is_ok_and(|topic| topic.compacted) {
            return;
        }
        found.batches.retain(|batch| !is_redriven(batch));
    }
}

#[cfg(test)]
mod tests {
    use tidemill_record::{BatchBuilder, HeaderRef};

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

    #[test]
    fn the_offsets_of_hidden_batches_are_joined_where_they_meet() {
        let (hidden, visible) = (batch(&[(REDRIVE_TO_HEADER, "7"); 2]), batch(&[("a", "7")]));
        let at = |offset, batch: &StoredBatch| StoredBatch { base_offset: Offset(offset), ..batch.clone() };
        let mut batches = vec![at(0, &hidden), at(2, &hidden), at(4, &visible), at(5, &hidden)];
        assert_eq!(remove_redriven(&mut batches), [Offset(0)..Offset(4), Offset(5)..Offset(7)]);
        assert_eq!(batches, [at(4, &visible)]);
    }
}
