//! Packs the small entries of a partition into blocks, and restores them byte for byte. It does no I/O.
//!
//! A [`Block`] has records that a consumer can read as they are, and a side table with everything else that its entries had. The
//! records are one merged batch, or a series of compressed ones. `docs/formats/block.md` describes the bytes.

mod envelope;
mod packer;
mod runs;
mod series;
mod table;
#[cfg(feature = "test-util")]
pub mod testing;
mod unpack;

use bytes::Bytes;
use tidemill_types::{Entry, EntryId, LedgerId, block::Block};

pub use crate::{
    packer::Packer,
    runs::{entries_of, within},
    unpack::{Merged, unpack},
};

/// About how many bytes an entry with one batch gains when it is unpacked: its header, its envelope and, unless it is in a series,
/// the header of the batch.
pub const UNPACKED_OVERHEAD: usize =
    tidemill_types::entry::HEADER_LEN + envelope::LEN + tidemill_record::HEADER_BYTES;

/// What is stored for one or more entries. Its checksums are verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packed {
    /// An entry that stays as it is.
    Entry(Entry),
    /// Consecutive entries.
    Block(Block),
}

impl Packed {
    /// Returns `None` unless `bytes` are exactly one intact entry or block.
    #[must_use]
    pub fn decode(bytes: Bytes) -> Option<Self> {
        match Entry::decode(bytes.clone()) {
            Ok(entry) => Some(Self::Entry(entry)),
            Err(_) => Block::decode(bytes).map(Self::Block),
        }
    }

    /// The encoded bytes.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        match self {
            Self::Entry(entry) => entry.bytes(),
            Self::Block(block) => block.bytes(),
        }
    }

    /// Its ledger, and its first and last entry.
    #[must_use]
    pub fn span(&self) -> (LedgerId, EntryId, EntryId) {
        match self {
            Self::Entry(entry) => (entry.header().ledger, entry.header().entry, entry.header().entry),
            Self::Block(block) => (block.contents().ledger, block.contents().first, block.contents().last()),
        }
    }

    /// Whether it stands for this entry.
    #[must_use]
    pub fn contains(&self, ledger: LedgerId, entry: EntryId) -> bool {
        let (own, first, last) = self.span();
        own == ledger && first <= entry && entry <= last
    }
}

impl From<tidemill_types::RunItem<'_>> for Packed {
    fn from(item: tidemill_types::RunItem<'_>) -> Self {
        match item {
            tidemill_types::RunItem::Entry(entry) => Self::Entry(entry.to_entry()),
            tidemill_types::RunItem::Block(block) => Self::Block(block),
        }
    }
}
