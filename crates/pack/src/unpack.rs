//! Reads a block: as the entries that it stands for, or as a consumer gets it.

use bytes::Bytes;
use tidemill_record::{BatchHeader, split::Splitter};
use tidemill_types::{
    EntryId, EntryRun, Offset, RunWriter,
    block::Block,
    entry::{EntryPlace, crc32c},
};

use crate::{UNPACKED_OVERHEAD, envelope::DataEnvelope, series::Offsets, table::TableReader};

/// The records of a block: one batch without a producer, or a series of batches at consecutive offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Merged {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The offset after the last record.
    pub next_offset: Offset,
    /// The append time of the first record, in ms since the Unix epoch.
    pub append_time_ms: i64,
    /// The batch or the series, shared with the block.
    pub batch: Bytes,
}

impl Merged {
    /// Looks at no record. Returns `None` if the block is malformed.
    #[must_use]
    pub fn of(block: &Block) -> Option<Self> {
        let (batch, mut table) = (block.batch(), block.table());
        let offsets = if block.contents().is_series {
            Offsets::take(&mut table)?
        } else {
            let header = BatchHeader::parse(&batch).ok().filter(|header| header.size() == batch.len())?;
            Offsets { base: header.base_offset, next: header.next_offset() }
        };
        let append_time_ms = TableReader::new(table)?.0.append_time_ms;
        Some(Self { base_offset: offsets.base, next_offset: offsets.next, append_time_ms, batch })
    }
}

/// The batches of a block that are not restored yet.
enum Source<'a> {
    Merged(Splitter<'a>),
    Series { rest: &'a [u8], end: Offset },
}

impl Source<'_> {
    /// Appends the next batch to `body`, and returns the number of its records and their largest timestamp.
    fn restore(&mut self, table: &mut TableReader<'_>, body: &mut Vec<u8>) -> Option<(i32, i64)> {
        match self {
            Self::Merged(records) => {
                let (origin, count) = table.batch()?;
                Some((count, records.restore(origin, count, body)?))
            }
            Self::Series { rest, .. } => {
                let header = BatchHeader::parse(rest).ok()?;
                body.extend_from_slice(rest.split_off(..header.size())?);
                Some((header.count, header.max_timestamp))
            }
        }
    }

    /// Whether nothing is left, once the records before `offset` are restored.
    fn is_done(&self, offset: Offset) -> bool {
        match self {
            Self::Merged(records) => records.is_done(),
            Self::Series { rest, end } => rest.is_empty() && *end == offset,
        }
    }
}

/// The entries that were packed. Returns `None` if the block is malformed, or if they do not get their original checksums.
#[must_use]
pub fn unpack(block: &Block) -> Option<EntryRun> {
    let (contents, batch) = (block.contents(), block.batch());
    let mut table = block.table();
    let (Offset(mut base_offset), mut source) = if contents.is_series {
        let offsets = Offsets::take(&mut table)?;
        (offsets.base, Source::Series { rest: &batch, end: offsets.next })
    } else {
        let records = Splitter::new(&batch)?;
        (records.header().base_offset, Source::Merged(records))
    };
    let (start, mut table) = TableReader::new(table)?;
    let mut run = RunWriter::with_capacity(batch.len() + contents.batches as usize * UNPACKED_OVERHEAD);
    let (mut body, mut checksums) = (Vec::new(), Vec::with_capacity(4 * contents.entries as usize));
    let mut cumulative_before = start.cumulative_before;
    let mut max_timestamp_so_far_ms = start.max_timestamp_so_far_ms;
    for entry in contents.first.0..=contents.last().0 {
        let row = table.entry()?;
        let (mut count, mut max_timestamp_ms) = (0_i32, i64::MIN);
        body.clear();
        for _ in 0..row.batches {
            let (in_batch, latest_ms) = source.restore(&mut table, &mut body)?;
            max_timestamp_ms = max_timestamp_ms.max(latest_ms);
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
    let is_done = table.is_done() && source.is_done(Offset(base_offset));
    (is_done && crc32c(&[&checksums]) == contents.digest).then(|| run.finish())
}
