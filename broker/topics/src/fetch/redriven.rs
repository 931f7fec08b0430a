//! Hides redriven messages from consumers. A redrive appends a message to its topic again, for one queue or one consumer group.
//!
//! The owner hides them from its own clients. Another broker gets them, because it may be reading for the queue, and hides them
//! itself if it is reading for a client. A compacted topic shows them, because they have replaced the earlier record of their key.

use std::ops::Range;

use tidemill_broker_base::api::{FetchedPartition, RedrivenRecord};
use tidemill_partition_log::StoredBatch;
use tidemill_queue::{REDRIVE_TO_HEADER, stable_hash};
use tidemill_record::{BatchHeader, Compression, Limits, Provenance, Record, records};
use tidemill_types::{GroupName, Offset};

use super::Reads;

/// The offset and the time at which a record that was redriven to a group was first published, separated by a space.
pub const ORIGINAL_HEADER: &str = "tidemill-original";

/// The digits of the largest 64-bit number.
const MAX_DIGITS: usize = 20;

/// The number that addresses redriven records to a consumer group. No name has a space, so it differs from that of a queue.
pub fn group_recipient(group: &str) -> u64 {
    stable_hash(format!("group {group}").as_bytes())
}

/// The recipient's number, if the batch ends as that of a redrive does.
///
/// Such a batch is not compressed and ends with the header, so no other is opened. A batch for a group has no other recipient.
fn addressee(batch: &StoredBatch) -> Option<&[u8]> {
    let digits = batch.bytes.iter().rev().take(MAX_DIGITS).take_while(|byte| byte.is_ascii_digit()).count();
    // One byte, which is no digit, has the length of the header's value.
    let before_value = &batch.bytes[..batch.bytes.len().saturating_sub(digits + 1)];
    (digits > 0 && before_value.ends_with(REDRIVE_TO_HEADER.as_bytes()))
        .then(|| &batch.bytes[batch.bytes.len() - digits..])
}

/// The records of a batch that a redrive wrote. A client may have copied the header, and then there are none.
fn redriven_records(batch: &StoredBatch) -> Option<Vec<Record>> {
    let is_plain = BatchHeader::parse(&batch.bytes)
        .is_ok_and(|header| matches!(header.attributes.compression(), Ok(Compression::None)));
    let limits = Limits { batch: usize::MAX, ..Limits::DEFAULT };
    let (mut all, mut found) = (is_plain.then(|| records(&batch.bytes, &limits))?.ok()?, Vec::new());
    while let (provenance, Some(record)) = (all.next_provenance(), all.next()) {
        let has_header = |r: &Record| r.headers.last().is_some_and(|h| h.key == REDRIVE_TO_HEADER.as_bytes());
        found.push(record.ok().filter(|r| provenance == Provenance::Broker && has_header(r))?);
    }
    Some(found)
}

/// Whether a redrive wrote the batch for somebody else than a reader, whose group has the number `recipient`.
fn is_hidden(batch: &StoredBatch, recipient: Option<u64>) -> bool {
    let is_other = |number: &[u8]| recipient.is_none_or(|own| number != own.to_string().as_bytes());
    addressee(batch).is_some_and(is_other) && redriven_records(batch).is_some()
}

/// The offset and the time in a record's [`ORIGINAL_HEADER`]. The caller must know that a broker has written it.
pub fn original_of(record: &Record) -> Option<(Offset, i64)> {
    let header = record.headers.iter().rfind(|h| h.key == ORIGINAL_HEADER.as_bytes())?;
    let (offset, time) = std::str::from_utf8(header.value.as_deref()?).ok()?.split_once(' ')?;
    Some((Offset(offset.parse().ok()?), time.parse().ok()?))
}

/// How the redriven records in these batches were first published.
pub(crate) fn originals(batches: &[StoredBatch]) -> Vec<RedrivenRecord> {
    let mut found = Vec::new();
    for batch in batches.iter().filter(|batch| addressee(batch).is_some()) {
        for record in redriven_records(batch).unwrap_or_default() {
            let position = Offset(batch.base_offset.0 + i64::from(record.offset_delta));
            let original = original_of(&record);
            found.extend(original.map(|(offset, timestamp_ms)| RedrivenRecord {
                position,
                offset,
                timestamp_ms,
            }));
        }
    }
    found
}

/// Removes the batches that a redrive wrote for others than `recipient`, and returns their offsets.
pub(super) fn remove_redriven(batches: &mut Vec<StoredBatch>, recipient: Option<u64>) -> Vec<Range<Offset>> {
    let mut removed: Vec<Range<Offset>> = Vec::new();
    for batch in batches.extract_if(.., |batch| is_hidden(batch, recipient)) {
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
    /// Removes the redriven messages from the batches that this broker has fetched for a client, except those for its `group`.
    pub fn hide_redriven(&self, found: &mut FetchedPartition, group: Option<&GroupName>) {
        if found.batches.is_empty() || self.metadata.topic(&found.topic).is_ok_and(|topic| topic.compacted) {
            return;
        }
        let recipient = group.map(|group| group_recipient(group.as_str()));
        found.batches.retain(|batch| !is_hidden(batch, recipient));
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
        assert!(is_hidden(&batch(&[short]), None) && is_hidden(&batch(&[short, long]), None));
        for visible in [[("a", "7"), long], [long, ("a", "7")], [long, ("my-tidemill-redrive-to", "7")]] {
            assert!(!is_hidden(&batch(&visible), None), "{visible:?}");
        }
    }

    #[test]
    fn only_its_group_gets_a_redriven_batch() {
        // The number is stored in records.
        assert_eq!(group_recipient("billing"), 16_883_309_920_172_448_607);
        let redriven = batch(&[(REDRIVE_TO_HEADER, &group_recipient("billing").to_string())]);
        let readers = [Some(group_recipient("billing")), Some(group_recipient("audit")), None];
        assert_eq!(readers.map(|reader| is_hidden(&redriven, reader)), [false, true, true]);
    }

    #[test]
    fn the_offsets_of_hidden_batches_are_joined_where_they_meet() {
        let (hidden, visible) = (batch(&[(REDRIVE_TO_HEADER, "7"); 2]), batch(&[("a", "7")]));
        let at = |offset, batch: &StoredBatch| StoredBatch { base_offset: Offset(offset), ..batch.clone() };
        let mut batches = vec![at(0, &hidden), at(2, &hidden), at(4, &visible), at(5, &hidden)];
        assert_eq!(remove_redriven(&mut batches, None), [Offset(0)..Offset(4), Offset(5)..Offset(7)]);
        assert_eq!(batches, [at(4, &visible)]);
    }
}
