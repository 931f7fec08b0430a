//! Batches as the body of an entry, without reading them a second time (docs/data-path.md).

use bytes::Bytes;
use tidemill_types::{
    Body,
    digest::{Digest, WORTH_COMBINING},
};

use crate::header::{ATTRIBUTES, crc_of};

/// The body that these batches make. Each MUST have passed [`crate::check()`] or come from a [`crate::BatchBuilder`]: the CRC in the header
/// of a long one is believed. So what changes in memory after the check is refused by the bookies, not stored under a fresh CRC.
#[must_use]
pub fn body_of(batches: &[Bytes]) -> Body<'_> {
    let mut digest = Digest::default();
    for batch in batches {
        let (head, covered) = batch.split_at(ATTRIBUTES.min(batch.len()));
        match head.last_chunk() {
            Some(crc) if covered.len() >= WORTH_COMBINING => {
                let crc = u32::from_be_bytes(*crc);
                debug_assert_eq!(crc, crc_of(batch), "a batch that was not checked");
                digest.bytes(head);
                digest.known(crc, covered.len());
            }
            _ => digest.bytes(batch),
        }
    }
    Body::summed(batches, digest.finish())
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use tidemill_types::{Entry, EntryId, LedgerId, Offset};

    use super::*;
    use crate::{BatchBuilder, BatchOptions, Limits, assign_offset};

    proptest! {
        #[test]
        fn the_entry_is_the_one_that_reading_all_gives(lens in vec(0..2 * WORTH_COMBINING, 0..4)) {
            let batch = |len: &usize| {
                let mut builder = BatchBuilder::new(Limits::default());
                builder.append(1, None, Some(&vec![7; *len]), &[]).unwrap();
                let mut bytes = builder.finish_with(&BatchOptions::default()).unwrap().to_vec();
                assign_offset(&mut bytes, Offset(5), 3).unwrap();
                Bytes::from(bytes)
            };
            let batches: Vec<Bytes> = lens.iter().map(batch).collect();
            let encode = |body: Body<'_>| Entry::encode(LedgerId(1), EntryId(0), EntryId::NONE, 0, b"e", body).unwrap();
            prop_assert_eq!(*encode(body_of(&batches)).header(), *encode((&batches).into()).header());
        }
    }
}
