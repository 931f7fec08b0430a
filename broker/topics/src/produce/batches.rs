//! Splits a payload into record batches without copying it, and validates them.

use bytes::Bytes;
use tidemill_broker_base::{error::RequestError, limits};
use tidemill_record::{Batch, BatchError, BatchHeader, Limits, batches, check::check_built};
use tidemill_types::ErrorCode;

/// Splits and checks a payload. With `keyed` the batches are opened as well, and every record must have a key: a compacted topic
/// could do nothing with it. The bytes that this decompresses are added to `inflated`.
///
/// # Errors
/// `INVALID_ARGUMENT` without a batch or with too many, `INVALID_BATCH`, `MESSAGE_TOO_LARGE` and `KEY_REQUIRED` naming the
/// batch.
pub(super) fn split(
    payload: Bytes,
    max_batch: usize,
    keyed: bool,
    inflated: &mut usize,
) -> Result<Vec<Batch>, RequestError> {
    split_with(payload, max_batch, keyed, inflated, Batch::complete_and_check)
}

/// [`split`] for batches that this broker has just encoded. The bookies verify their CRCs as part of the entry's.
pub(super) fn split_built(
    payload: Bytes,
    max_batch: usize,
    keyed: bool,
    inflated: &mut usize,
) -> Result<Vec<Batch>, RequestError> {
    split_with(payload, max_batch, keyed, inflated, |batch, limits, _| check_built(&batch.bytes, limits))
}

fn split_with(
    payload: Bytes,
    max_batch: usize,
    keyed: bool,
    inflated: &mut usize,
    check: fn(&mut Batch, &Limits, &mut usize) -> Result<BatchHeader, BatchError>,
) -> Result<Vec<Batch>, RequestError> {
    if payload.is_empty() {
        return Err(RequestError::missing("batches", "one or more record batches"));
    }
    if payload.len() > limits::MAX_PRODUCE_BYTES {
        return Err(RequestError::field(
            ErrorCode::MessageTooLarge,
            "batches",
            &format!("the request has {} bytes", payload.len()),
            &format!("at most {} bytes in one request", limits::MAX_PRODUCE_BYTES),
        ));
    }
    let limits = Limits { batch: max_batch, ..Limits::DEFAULT };
    let mut out = Vec::with_capacity(1);
    for (i, batch) in batches(payload).enumerate() {
        if i == limits::MAX_BATCHES {
            let allowed = format!("at most {} in one request", limits::MAX_BATCHES);
            return Err(RequestError::field(
                ErrorCode::InvalidArgument,
                "batches",
                "too many batches",
                &allowed,
            ));
        }
        let mut batch = batch.map_err(|e| RequestError::batch(i, &e))?;
        check(&mut batch, &limits, inflated).map_err(|e| RequestError::batch(i, &e))?;
        if keyed {
            check_keys(i, &batch, &limits, inflated)?;
        }
        out.push(batch);
    }
    Ok(out)
}

fn check_keys(
    index: usize,
    batch: &Batch,
    limits: &Limits,
    inflated: &mut usize,
) -> Result<(), RequestError> {
    for record in batch.records_counted(limits, inflated).map_err(|e| RequestError::batch(index, &e))? {
        let record = record.map_err(|e| RequestError::batch(index, &e))?;
        if record.key.is_none() {
            return Err(no_key(&format!("batches[{index}].records[{}]", record.offset_delta)));
        }
    }
    Ok(())
}

/// Makes sure that a client's copies of broker headers have no effect.
pub(super) fn mark_client_headers(batches: &mut [Batch]) -> Result<(), RequestError> {
    for (i, batch) in batches.iter_mut().enumerate() {
        batch.mark_client_headers().map_err(|e| RequestError::batch(i, &e))?;
    }
    Ok(())
}

/// Gives every record the timestamp `now_ms`. It copies the batches, but does not open them.
pub(super) fn stamp(batches: &mut [Batch], now_ms: i64) -> Result<(), RequestError> {
    for (i, batch) in batches.iter_mut().enumerate() {
        let mut bytes = batch.bytes.to_vec();
        let stamped = tidemill_record::set_append_time(&mut bytes, now_ms);
        let header = stamped.and_then(|()| tidemill_record::BatchHeader::parse(&bytes));
        *batch = Batch { header: header.map_err(|e| RequestError::batch(i, &e))?, bytes: bytes.into() };
    }
    Ok(())
}

/// A record without a key for a compacted topic.
pub(super) fn no_key(field: &str) -> RequestError {
    RequestError::field(
        ErrorCode::KeyRequired,
        &format!("{field}.key"),
        "the record has no key",
        "a key, because the topic is compacted",
    )
}

