//! Reads a block: as the entries that it stands for, or as one batch.

use bytes::Bytes;
use tidemill_record::{BatchHeader, split::Splitter};
use tidemill_types::{
    EntryId, EntryRun, Offset, RunWriter,
    block::Block,
    entry::{EntryPlace, crc32c},
};

use crate::{UNPACKED_OVERHEAD, envelope::DataEnvelope, table::TableReader};

/// The records of a block as one batch without a producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Merged {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The offset after the last record.
    pub next_offset: Offset,
    /// The append time of the first record, in ms since the Unix epoch.
    pub append_time_ms: i64,
    /// The batch, shared with the block.
    pub batch: Bytes,
}

impl Merged {
    /// Looks at no record. Returns `None` if the block is malformed.
    #[must_use]
    pub fn of(block: &Block) -> Option<Self> {
        let batch = block.batch();
        let header = BatchHeader::parse(&batch).ok().filter(|header| header.size() == batch.len())?;
        let append_time_ms = TableReader::new(block.table())?.0.append_time_ms;
        Some(Self {
            base_offset: header.base_offset,
            next_offset: header.next_offset(),
            append_time_ms,
            batch,
        })
    }
}

/// The entries that were packed. Returns `None` if the block is malformed, or if they do not get their original checksums.
#[must_use]
pub fn unpack(block: &Block) -> Option<EntryRun> {
    let (contents, batch) = (block.contents(), block.batch());
    let mut records = Splitter::new(&batch)?;
    let (start, mut table) = TableReader::new(block.table())?;
    let mut run = RunWriter::with_capacity(batch.len() + contents.batches as usize * UNPACKED_OVERHEAD);
    let (mut body, mut checksums) = (Vec::new(), Vec::with_capacity(4 * contents.entries as usize));
    let (mut base_offset, mut cumulative_before) = (records.header().base_offset.0, start.cumulative_before);
    let mut max_timestamp_so_far_ms = start.max_timestamp_so_far_ms;
    for entry in contents.first.0..=contents.last().0 {
        let row = table.entry()?;
        let (mut count, mut max_timestamp_ms) = (0_i32, i64::MIN);
        body.clear();
        for _ in 0..row.batches {
            let (origin, in_batch) = table.batch()?;
            max_timestamp_ms = max_timestamp_ms.max(records.restore(origin, in_batch, &mut body)?);
            count = count.checked_add(in_batch)?;
        }
        max_timestamp_so_far_ms = max_timestamp_so_far_ms.max(max_timestamp_ms);
        let envelope = DataEnvelope {
            count,
            base_offset,
            append_time_ms: row.append_time_ms,
            max_timestamp_ms,
            max_timestamp_so_far_ms,
            state_entry: start.state_entry,
        };
        let lac = EntryId(entry - 1 - i64::from(row.unconfirmed));
        let place = EntryPlace { ledger: contents.ledger, entry: EntryId(entry), lac, cumulative_before };
        let header = run.encode(place, &envelope.encode(), &body).ok()?;
        checksums.extend_from_slice(&header.head_crc.to_be_bytes());
        (base_offset, cumulative_before) = (base_offset.checked_add(count.into())?, header.cumulative_length);
    }
    (table.is_done() && records.is_done() && crc32c(&[&checksums]) == contents.digest).then(|| run.finish())
}
