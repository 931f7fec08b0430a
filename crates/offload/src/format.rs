//! The bytes of objects, as described in `docs/formats/offload.md`. All numbers are big-endian.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use tidemill_types::{ClusterId, EntryId, Epoch, LedgerId, Offset, PartitionId, TopicId, entry::crc32c};
use uuid::Uuid;

use crate::{ObjectKey, StoreError};

/// Seven letters and the version.
pub(crate) type Magic = [u8; 8];
pub(crate) const LEDGER_MAGIC: &Magic = b"TMLEDGR\x01";
/// The same format, but its blocks may hold packed entries.
pub(crate) const PACKED_LEDGER_MAGIC: &Magic = b"TMLEDGR\x02";
pub(crate) const MANIFEST_MAGIC: &Magic = b"TMMANIF\x01";
pub(crate) const CATALOG_MAGIC: &Magic = b"TMCATLG\x01";
/// The footer's length and CRC, and the magic number.
pub(crate) const TRAILER_LEN: u64 = 16;
/// Enough for a million blocks.
pub(crate) const MAX_FOOTER_LEN: u32 = 16 << 20;
/// A block is at most 1 MiB and one entry.
const MAX_BLOCK_LEN: u32 = 80 << 20;

/// What a ledger's object says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedgerInfo {
    /// The ledger's partition.
    pub partition: PartitionId,
    /// The name of the topic.
    pub topic: String,
    /// The ledger.
    pub ledger: LedgerId,
    /// The ownership epoch in which the ledger was created.
    pub epoch: Epoch,
    /// The ledger's first offset.
    pub base_offset: Offset,
    /// The number of offsets that the ledger covers.
    pub records: u64,
    /// Identifies this upload.
    pub attempt: Uuid,
}

impl LedgerInfo {
    /// The key of the object.
    #[must_use]
    pub fn key(&self) -> ObjectKey {
        ObjectKey::Ledger { partition: self.partition, ledger: self.ledger, attempt: self.attempt }
    }
}

/// What the metadata keeps about an object, to find its footer with one request and to verify it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ObjectRef {
    /// Size of the object in bytes.
    pub size: u64,
    /// Length of the footer in bytes.
    pub footer_len: u32,
    /// CRC-32C of the footer, which has the CRC of every block.
    pub footer_crc: u32,
}

impl ObjectRef {
    /// Where the footer and the trailer are.
    pub(crate) fn tail(&self, key: &str) -> Result<Range<u64>, StoreError> {
        let start = self.size.checked_sub(u64::from(self.footer_len) + TRAILER_LEN);
        match start {
            Some(start) if self.footer_len <= MAX_FOOTER_LEN => Ok(start..self.size),
            _ => Err(StoreError::corrupt(key, "its footer has an impossible length")),
        }
    }

    pub(crate) fn trailer(&self, magic: &Magic) -> Vec<u8> {
        [&self.footer_len.to_be_bytes()[..], &self.footer_crc.to_be_bytes(), magic].concat()
    }

    pub(crate) fn from_trailer(key: &str, size: u64, mut trailer: &[u8]) -> Result<Self, StoreError> {
        match (trailer.try_get_u32(), trailer.try_get_u32()) {
            (Ok(footer_len), Ok(footer_crc)) if trailer == LEDGER_MAGIC || trailer == PACKED_LEDGER_MAGIC => {
                Ok(Self { size, footer_len, footer_crc })
            }
            _ => Err(StoreError::corrupt(key, "it is truncated, or has an unknown format")),
        }
    }
}

/// The description in an object's footer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    /// The cluster that wrote the object.
    pub cluster: ClusterId,
    /// The ledger.
    pub ledger: LedgerInfo,
    /// The last entry, or [`EntryId::NONE`] if the ledger is empty.
    pub last_entry: EntryId,
}

/// Whole entries under one checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    pub(crate) first_entry: EntryId,
    /// Position in the object. It is not stored, because blocks follow each other.
    pub(crate) start: u64,
    pub(crate) len: u32,
    pub(crate) crc: u32,
}

