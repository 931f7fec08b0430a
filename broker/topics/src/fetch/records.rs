//! Decodes fetched batches for clients without a codec, one batch at a time. It blocks, so it runs on a thread of its own.

use bytes::Bytes;
use tidemill_broker_base::{
    api::{FetchedPartition, Record},
    error::RequestError,
};
use tidemill_partition_log::StoredBatch;
use tidemill_record::{BatchError, Compression, Limits, records};
use tidemill_types::Offset;

use super::items::Item;

/// The decompressed size of a batch that a fetch first reserves memory for. It starts again if a batch needs more.
pub(super) const USUAL_INFLATE_LIMIT: usize = 4 << 20;
/// What a record, and each of its headers, counts beyond its bytes.
const OVERHEAD: usize = 64;

/// The memory that decoding needs at most: the records and a front's copy of them, and one batch in a buffer that grows.
pub(super) fn workspace(max_bytes: usize, inflate_limit: usize) -> usize {
    2 * (max_bytes + inflate_limit)
}

/// What a response has taken so far.
struct Taken {
    bytes: usize,
    max_bytes: usize,
    inflate_limit: usize,
    /// Bytes that were decompressed. A batch that fails counts with the limit, which it may have reached.
    inflated: usize,
    full: bool,
}

/// The records of a response.
pub(super) struct Decoded {
    pub(super) partitions: Vec<FetchedPartition>,
    /// The size of the records.
    pub(super) bytes: usize,
    /// How many more bytes were decompressed to get them.
    pub(super) surplus: usize,
}

/// The size of a record that counts against the limit of a response.
pub(super) fn size(record: &Record) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|h| OVERHEAD + h.key.len() + len(&h.value)).sum();
    OVERHEAD + len(&record.key) + len(&record.value) + headers
}

/// Decodes about `max_bytes` of records, beginning with item number `start`. The first record is included whatever its size.
/// Returns `None` if a batch may need a higher `inflate_limit`.
pub(super) fn decode(
    mut items: Vec<Item>,
    start: usize,
    max_bytes: usize,
    inflate_limit: usize,
) -> Option<Decoded> {
    let mut taken = Taken { bytes: 0, max_bytes, inflate_limit, inflated: 0, full: false };
    let mut partitions = Vec::with_capacity(items.len());
    items.rotate_left(start);
    for item in items {
        let from = item.request.offset;
        let mut p = item.into_response();
        if let Err(error) = unpack(&mut p, from, &mut taken) {
            if inflate_limit < Limits::DEFAULT.inflated {
                return None;
            }
            p.error = Some(error);
        }
        partitions.push(p);
    }
    partitions.rotate_right(start);
    Some(Decoded { partitions, bytes: taken.bytes, surplus: taken.inflated.saturating_sub(taken.bytes) })
}

/// Replaces the batches by their records, starting at `from`. Fails if the first batch cannot be decoded.
fn unpack(p: &mut FetchedPartition, from: Offset, taken: &mut Taken) -> Result<(), RequestError> {
    let end = p.next_offset;
    for stored in std::mem::take(&mut p.batches) {
        p.next_offset = stored.base_offset.max(from);
        if taken.full {
            return Ok(());
        }
        match unpack_batch(p, &stored, taken) {
            Ok(()) if taken.full => return Ok(()),
            Ok(()) => {}
            Err(e) if p.records.is_empty() => {
                p.next_offset = from;
                let error =
                    RequestError::new(e.error_code(), format!("batch at offset {}: {e}", stored.base_offset));
                return Err(error.with("batch_error", e.code()));
            }
            // Return the good records. The next fetch starts at the bad one and reports it.
            Err(_) => return Ok(()),
        }
    }
    p.next_offset = end;
    Ok(())
}

/// Appends the batch's records from `p.next_offset` on, and advances that offset.
fn unpack_batch(p: &mut FetchedPartition, stored: &StoredBatch, taken: &mut Taken) -> Result<(), BatchError> {
    let limits = Limits { batch: usize::MAX, inflated: taken.inflate_limit, ..Limits::DEFAULT };
    let all = records(&stored.bytes, &limits).inspect_err(|_| taken.inflated += limits.inflated)?;
    if all.header().attributes.is_control() {
        return Ok(());
    }
    let compressed = all.header().attributes.compression()? != Compression::None;
    if compressed {
        taken.inflated += all.inflated_bytes();
    }
    for record in all {
        let record = record?;
        let offset = Offset(stored.base_offset.0 + i64::from(record.offset_delta));
        if offset < p.next_offset {
            continue;
        }
        let mut record = Record::from(record);
        let size = size(&record);
        if taken.bytes > 0 && taken.bytes + size > taken.max_bytes {
            taken.full = true;
            return Ok(());
        }
        taken.bytes += size;
        if compressed {
            detach(&mut record);
        }
        p.records.push((offset, record));
        p.next_offset = Offset(offset.0 + 1);
    }
    Ok(())
}

