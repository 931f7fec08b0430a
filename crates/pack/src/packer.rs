//! Turns entries into blocks.

use tidemill_record::{BatchHeader, Merger, split::Restorable};
use tidemill_types::{
    Entry, EntryId, Offset,
    block::{Block, BlockContents, MAX_PART_LEN},
    entry::{HEADER_LEN, crc32c},
};

use crate::{
    Packed,
    envelope::DataEnvelope,
    series::{self, SeriesWriter},
    table::{EntryRow, MAX_ROW_BYTES, Start, TableWriter},
    unpack,
};

/// Packs neighbouring entries, and passes the others on as they are. It holds at most one block's entries.
///
/// A block is returned only after it was unpacked and compared with its entries, so the caller may delete them.
#[derive(Debug, Default)]
pub struct Packer {
    allows_series: bool,
    /// Whether the unfinished block is in `series` instead of `merger`.
    is_series: bool,
    merger: Merger,
    series: SeriesWriter,
    table: TableWriter,
    /// The entries of the unfinished block.
    entries: Vec<Entry>,
    /// The envelope of the last of them.
    last: Option<DataEnvelope>,
    batches: u32,
    has_broker_headers: bool,
    /// The batches of the entry that is being added.
    parsed: Vec<Restorable>,
}

impl Packer {
    /// Also packs compressed batches from now on. The cluster MUST have reached [`tidemill_types::block::SERIES_LEVEL`].
    pub fn allow_series(&mut self) {
        self.allows_series = true;
    }

    /// Takes the next entry, of any ledger, and appends what is finished to `out`.
    pub fn push(&mut self, entry: Entry, out: &mut Vec<Packed>) {
        if let Some(envelope) = self.parse(&entry) {
            let mut is_added = self.add(&entry, envelope).is_some();
            if !is_added && !self.entries.is_empty() {
                self.flush(out);
                is_added = self.add(&entry, envelope).is_some();
            }
            if is_added {
                self.entries.push(entry);
                return;
            }
        }
        self.flush(out);
        out.push(Packed::Entry(entry));
    }

    /// Appends what it still holds to `out`.
    pub fn flush(&mut self, out: &mut Vec<Packed>) {
        match self.block() {
            Some(block) => out.push(Packed::Block(block)),
            None => out.extend(self.entries.drain(..).map(Packed::Entry)),
        }
        self.entries.clear();
        self.merger.clear();
        self.series.clear();
        (self.last, self.batches, self.has_broker_headers) = (None, 0, false);
    }

    /// Lists the entry's batches, and returns its envelope if all of the entry can be restored from a block.
    fn parse(&mut self, entry: &Entry) -> Option<DataEnvelope> {
        let (head, mut body) = entry.bytes().split_at(entry.header().head_len());
        let envelope = DataEnvelope::parse(&head[HEADER_LEN..])?;
        self.parsed.clear();
        while !body.is_empty() && self.parsed.len() * MAX_ROW_BYTES < MAX_PART_LEN as usize {
            let header = BatchHeader::parse(body).ok()?;
            let (batch, rest) = body.split_at_checked(header.size())?;
            self.parsed.push(if self.allows_series && series::accepts(&header) {
                // Brokers neither write their headers into a compressed batch nor look for them there.
                Restorable { header, has_broker_headers: false }
            } else {
                Restorable::of(batch)?
            });
            body = rest;
        }
        let headers = || self.parsed.iter().map(|batch| &batch.header);
        let is_derived = body.is_empty()
            && i64::from(envelope.count) == headers().map(|header| i64::from(header.count)).sum::<i64>()
            && Some(envelope.max_timestamp_ms) == headers().map(|header| header.max_timestamp).max()
            && envelope.max_timestamp_so_far_ms >= envelope.max_timestamp_ms;
        is_derived.then_some(envelope)
    }

