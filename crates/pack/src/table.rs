//! The side table: what a block's entries had besides their records. It takes about three bytes for an entry with one batch.

use tidemill_record::{split::Origin, varint};
use tidemill_types::Offset;

/// The most bytes of the table's start, of one entry's row, and of one batch's row.
pub(crate) const MAX_ROW_BYTES: usize = 48;
/// A batch refers to one of this many newest producers, which bounds the search for it.
const RECENT_PRODUCERS: usize = 256;
/// Flags in the first number of a row.
const SEVERAL_BATCHES: i64 = 1;
const HAS_SEQUENCE: i64 = 1;
const HAS_COUNT: i64 = 2;

/// The values of the first entry from which those of the others follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Start {
    pub(crate) cumulative_before: u64,
    pub(crate) state_entry: i64,
    pub(crate) max_timestamp_so_far_ms: i64,
    pub(crate) append_time_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryRow {
    /// The number of entries between its LAC and itself, below 2^32.
    pub(crate) unconfirmed: u32,
    pub(crate) batches: u32,
    pub(crate) append_time_ms: i64,
}

/// What both sides remember of the rows so far.
#[derive(Debug, Default)]
struct Seen {
    append_time_ms: i64,
    /// Each with the sequence that its next batch is expected to have.
    producers: Vec<Origin>,
}

/// The origin of the batch that would follow one of `count` records.
fn following(origin: Origin, count: i32) -> Origin {
    let step = if origin.base_sequence < 0 { 0 } else { count };
    Origin { base_sequence: origin.base_sequence.wrapping_add(step), ..origin }
}

#[derive(Debug, Default)]
pub(crate) struct TableWriter {
    bytes: Vec<u8>,
    seen: Seen,
}

impl TableWriter {
    /// Starts a new table.
    pub(crate) fn start(&mut self, start: Start) {
        self.bytes.clear();
        self.seen.producers.clear();
        self.seen.append_time_ms = start.append_time_ms;
        let Start { cumulative_before, state_entry, max_timestamp_so_far_ms, append_time_ms } = start;
        for number in [cumulative_before.cast_signed(), state_entry, max_timestamp_so_far_ms, append_time_ms]
        {
            varint::push(&mut self.bytes, number);
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Adds an entry's row. Those of its batches must follow, except in a series.
    pub(crate) fn entry(&mut self, row: EntryRow) {
        let flags = if row.batches == 1 { 0 } else { SEVERAL_BATCHES };
        varint::push(&mut self.bytes, i64::from(row.unconfirmed) << 1 | flags);
        if flags != 0 {
            varint::push(&mut self.bytes, row.batches.into());
        }
        varint::push(&mut self.bytes, row.append_time_ms.wrapping_sub(self.seen.append_time_ms));
        self.seen.append_time_ms = row.append_time_ms;
    }

    pub(crate) fn batch(&mut self, origin: Origin, count: i32) {
        let producers = &mut self.seen.producers;
        let is_same = |known: &Origin| Origin { base_sequence: origin.base_sequence, ..*known } == origin;
        let known =
            (1_i64..).zip(producers.iter_mut().rev().take(RECENT_PRODUCERS)).find(|(_, p)| is_same(p));
        let (age, expected) = known.as_ref().map_or((0, -1), |(age, known)| (*age, known.base_sequence));
        let has_count = if count == 1 { 0 } else { HAS_COUNT };
        let has_sequence = if origin.base_sequence == expected { 0 } else { HAS_SEQUENCE };
        varint::push(&mut self.bytes, age << 2 | has_count | has_sequence);
        if let Some((_, known)) = known {
            *known = following(origin, count);
        } else {
            producers.push(following(origin, count));
            for number in [origin.producer_id, origin.producer_epoch.into(), origin.base_offset.0] {
                varint::push(&mut self.bytes, number);
            }
        }
        if has_count != 0 {
            varint::push(&mut self.bytes, count.into());
        }
        if has_sequence != 0 {
            varint::push(&mut self.bytes, origin.base_sequence.into());
        }
    }
}

/// Every method returns `None` if the table is malformed.
pub(crate) struct TableReader<'a> {
    rest: &'a [u8],
    seen: Seen,
}

impl<'a> TableReader<'a> {
    pub(crate) fn new(mut rest: &'a [u8]) -> Option<(Start, Self)> {
        let start = Start {
            cumulative_before: varint::take(&mut rest)?.cast_unsigned(),
            state_entry: varint::take(&mut rest)?,
            max_timestamp_so_far_ms: varint::take(&mut rest)?,
            append_time_ms: varint::take(&mut rest)?,
        };
        Some((
            start,
            Self { rest, seen: Seen { append_time_ms: start.append_time_ms, producers: Vec::new() } },
        ))
    }

    pub(crate) fn is_done(&self) -> bool {
        self.rest.is_empty()
    }

    fn number<T: TryFrom<i64>>(&mut self) -> Option<T> {
        varint::take(&mut self.rest)?.try_into().ok()
    }

    pub(crate) fn entry(&mut self) -> Option<EntryRow> {
        let first: i64 = self.number()?;
        let batches = if first & SEVERAL_BATCHES == 0 { 1 } else { self.number()? };
        let append_time_ms = self.seen.append_time_ms.wrapping_add(self.number()?);
        self.seen.append_time_ms = append_time_ms;
        Some(EntryRow { unconfirmed: u32::try_from(first >> 1).ok()?, batches, append_time_ms })
    }

    /// The origin of a batch, and its number of records.
    pub(crate) fn batch(&mut self) -> Option<(Origin, i32)> {
        let first: i64 = self.number()?;
        let age = usize::try_from(first >> 2).ok()?;
        if age == 0 {
            let (producer_id, producer_epoch) = (self.number()?, self.number()?);
            let base_offset = Offset(self.number()?);
            self.seen.producers.push(Origin { base_offset, producer_id, producer_epoch, base_sequence: -1 });
        }
        let index = self.seen.producers.len().checked_sub(age.max(1))?;
        let mut origin = self.seen.producers[index];
        let count = if first & HAS_COUNT == 0 { 1 } else { self.number()? };
        if first & HAS_SEQUENCE != 0 {
            origin.base_sequence = self.number()?;
        }
        self.seen.producers[index] = following(origin, count);
        Some((origin, count))
    }
}
