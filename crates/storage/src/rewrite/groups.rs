//! Writes the commit groups of a rewritten segment, and packs small entries into blocks on the way.

use std::ops::Range;

use tidemill_pack::{Packed, Packer, unpack};
use tidemill_types::Entry;
use uuid::Uuid;

use super::Stop;
use crate::format::{
    group::GroupBuilder,
    index::{IndexRow, Place},
    record,
};

/// Writes parts at an offset of the file, and returns their end.
type Write<'a> = &'a dyn Fn(&[&[u8]], u64) -> Result<u64, Stop>;

/// What has been written.
#[derive(Default)]
pub(super) struct Written {
    pub(super) rows: Vec<IndexRow>,
    pub(super) groups: u64,
    /// The offset after the last group.
    pub(super) end: u64,
    /// The entries that went into new blocks.
    pub(super) packed_entries: u64,
}

pub(super) struct Groups<'a> {
    uuid: Uuid,
    group_bytes: usize,
    write: Write<'a>,
    builder: GroupBuilder,
    /// `None` if packing is off.
    packer: Option<Packer>,
    /// What the packer has returned.
    finished: Vec<Packed>,
    written: Written,
}

impl<'a> Groups<'a> {
    /// The first group will start at the offset `at`.
    pub(super) fn new(
        uuid: Uuid,
        at: u64,
        group_bytes: usize,
        packer: Option<Packer>,
        write: Write<'a>,
    ) -> Self {
        let mut builder = GroupBuilder::default();
        builder.clear();
        let written = Written { end: at, ..Written::default() };
        Self { uuid, group_bytes, write, builder, packer, finished: Vec::new(), written }
    }

    /// Adds the `live` entries of what was stored. Returns false if that needs a block's entries, and they cannot be restored.
    pub(super) fn add(&mut self, stored: Packed, live: Range<i64>) -> Result<bool, Stop> {
        match stored {
            Packed::Entry(entry) => self.add_entry(entry)?,
            Packed::Block(block) if i64::from(block.contents().entries) == live.end - live.start => {
                self.flush_packer()?;
                self.put(&Packed::Block(block))?;
            }
            // The others have newer copies. A block must not hold entries that the index omits.
            Packed::Block(block) => {
                let Some(entries) = unpack(&block) else { return Ok(false) };
                for entry in entries.iter().filter(|entry| live.contains(&entry.header().entry.0)) {
                    self.add_entry(entry.to_entry())?;
                }
            }
        }
        Ok(true)
    }

    pub(super) fn finish(mut self) -> Result<Written, Stop> {
        self.flush_packer()?;
        self.close_group()?;
        Ok(self.written)
    }

    fn add_entry(&mut self, entry: Entry) -> Result<(), Stop> {
        let Some(packer) = &mut self.packer else { return self.put(&Packed::Entry(entry)) };
        packer.push(entry, &mut self.finished);
        self.put_finished()
    }

    fn flush_packer(&mut self) -> Result<(), Stop> {
        if let Some(packer) = &mut self.packer {
            packer.flush(&mut self.finished);
        }
        self.put_finished()
    }

    fn put_finished(&mut self) -> Result<(), Stop> {
        let mut finished = std::mem::take(&mut self.finished);
        for item in finished.drain(..) {
            self.put(&item)?;
            if let Packed::Block(block) = item {
                self.written.packed_entries += u64::from(block.contents().entries);
                if block.contents().is_series {
                    tracing::debug!(target: "tidemill_rare", "a rewrite stores a series");
                }
            }
        }
        self.finished = finished;
        Ok(())
    }

    fn put(&mut self, item: &Packed) -> Result<(), Stop> {
        let bytes = item.bytes();
        if self.builder.len() + bytes.len() > self.group_bytes {
            self.close_group()?;
        }
        let (kind, lac) = match item {
            Packed::Entry(entry) => (record::ADD, entry.header().lac.0),
            Packed::Block(block) => (record::PACKED, block.contents().lac.0),
        };
        let in_group = self.builder.push(|b| record::put_entry(b, kind, bytes));
        let place = Place {
            offset: u32::try_from(self.written.end + in_group as u64).map_err(|_| Stop::Kept)?,
            len: u32::try_from(bytes.len()).map_err(|_| Stop::Kept)?,
        };
        let (ledger, first, last) = item.span();
        self.written.rows.extend((first.0..=last.0).map(|entry| IndexRow { ledger, entry, place, lac }));
        Ok(())
    }

    fn close_group(&mut self) -> Result<(), Stop> {
        if !self.builder.is_empty() {
            self.written.groups += 1;
            let parts = self.builder.finish(self.uuid, self.written.groups, false);
            self.written.end = (self.write)(&parts, self.written.end)?;
            self.builder.clear();
        }
        Ok(())
    }
}