impl Block {
    pub(crate) fn end(&self) -> u64 {
        self.start + u64::from(self.len)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Footer {
    pub(crate) info: ObjectInfo,
    pub(crate) blocks: Vec<Block>,
}

impl Footer {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let ObjectInfo { cluster, ledger, last_entry } = &self.info;
        let mut out = Vec::with_capacity(128 + ledger.topic.len() + 16 * self.blocks.len());
        out.put_slice(cluster.0.as_bytes());
        out.put_slice(ledger.attempt.as_bytes());
        out.put_u64(ledger.partition.topic.0);
        out.put_u32(ledger.partition.index);
        out.put_u64(ledger.ledger.0);
        out.put_u64(ledger.epoch.0);
        out.put_i64(ledger.base_offset.0);
        out.put_u64(ledger.records);
        out.put_i64(last_entry.0);
        out.put_u32(u32::try_from(ledger.topic.len()).unwrap_or(u32::MAX));
        out.put_slice(ledger.topic.as_bytes());
        for block in &self.blocks {
            out.put_i64(block.first_entry.0);
            out.put_u32(block.len);
            out.put_u32(block.crc);
        }
        out
    }

    /// Decodes the bytes of [`ObjectRef::tail`], and checks that they belong to `key` and `object`.
    pub(crate) fn decode(key: ObjectKey, object: ObjectRef, tail: &[u8]) -> Result<Self, StoreError> {
        let name = key.to_string();
        let corrupt = |why: &str| StoreError::corrupt(&name, why);
        let (bytes, trailer) = tail
            .split_at_checked(object.footer_len as usize)
            .ok_or_else(|| corrupt("its footer is truncated"))?;
        let is_known =
            [LEDGER_MAGIC, PACKED_LEDGER_MAGIC].iter().any(|magic| trailer == object.trailer(magic));
        if !is_known || crc32c(&[bytes]) != object.footer_crc {
            return Err(corrupt("the checksum of its footer does not match"));
        }
        let footer = Self::parse(bytes).ok_or_else(|| corrupt("its footer is malformed"))?;
        if footer.info.ledger.key() != key {
            return Err(corrupt("it holds another ledger"));
        }
        if footer.blocks.last().map_or(LEDGER_MAGIC.len() as u64, Block::end) != object.tail(&name)?.start {
            return Err(corrupt("its blocks do not end at its footer"));
        }
        Ok(footer)
    }

    fn parse(mut b: &[u8]) -> Option<Self> {
        let cluster = ClusterId(Uuid::from_u128(b.try_get_u128().ok()?));
        let attempt = Uuid::from_u128(b.try_get_u128().ok()?);
        let partition = PartitionId { topic: TopicId(b.try_get_u64().ok()?), index: b.try_get_u32().ok()? };
        let (ledger, epoch) = (LedgerId(b.try_get_u64().ok()?), Epoch(b.try_get_u64().ok()?));
        let (base_offset, records) = (Offset(b.try_get_i64().ok()?), b.try_get_u64().ok()?);
        let last_entry = EntryId(b.try_get_i64().ok()?);
        let topic_len = b.try_get_u32().ok()? as usize;
        let (topic, mut b) = b.split_at_checked(topic_len)?;
        let topic = String::from_utf8(topic.to_vec()).ok()?;
        let mut blocks: Vec<Block> = Vec::with_capacity(b.len() / 16);
        while !b.is_empty() {
            let first_entry = EntryId(b.try_get_i64().ok()?);
            let (len, crc) = (b.try_get_u32().ok()?, b.try_get_u32().ok()?);
            let in_order =
                blocks.last().map_or(first_entry == EntryId::FIRST, |l| l.first_entry < first_entry);
            if !in_order || first_entry > last_entry || !(1..=MAX_BLOCK_LEN).contains(&len) {
                return None;
            }
            let start = blocks.last().map_or(LEDGER_MAGIC.len() as u64, Block::end);
            blocks.push(Block { first_entry, start, len, crc });
        }
        if blocks.is_empty() != (last_entry == EntryId::NONE)
            || base_offset.0.checked_add_unsigned(records).is_none()
        {
            return None;
        }
        let ledger = LedgerInfo { partition, topic, ledger, epoch, base_offset, records, attempt };
        Some(Self { info: ObjectInfo { cluster, ledger, last_entry }, blocks })
    }

    /// The index of the block that has `entry`.
    pub(crate) fn block_of(&self, entry: EntryId) -> Option<usize> {
        let after = self.blocks.partition_point(|b| b.first_entry <= entry);
        after.checked_sub(1).filter(|_| entry <= self.info.last_entry)
    }
}

/// A small object: the magic number, the parts, and the CRC-32C of all that.
pub(crate) fn frame(magic: &'static Magic, mut parts: Vec<Bytes>) -> Vec<Bytes> {
    parts.insert(0, Bytes::from_static(magic));
    let crc = crc32c(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>());
    parts.push(Bytes::copy_from_slice(&crc.to_be_bytes()));
    parts
}

/// The body of what [`frame`] wrote.
pub(crate) fn unframe(magic: &Magic, key: &str, bytes: &Bytes) -> Result<Bytes, StoreError> {
    match bytes.split_last_chunk::<4>() {
        Some((rest, crc)) if crc32c(&[rest]).to_be_bytes() == *crc => {
            if rest.starts_with(magic) {
                Ok(bytes.slice(magic.len()..rest.len()))
            } else {
                Err(StoreError::corrupt(key, "it has an unknown format; a newer version may have written it"))
            }
        }
        _ => Err(StoreError::corrupt(key, "its checksum does not match")),
    }
}