/// Copies a record out of its decompressed batch, which it would otherwise keep in memory.
fn detach(record: &mut Record) {
    let headers = record.headers.iter_mut().map(|h| &mut h.value);
    for bytes in [&mut record.key, &mut record.value].into_iter().chain(headers).flatten() {
        *bytes = Bytes::copy_from_slice(bytes);
    }
}

#[cfg(test)]
mod tests {
    use tidemill_record::{BatchBuilder, Compression};

    use super::*;

    fn batch(base: i64, values: &[&str], compression: Compression) -> StoredBatch {
        let mut b = BatchBuilder::new(Limits::DEFAULT);
        for v in values {
            b.append(5, None, Some(v.as_bytes()), &[]).unwrap();
        }
        StoredBatch {
            base_offset: Offset(base),
            append_time_ms: 0,
            bytes: b.finish(compression, None).unwrap(),
        }
    }

    fn fetched(batches: Vec<StoredBatch>) -> FetchedPartition {
        FetchedPartition { batches, next_offset: Offset(100), ..FetchedPartition::default() }
    }

    fn offsets(p: &FetchedPartition) -> Vec<i64> {
        p.records.iter().map(|r| r.0.0).collect()
    }

    #[test]
    fn records_begin_at_the_asked_offset() {
        let mut p = fetched(vec![
            batch(10, &["a", "b", "c"], Compression::Zstd),
            batch(13, &["d"], Compression::None),
        ]);
        unpack(&mut p, Offset(11), &mut up_to(10_000)).unwrap();
        assert_eq!((offsets(&p), p.next_offset.0, p.batches.len()), (vec![11, 12, 13], 100, 0));
    }

    #[test]
    fn the_limit_ends_inside_of_a_batch_and_reading_goes_on_there() {
        let mut p =
            fetched(vec![batch(0, &["a", "b", "c"], Compression::None), batch(3, &["d"], Compression::None)]);
        unpack(&mut p, Offset(0), &mut up_to(140)).unwrap();
        assert_eq!((offsets(&p), p.next_offset.0), (vec![0, 1], 2));
        let mut p = fetched(vec![batch(0, &["a", "b", "c"], Compression::None)]);
        unpack(&mut p, Offset(2), &mut up_to(1)).unwrap();
        assert_eq!(offsets(&p), [2], "one record always goes");
    }

    #[test]
    fn a_batch_that_cannot_be_opened_is_told_after_what_is_good() {
        let mut bad = batch(1, &["x"], Compression::Gzip);
        let mut bytes = bad.bytes.to_vec();
        let last = bytes.len() - 12;
        bytes[last] ^= 0xff;
        bad.bytes = bytes.into();
        let mut p = fetched(vec![batch(0, &["a"], Compression::None), bad.clone()]);
        unpack(&mut p, Offset(0), &mut up_to(10_000)).unwrap();
        assert_eq!((offsets(&p), p.next_offset.0, p.error.is_none()), (vec![0], 1, true));
        let mut p = fetched(vec![bad]);
        let error = unpack(&mut p, Offset(1), &mut up_to(10_000)).unwrap_err();
        assert_eq!((error.code().wire(), p.next_offset.0), ("INVALID_BATCH", 1));
    }

    #[test]
    fn only_the_first_record_of_a_response_may_exceed_the_limit() {
        let mut taken = up_to(1);
        let [mut first, mut second] =
            [0, 0].map(|base| fetched(vec![batch(base, &["a"], Compression::Zstd)]));
        unpack(&mut first, Offset(0), &mut taken).unwrap();
        unpack(&mut second, Offset(0), &mut taken).unwrap();
        assert_eq!((offsets(&first), offsets(&second), second.next_offset.0), (vec![0], vec![], 0));
    }

    #[test]
    fn a_batch_counts_as_decompressed_even_if_one_small_record_is_returned() {
        let large = "x".repeat(100_000);
        for (compression, inflated_kb) in [(Compression::None, 0), (Compression::Zstd, 100)] {
            let (mut p, mut taken) = (fetched(vec![batch(0, &[&large, "b"], compression)]), up_to(10_000));
            unpack(&mut p, Offset(1), &mut taken).unwrap();
            assert_eq!((taken.bytes, taken.inflated / 1_000), (OVERHEAD + 1, inflated_kb));
        }
    }

    fn up_to(max_bytes: usize) -> Taken {
        Taken { bytes: 0, max_bytes, inflate_limit: USUAL_INFLATE_LIMIT, inflated: 0, full: false }
    }
}
