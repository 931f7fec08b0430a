//! Merges the small batches of a consumer that is catching up.
//!
//! It is the last step of a read. Aborted and redriven batches are gone by then, and leave gaps that no merged batch spans. The
//! read is within its share of the fetch's limits, and merging only makes it smaller.

use std::cell::RefCell;

use bytes::Bytes;
use tidemill_partition_log::{MIN_MERGED_BATCHES, StoredBatch};
use tidemill_record::Merger;

thread_local! {
    static MERGER: RefCell<Merger> = RefCell::default();
}

/// What merging has removed from a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Savings {
    pub(super) batches: usize,
    pub(super) bytes: usize,
}

/// Merges what can be merged.
pub(super) fn merge(batches: &mut Vec<StoredBatch>) -> Savings {
    if batches.len() < MIN_MERGED_BATCHES {
        return Savings::default();
    }
    let stored_bytes = size(batches);
    let stored_count = batches.len();
    let merged =
        MERGER.with_borrow_mut(|merger| merger.merge(batches, |batch| (batch.base_offset, &mut batch.bytes)));
    if merged.is_empty() {
        return Savings::default();
    }
    batches.shrink_to_fit();
    release_sources(batches, &merged, stored_bytes);
    Savings { batches: stored_count - batches.len(), bytes: stored_bytes - size(batches) }
}

fn size(batches: &[StoredBatch]) -> usize {
    batches.iter().map(|batch| batch.bytes.len()).sum()
}

/// Copies the batches that were not merged, if they are less than half of the read. They are slices of its buffer, and would
/// keep all of it alive beside the merged ones.
fn release_sources(batches: &mut [StoredBatch], merged: &[usize], stored_bytes: usize) {
    let merged_bytes: usize = merged.iter().map(|&index| batches[index].bytes.len()).sum();
    if 2 * (size(batches) - merged_bytes) >= stored_bytes {
        return;
    }
    for (index, batch) in batches.iter_mut().enumerate() {
        if merged.binary_search(&index).is_err() {
            batch.bytes = Bytes::copy_from_slice(&batch.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::Offset;

    use super::*;

    #[test]
    fn a_small_rest_does_not_keep_the_buffer_of_its_read() {
        for (rest_bytes, is_released) in [(100, true), (600, false)] {
            let buffer = Bytes::from(vec![7; 1_000]);
            let batch = |bytes| StoredBatch { base_offset: Offset(0), append_time_ms: 0, bytes };
            let mut batches = [batch(vec![1; 300].into()), batch(buffer.slice(..rest_bytes))];
            release_sources(&mut batches, &[0], buffer.len());
            assert_eq!(buffer.is_unique(), is_released);
            assert_eq!(batches[1].bytes, buffer[..rest_bytes]);
        }
    }
}