/// Records in the batches.
pub(super) fn count(batches: &[Batch]) -> u64 {
    batches.iter().map(|b| u64::from(b.header.count.unsigned_abs())).sum()
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use tidemill_record::{BatchBuilder, Compression};

    use super::*;

    fn batch(bytes: usize) -> BytesMut {
        let mut b = BatchBuilder::new(Limits::DEFAULT);
        b.append(1, None, Some(&vec![7; bytes]), &[]).unwrap();
        BytesMut::from(&b.finish(Compression::None, None).unwrap()[..])
    }

    #[test]
    fn several_batches_share_the_payload() {
        let mut payload = batch(10);
        payload.unsplit(batch(20));
        let payload = payload.freeze();
        let found = split(payload.clone(), 1 << 20, false, &mut 0).unwrap();
        assert_eq!((found.len(), count(&found)), (2, 2));
        assert_eq!(found[0].bytes.as_ptr(), payload.as_ptr());
    }

    #[test]
    fn a_compacted_topic_takes_no_record_without_a_key() {
        for codec in [Compression::None, Compression::Zstd] {
            let mut b = BatchBuilder::new(Limits::DEFAULT);
            b.append(1, Some(b""), Some(b"an empty key is one"), &[]).unwrap();
            b.append(1, Some(b"k"), None, &[]).unwrap();
            let good = b.finish(codec, None).unwrap();
            assert_eq!(split(good.clone(), 1 << 20, true, &mut 0).unwrap().len(), 1);
            b.append(1, Some(b"k"), None, &[]).unwrap();
            b.append(1, None, Some(b"v"), &[]).unwrap();
            let bad = b.finish(codec, None).unwrap();
            assert_eq!(split(bad.clone(), 1 << 20, false, &mut 0).unwrap().len(), 1);
            let both = Bytes::from([&good[..], &bad[..]].concat());
            let e = split(both, 1 << 20, true, &mut 0).unwrap_err();
            assert_eq!(e.code(), ErrorCode::KeyRequired);
            assert_eq!(e.violation().unwrap().0, "batches[1].records[1].key");
        }
    }

    #[test]
    fn only_a_compressed_batch_that_is_opened_counts_as_decompressed() {
        for (codec, keyed, inflated_kb) in
            [(Compression::Zstd, true, 100), (Compression::Zstd, false, 0), (Compression::None, true, 0)]
        {
            let (mut b, mut inflated) = (BatchBuilder::new(Limits::DEFAULT), 0);
            b.append(1, Some(b"k"), Some(&vec![7; 100_000]), &[]).unwrap();
            split(b.finish(codec, None).unwrap(), 1 << 20, keyed, &mut inflated).unwrap();
            assert_eq!(inflated / 1_000, inflated_kb);
        }
    }

    #[test]
    fn a_missing_max_timestamp_is_taken_from_the_records() {
        for codec in [Compression::None, Compression::Gzip] {
            let mut b = BatchBuilder::new(Limits::DEFAULT);
            for timestamp in [5, 9, 7] {
                b.append(timestamp, None, Some(b"v"), &[]).unwrap();
            }
            let complete = b.finish(codec, None).unwrap();
            let mut unset = complete.to_vec();
            unset[35..43].copy_from_slice(&(-1_i64).to_be_bytes());
            let e = split(unset.clone().into(), 1 << 20, false, &mut 0).unwrap_err();
            assert_eq!(e.code(), ErrorCode::InvalidBatch, "the CRC is wrong");
            let crc = crc_fast::crc32_iscsi(&unset[21..]);
            unset[17..21].copy_from_slice(&crc.to_be_bytes());
            let found = split(unset.into(), 1 << 20, false, &mut 0).unwrap();
            assert_eq!((found[0].header.max_timestamp, &found[0].bytes), (9, &complete));
        }
    }

    #[test]
    fn a_batch_that_the_broker_has_built_gets_every_check_but_that_of_its_crc() {
        let code = |payload: BytesMut, keyed| {
            split_built(payload.freeze(), 2_048, keyed, &mut 0).err().map(|error| error.code())
        };
        let mut other_crc = batch(10);
        other_crc[17] ^= 1;
        assert_eq!(code(other_crc, false), None);
        assert_eq!(code(batch(3_000), false), Some(ErrorCode::MessageTooLarge));
        assert_eq!(code(batch(10), true), Some(ErrorCode::KeyRequired));
    }

    #[test]
    fn what_is_wrong_is_named() {
        let flip = |at: usize| {
            let mut b = batch(10);
            b[at] ^= 1;
            b.freeze()
        };
        let mut counts = batch(10);
        counts[57..61].copy_from_slice(&i32::MAX.to_be_bytes());
        for (payload, code, field) in [
            (Bytes::new(), ErrorCode::InvalidArgument, "batches"),
            (flip(70), ErrorCode::InvalidBatch, "batches[0]"),
            (flip(16), ErrorCode::InvalidBatch, "batches[0]"),
            (batch(10).freeze().slice(..40), ErrorCode::InvalidBatch, "batches[0]"),
            (batch(10).freeze().slice(..70), ErrorCode::InvalidBatch, "batches[0]"),
            (counts.freeze(), ErrorCode::InvalidBatch, "batches[0]"),
            (batch(3_000).freeze(), ErrorCode::MessageTooLarge, "batches[0]"),
            (vec![0; limits::MAX_PRODUCE_BYTES + 1].into(), ErrorCode::MessageTooLarge, "batches"),
        ] {
            let e = split(payload, 2_048, false, &mut 0).unwrap_err();
            assert_eq!(e.code(), code);
            assert_eq!(e.violation().unwrap().0, field);
        }
    }
}
