//! Removes transactions from the input of a compaction pass, which is before the last stable offset.

use bytes::BytesMut;
use tidemill_types::Offset;

use super::{Compactor, input::Item};
use crate::{
    StoredBatch,
    partition::{reader::transactional_header, swap::RewriteError},
};

impl Compactor<'_> {
    /// Drops markers and aborted batches, and turns committed batches into ordinary ones. A pass rewrites a prefix of the log,
    /// so no batch that is left depends on a dropped marker.
    pub(super) async fn settle(
        &self,
        items: Vec<Item>,
        log_start: Offset,
    ) -> Result<Vec<Item>, RewriteError> {
        // The markers of deleted batches may be unreadable, and nobody needs their outcome.
        let deleted = |batch: &StoredBatch, last_offset_delta: i32| {
            batch.base_offset.0 + i64::from(last_offset_delta) < log_start.0
        };
        let batches = items.iter().filter_map(|item| match item {
            Item::Batch(batch) => Some(batch),
            Item::Lost(_) => None,
        });
        let live = |batch: &&StoredBatch| {
            transactional_header(batch).is_some_and(|h| !deleted(batch, h.last_offset_delta))
        };
        let undecided: Vec<StoredBatch> = batches.skip_while(|batch| !live(batch)).cloned().collect();
        let aborted = Box::pin(self.reader.find_aborted(&undecided)).await?;
        let mut settled = Vec::with_capacity(items.len());
        for mut item in items {
            if let Item::Batch(batch) = &mut item
                && let Some(header) = transactional_header(batch)
            {
                if header.attributes.is_control()
                    || aborted.contains(&batch.base_offset)
                    || deleted(batch, header.last_offset_delta)
                {
                    continue;
                }
                let mut bytes = BytesMut::from(&batch.bytes[..]);
                tidemill_record::clear_transactional(&mut bytes)
                    .map_err(|e| RewriteError::cannot("decode a stored batch", e))?;
                batch.bytes = bytes.freeze();
            }
            settled.push(item);
        }
        Ok(settled)
    }
}
