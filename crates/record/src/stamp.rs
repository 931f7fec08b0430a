//! What a broker writes into a batch before it appends it, in place.

use tidemill_types::Offset;

use crate::header::{ATTRIBUTES, BASE_OFFSET, LEADER_EPOCH, LENGTH, MAX_TIMESTAMP, put_at, seal};
use crate::{Attributes, BatchError, BatchHeader, Limits};

/// Sets the base offset and the epoch of the partition's owner. Neither is covered by the CRC, so no byte of the records
/// is touched.
///
/// # Errors
/// As [`BatchHeader::parse`].
pub fn assign_offset(batch: &mut [u8], base_offset: Offset, leader_epoch: i32) -> Result<(), BatchError> {
    BatchHeader::parse(batch)?;
    put_at(batch, BASE_OFFSET..LENGTH, &base_offset.0.to_be_bytes());
    put_at(batch, LEADER_EPOCH..LEADER_EPOCH + 4, &leader_epoch.to_be_bytes());
    Ok(())
}

/// Makes the batch one of append time: every record then has `append_time` (ms since 1970). Computes the CRC anew, so
/// `batch` must be the whole batch, checked before.
///
/// # Errors
/// As [`BatchHeader::parse`], and [`BatchError::Truncated`] or [`BatchError::Trailing`] if `batch` is not one whole batch.
pub fn set_append_time(batch: &mut [u8], append_time: i64) -> Result<(), BatchError> {
    let header = BatchHeader::parse(batch)?;
    crate::check::framing(&header, batch.len())?;
    let attributes = Attributes(header.attributes.0 | Attributes::APPEND_TIME);
    put_at(batch, ATTRIBUTES..ATTRIBUTES + 2, &attributes.0.to_be_bytes());
    put_at(batch, MAX_TIMESTAMP..MAX_TIMESTAMP + 8, &append_time.to_be_bytes());
    seal(batch);
    Ok(())
}

/// Turns a batch of a committed transaction into an ordinary one, so that it no longer needs its marker. Recomputes the CRC.
///
/// # Errors
/// As [`set_append_time`].
pub fn clear_transactional(batch: &mut [u8]) -> Result<(), BatchError> {
    let header = BatchHeader::parse(batch)?;
    crate::check::framing(&header, batch.len())?;
    let attributes = header.attributes.0 & !Attributes::TRANSACTIONAL;
    put_at(batch, ATTRIBUTES..ATTRIBUTES + 2, &attributes.to_be_bytes());
    seal(batch);
    Ok(())
}

/// A copy of a producer's batch without the header values that Kafka ignores and [`crate::check()`] refuses: unused attribute
/// bits, an epoch or a sequence without a producer id, and a max timestamp before the first record's. That becomes -1, which
/// [`crate::Batch::complete_and_check`] fills in.
///
/// Returns `None` if there is no such value, or if `batch` is not one whole batch with a valid CRC.
#[must_use]
pub fn normalize(batch: &[u8]) -> Option<Vec<u8>> {
    let given = BatchHeader::parse(batch).ok()?;
    let mut header =
        BatchHeader { attributes: Attributes(given.attributes.0 & !Attributes::UNUSED), ..given };
    let is_anonymous =
        matches!((given.producer_id, given.producer_epoch, given.base_sequence), (-1, -1..=0, -1..=0));
    if given.producer_id < 0 && !is_anonymous {
        (header.producer_id, header.producer_epoch, header.base_sequence) = (-1, -1, -1);
    }
    if given.max_timestamp < given.base_timestamp {
        header.max_timestamp = -1;
    }
    if header == given {
        return None;
    }
    crate::check::intact(batch, &Limits { batch: usize::MAX, ..Limits::DEFAULT }).ok()?;
    let mut bytes = batch.to_vec();
    header.write(bytes.first_chunk_mut()?);
    seal(&mut bytes);
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, Compression};

    #[test]
    fn ignored_header_values_are_reset_unless_the_batch_is_corrupt() {
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        builder.append(5, None, Some(b"v"), &[]).unwrap();
        let plain = builder.finish(Compression::None, None).unwrap();
        assert_eq!(normalize(&plain), None);

        let header = BatchHeader::parse(&plain).unwrap();
        let mut odd = plain.to_vec();
        BatchHeader { attributes: Attributes(0x100), max_timestamp: 0, base_sequence: 7, ..header }
            .write(odd.first_chunk_mut().unwrap());
        assert_eq!(normalize(&odd), None, "its CRC is wrong");
        seal(&mut odd);
        let found = crate::check::intact(&normalize(&odd).unwrap(), &Limits::DEFAULT).unwrap();
        assert_eq!(found, BatchHeader { max_timestamp: -1, crc: found.crc, ..header });
    }
}
