//! The frame of a packed block, which stands for consecutive entries of one ledger. `docs/formats/block.md` has its bytes.
//!
//! A block can be verified and passed on without opening it. `tidemill-pack` builds its contents, and turns them back into entries.

use bytes::{BufMut, Bytes, BytesMut};

use crate::{
    EntryId, LedgerId,
    entry::{be, crc32c},
};

/// Bytes before the side table.
pub const HEADER_LEN: usize = 52;
/// The most bytes of a side table, and of a batch or a series.
pub const MAX_PART_LEN: u32 = 64 << 10;
/// The feature level from which a block may hold a [series](BlockContents::is_series).
pub const SERIES_LEVEL: u32 = 20;
const MAGIC: [u8; 2] = *b"TB";
const VERSION: u8 = 1;
const BROKER_HEADERS: u8 = 1;
const SERIES: u8 = 2;
/// The header of a record batch, bytes.
const MIN_BATCH_LEN: u32 = 61;
const CRC_AT: usize = 48;

/// What a block says about its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockContents {
    /// Their ledger.
    pub ledger: LedgerId,
    /// The first of them.
    pub first: EntryId,
    /// Their highest LAC.
    pub lac: EntryId,
    /// Their number, at least 1.
    pub entries: u32,
    /// The number of their batches, at least one for each.
    pub batches: u32,
    /// Whether a record has a header that brokers act on, so that they must see its own batch.
    pub has_broker_headers: bool,
    /// Whether it holds their compressed batches as they are, one after another, instead of one merged batch.
    pub is_series: bool,
    /// CRC-32C of the checksums in their headers, which proves that they were restored exactly.
    pub digest: u32,
}

impl BlockContents {
    /// The last entry.
    #[must_use]
    pub fn last(&self) -> EntryId {
        EntryId(self.first.0.saturating_add(i64::from(self.entries) - 1))
    }

    /// Whether this entry is among them.
    #[must_use]
    pub fn contains(&self, ledger: LedgerId, entry: EntryId) -> bool {
        ledger == self.ledger && self.first <= entry && entry <= self.last()
    }
}

/// The fixed part before the side table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockHeader {
    /// What the block holds.
    pub contents: BlockContents,
    table_len: u32,
    batch_len: u32,
    crc: u32,
}

impl BlockHeader {
    /// Reads the header at the start of `bytes`, and checks its limits but not the checksum.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let b = bytes.first_chunk::<HEADER_LEN>()?;
        if b[..2] != MAGIC || b[2] != VERSION || !matches!(b[3], 0 | BROKER_HEADERS | SERIES) {
            return None;
        }
        let number = |at| u32::from_be_bytes(be(b, at));
        let contents = BlockContents {
            ledger: LedgerId(u64::from_be_bytes(be(b, 8))),
            first: EntryId(i64::from_be_bytes(be(b, 16))),
            lac: EntryId(i64::from_be_bytes(be(b, 24))),
            entries: number(32),
            batches: number(36),
            has_broker_headers: b[3] == BROKER_HEADERS,
            is_series: b[3] == SERIES,
            digest: number(44),
        };
        let header = Self { contents, table_len: number(4), batch_len: number(40), crc: number(CRC_AT) };
        // Each merged batch takes at least one byte of the side table.
        let max_batches =
            if contents.is_series { header.batch_len / MIN_BATCH_LEN } else { header.table_len };
        let is_valid = header.table_len.max(header.batch_len) <= MAX_PART_LEN
            && (1..=contents.batches).contains(&contents.entries)
            && contents.batches <= max_batches
            && (0..i64::MAX - i64::from(contents.entries)).contains(&contents.first.0)
            && (-1..contents.last().0).contains(&contents.lac.0);
        is_valid.then_some(header)
    }

    /// The length of the whole block.
    #[must_use]
    pub fn total_len(&self) -> usize {
        self.batch_at() + self.batch_len as usize
    }

    fn batch_at(&self) -> usize {
        HEADER_LEN + self.table_len as usize
    }

    /// Whether `bytes` start with the whole block of this header, and its checksum matches.
    pub(crate) fn is_intact(&self, bytes: &[u8]) -> bool {
        bytes
            .get(HEADER_LEN..self.total_len())
            .is_some_and(|rest| crc32c(&[&bytes[..CRC_AT], rest]) == self.crc)
    }
}

/// A block with a verified checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    header: BlockHeader,
    bytes: Bytes,
}

impl Block {
    /// Frames a side table and a batch. Returns `None` if they or `contents` exceed the limits of the format.
    #[must_use]
    pub fn encode(contents: BlockContents, table: &[u8], batch: &[u8]) -> Option<Self> {
        let mut b = BytesMut::with_capacity(HEADER_LEN + table.len() + batch.len());
        b.put_slice(&MAGIC);
        b.put_u8(VERSION);
        b.put_u8(match (contents.has_broker_headers, contents.is_series) {
            (false, false) => 0,
            (true, false) => BROKER_HEADERS,
            (false, true) => SERIES,
            (true, true) => return None,
        });
        b.put_u32(u32::try_from(table.len()).ok()?);
        b.put_u64(contents.ledger.0);
        b.put_i64(contents.first.0);
        b.put_i64(contents.lac.0);
        b.put_u32(contents.entries);
        b.put_u32(contents.batches);
        b.put_u32(u32::try_from(batch.len()).ok()?);
        b.put_u32(contents.digest);
        b.put_u32(crc32c(&[&b[..CRC_AT], table, batch]));
        b.put_slice(table);
        b.put_slice(batch);
        Some(Self { header: BlockHeader::parse(&b)?, bytes: b.freeze() })
    }

    /// Returns `None` unless `bytes` are exactly one intact block.
    #[must_use]
    pub fn decode(bytes: Bytes) -> Option<Self> {
        let header = BlockHeader::parse(&bytes)?;
        (header.total_len() == bytes.len() && header.is_intact(&bytes)).then_some(Self { header, bytes })
    }

    /// `bytes` are exactly one block that has passed [`BlockHeader::is_intact`].
    pub(crate) fn verified(header: BlockHeader, bytes: Bytes) -> Self {
        Self { header, bytes }
    }

    /// What it holds.
    #[must_use]
    pub fn contents(&self) -> &BlockContents {
        &self.header.contents
    }

    /// The encoded bytes, shared.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The side table.
    #[must_use]
    pub fn table(&self) -> &[u8] {
        &self.bytes[HEADER_LEN..self.header.batch_at()]
    }

    /// The record batch with the records of all its entries, or the batches of a series, shared.
    #[must_use]
    pub fn batch(&self) -> Bytes {
        self.bytes.slice(self.header.batch_at()..)
    }
}
