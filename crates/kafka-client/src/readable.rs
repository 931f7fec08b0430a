//! Checks that consumers and compaction can process a source's batch. Kafka accepts records beyond their limits.

use bytes::Bytes;
use tidemill_record::{Batch, BatchError, Compacted, Compactor, Limits, check_stored, records};
use tidemill_topic_config::limits::MAX_PRODUCE_BYTES;

/// The limits of every reader. A batch must fit into one entry, and the topic's `max.message.bytes` does not apply.
pub const LIMITS: Limits = Limits { batch: MAX_PRODUCE_BYTES, ..Limits::DEFAULT };
/// The most that a record grows when compaction makes its timestamp relative to a delete horizon.
const MAX_RECORD_GROWTH: usize = 10;
/// A delete horizon in the year 2109, which lengthens the records at least as much as a real one.
const FAR_HORIZON_MS: i64 = 1 << 42;

/// Returns the bytes of the batch's records after decompression, or why it must not be stored.
pub(super) fn check(batch: &Batch, is_compacted: bool) -> Result<usize, String> {
    let (bytes, has_tombstone) =
        read(&batch.bytes).map_err(|error| format!("consumers could not read it: {error}"))?;
    let count = batch.header.count.unsigned_abs() as usize;
    // No codec adds a quarter to its input.
    let may_outgrow = (bytes + count * MAX_RECORD_GROWTH) / 4 * 5 > LIMITS.batch;
    if is_compacted && may_outgrow && (has_tombstone || count > 1) {
        rewrite(batch, has_tombstone)
            .map_err(|error| format!("compaction would make it too large: {error}"))?;
    }
    Ok(bytes)
}

/// Decodes every record. Returns their bytes, and whether one is a tombstone.
fn read(batch: &Bytes) -> Result<(usize, bool), BatchError> {
    let (mut all, mut headers, mut has_tombstone) = (records(batch, &LIMITS)?, Vec::new(), false);
    while let Some(record) = all.next_placed(&mut headers) {
        let record = record?;
        has_tombstone |= record.key.is_some() && record.value.is_none();
        headers.clear();
    }
    Ok((all.inflated_bytes(), has_tombstone))
}

/// Writes the batch again as compaction does, which may compress less than the producer did.
fn rewrite(batch: &Batch, has_tombstone: bool) -> Result<(), BatchError> {
    let (mut compactor, base) = (Compactor::default(), batch.header.base_offset);
    let rewritten = if has_tombstone && batch.header.delete_horizon().is_none() {
        compactor.compact(&batch.bytes, base, FAR_HORIZON_MS, &LIMITS, |_, _| true)?
    } else {
        compactor.trim(&batch.bytes, base, &LIMITS)?
    };
    if let Compacted::Batch { bytes, .. } = rewritten {
        check_stored(&bytes, &LIMITS)?;
        records(&bytes, &LIMITS)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tidemill_record::{BatchBuilder, BatchHeader, Compression, HeaderRef};

    use super::*;

    fn batch(compression: Compression, fill: impl FnOnce(&mut BatchBuilder)) -> Batch {
        let mut builder = BatchBuilder::new(Limits { batch: 1 << 30, inflated: 1 << 30, headers: 10_000 });
        fill(&mut builder);
        let bytes = builder.finish(compression, None).unwrap();
        Batch { header: BatchHeader::parse(&bytes).unwrap(), bytes }
    }

    #[test]
    fn a_record_may_have_as_many_headers_as_consumers_accept() {
        for compression in [Compression::None, Compression::Lz4] {
            let [most, more] = [LIMITS.headers, LIMITS.headers + 1].map(|count| {
                let headers = vec![HeaderRef { key: "h", value: None }; count];
                check(
                    &batch(compression, |b| {
                        b.append(1, None, None, &headers).unwrap();
                    }),
                    false,
                )
            });
            assert!(most.is_ok() && more.unwrap_err().contains("header"));
        }
    }

    #[test]
    fn a_small_batch_that_decompresses_beyond_the_limit_is_refused() {
        let large = batch(Compression::Zstd, |b| {
            b.append(1, None, Some(&vec![0; LIMITS.inflated]), &[]).unwrap();
        });
        assert!(check_stored(&large.bytes, &LIMITS).is_ok());
        assert!(check(&large, false).unwrap_err().contains("could not read"));
    }

    #[test]
    fn a_batch_that_a_delete_horizon_makes_too_large_is_refused_only_in_a_compacted_topic() {
        let with_room = |room: usize| {
            batch(Compression::None, |b| {
                b.append(1, Some(b"k"), Some(&vec![0; LIMITS.batch - room]), &[]).unwrap();
                for _ in 0..1_000 {
                    b.append(1, Some(b"t"), None, &[]).unwrap();
                }
            })
        };
        let full = with_room(10_000);
        assert!(check_stored(&full.bytes, &LIMITS).is_ok() && check(&full, false).is_ok());
        assert!(check(&full, true).unwrap_err().contains("compaction"));
        assert!(check(&with_room(20_000), true).is_ok());
    }
}