    /// Adds the entry that was parsed last to the unfinished block. Returns `None`, and changes nothing, if it cannot join.
    fn add(&mut self, entry: &Entry, envelope: DataEnvelope) -> Option<()> {
        let header = entry.header();
        let length = u64::from(header.envelope_len) + u64::from(header.body_len);
        let cumulative_before = header.cumulative_length.checked_sub(length)?;
        let row = EntryRow {
            unconfirmed: u32::try_from(header.entry.0 - 1 - header.lac.0).ok()?,
            batches: u32::try_from(self.parsed.len()).ok()?,
            append_time_ms: envelope.append_time_ms,
        };
        let is_series = series::accepts(&self.parsed.first()?.header);
        if self.parsed.iter().any(|batch| series::accepts(&batch.header) != is_series) {
            return None;
        }
        let mut table_len = MAX_ROW_BYTES;
        if let Some((previous, last)) = self.entries.last().map(Entry::header).zip(self.last) {
            let follows = (previous.ledger, previous.entry) == (header.ledger, header.entry.prev())
                && self.is_series == is_series
                && previous.cumulative_length == cumulative_before
                && last.state_entry == envelope.state_entry
                && last.max_timestamp_so_far_ms.max(envelope.max_timestamp_ms)
                    == envelope.max_timestamp_so_far_ms;
            follows.then_some(())?;
            table_len = self.table.bytes().len();
        }
        if table_len + (1 + self.parsed.len()) * MAX_ROW_BYTES > MAX_PART_LEN as usize {
            return None;
        }
        let (body, mark) = (&entry.bytes()[header.head_len()..], self.merger.mark());
        if is_series {
            self.series.push(Offset(envelope.base_offset), envelope.count, body)?;
        } else if self.merge(body, envelope.base_offset).is_none() {
            self.merger.rewind(mark);
            return None;
        }
        self.is_series = is_series;
        if self.last.replace(envelope).is_none() {
            let DataEnvelope { state_entry, max_timestamp_so_far_ms, append_time_ms, .. } = envelope;
            self.table.start(Start {
                cumulative_before,
                state_entry,
                max_timestamp_so_far_ms,
                append_time_ms,
            });
        }
        self.table.entry(row);
        if !is_series {
            for batch in &self.parsed {
                self.table.batch(batch.origin(), batch.header.count);
                self.has_broker_headers |= batch.has_broker_headers;
            }
        }
        self.batches += row.batches;
        Some(())
    }

    fn merge(&mut self, mut body: &[u8], mut offset: i64) -> Option<()> {
        for Restorable { header, .. } in &self.parsed {
            let (batch, rest) = body.split_at_checked(header.size())?;
            self.merger.push(Offset(offset), batch)?;
            (body, offset) = (rest, offset.checked_add(header.count.into())?);
        }
        Some(())
    }

    /// The unfinished block, if it saves space and gives its entries back.
    fn block(&mut self) -> Option<Block> {
        let first = self.entries.first().filter(|_| self.batches > 1)?.header();
        let checksums: Vec<u8> =
            self.entries.iter().flat_map(|e| e.header().head_crc.to_be_bytes()).collect();
        let contents = BlockContents {
            ledger: first.ledger,
            first: first.entry,
            lac: self.entries.iter().map(|entry| entry.header().lac).max().unwrap_or(EntryId::NONE),
            entries: u32::try_from(self.entries.len()).ok()?,
            batches: self.batches,
            has_broker_headers: self.has_broker_headers,
            is_series: self.is_series,
            digest: crc32c(&[&checksums]),
        };
        let block = if self.is_series {
            let (table, batches) = self.series.finish(self.table.bytes())?;
            Block::encode(contents, &table, batches)?
        } else {
            Block::encode(contents, self.table.bytes(), &self.merger.finish()?)?
        };
        let originals = || self.entries.iter().map(|entry| &entry.bytes()[..]);
        let is_smaller = block.bytes().len() < originals().map(<[u8]>::len).sum();
        (is_smaller && unpack(&block)?.iter().map(|entry| entry.bytes()).eq(originals())).then_some(block)
    }
}
