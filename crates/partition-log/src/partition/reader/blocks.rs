//! Reads packed blocks. A consumer that accepts merged batches gets a block's batch or series as it is, and others get the
//! stored batches.

use tidemill_pack::{Merged, unpack};
use tidemill_record::merge::MAX_MERGED_BYTES;
use tidemill_types::{Offset, block::Block};

use super::Reader;
use crate::{
    FetchError, StoredBatch,
    partition::entries::{batches_of, corrupt, envelope_of},
};

/// A consumer that finds fewer batches is at the end of the log or reads large batches, so merging would gain nothing.
pub const MIN_MERGED_BATCHES: usize = 16;

/// How much of a block a read has passed.
pub(super) enum Taken {
    /// All its records, which end before this offset.
    All(Offset),
    /// The records before this offset. The read is full.
    Until(Offset),
}

impl Reader<'_> {
    /// Whether a read of `max_bytes` should ask for blocks. Otherwise it would have to unpack each of them several times.
    pub(super) fn wants_blocks(&self, max_bytes: usize) -> bool {
        self.merges && max_bytes >= MAX_MERGED_BYTES
    }

    /// Adds the block's records from `offset` on to `out`, while `bytes` stays within `max_bytes`. The first batch always fits.
    pub(super) fn take_block(
        &self,
        block: &Block,
        offset: Offset,
        max_bytes: usize,
        bytes: &mut usize,
        out: &mut Vec<StoredBatch>,
    ) -> Result<Taken, FetchError> {
        let contents = block.contents();
        let malformed = || {
            corrupt(format!(
                "the block at entry {} of ledger {} is malformed",
                contents.first, contents.ledger
            ))
        };
        let Merged { base_offset, next_offset, append_time_ms, batch } =
            Merged::of(block).ok_or_else(malformed)?;
        if next_offset <= offset {
            return Ok(Taken::All(next_offset));
        }
        let fits = *bytes + batch.len() <= max_bytes;
        if !fits && !out.is_empty() {
            return Ok(Taken::Until(base_offset));
        }
        // The records before `offset` may be truncated, and one with a broker's header may have to be hidden.
        let is_passed = self.merges
            && fits
            && base_offset >= offset
            && (contents.is_series || contents.batches as usize >= MIN_MERGED_BATCHES)
            && !contents.has_broker_headers;
        if is_passed {
            if contents.is_series {
                tracing::debug!(target: "tidemill_rare", "a series is returned as it is");
            } else {
                tracing::debug!(target: "tidemill_rare", "a block is returned as one batch");
            }
            *bytes += batch.len();
            out.push(StoredBatch { base_offset, append_time_ms, bytes: batch });
            return Ok(Taken::All(next_offset));
        }
        tracing::debug!(target: "tidemill_rare", "a block is unpacked for a reader");
        for entry in unpack(block).ok_or_else(malformed)?.iter() {
            let envelope = envelope_of(entry.envelope())?;
            if envelope.next_offset() <= offset {
                continue;
            }
            if !out.is_empty() && *bytes + entry.bytes().len() > max_bytes {
                return Ok(Taken::Until(envelope.base_offset));
            }
            *bytes += entry.bytes().len();
            batches_of(&envelope, entry.body(), offset, out)?;
        }
        Ok(Taken::All(next_offset))
    }
}
