//! The body of a manifest: consecutive tier-only ledgers of one partition (`docs/formats/manifest.md`).
//!
//! All numbers are big-endian: version 1 (1 byte), the number of ledgers (4), then 96 bytes for each ledger in order of offset.

use bytes::{Buf, BufMut, Bytes};
use tidemill_types::{
    EntryId, LedgerId, Offset,
    entry::crc32c,
    tier::{ManifestSummary, TierObject, TierSegment},
};
use uuid::Uuid;

const VERSION: u8 = 1;
const HEADER_LEN: usize = 5;
const MEMBER_LEN: usize = 96;

/// Why bytes are not a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid manifest: {0}")]
pub struct ManifestError(&'static str);

/// Encodes the manifest of `members` for the upload `id`, and describes it as a chain element.
///
/// # Errors
/// There is no member, or the members are not consecutive ledgers.
pub fn encode(members: &[TierSegment], id: Uuid) -> Result<(Bytes, TierSegment), ManifestError> {
    let (first, last) = check(members)?;
    let ledgers = u32::try_from(members.len()).map_err(|_| ManifestError("too many ledgers"))?;
    let mut body = Vec::with_capacity(HEADER_LEN + MEMBER_LEN * members.len());
    body.put_u8(VERSION);
    body.put_u32(ledgers);
    for m in members {
        body.put_u64(m.ledger.0);
        body.put_i64(m.base_offset.0);
        body.put_u64(m.records);
        body.put_u64(m.length);
        body.put_i64(m.last_entry.0);
        body.put_i64(m.last_append_ms);
        body.put_i64(m.max_timestamp_ms);
        body.put_i64(m.offloaded_ms);
        body.put_u128(m.object.id.as_u128());
        body.put_u64(m.object.size);
        body.put_u32(m.object.footer_len);
        body.put_u32(m.object.checksum);
    }
    let ids = || members.iter().map(|m| m.ledger);
    let segment = TierSegment {
        ledger: LedgerId(0),
        base_offset: first.base_offset,
        records: members.iter().map(|m| m.records).sum(),
        length: members.iter().map(|m| m.length).sum(),
        last_entry: EntryId::FIRST,
        last_append_ms: members.iter().map(|m| m.last_append_ms).fold(last.last_append_ms, i64::max),
        max_timestamp_ms: members.iter().map(|m| m.max_timestamp_ms).fold(last.max_timestamp_ms, i64::max),
        offloaded_ms: 0,
        object: TierObject { id, size: body.len() as u64, footer_len: 0, checksum: crc32c(&[&body]) },
        manifest: Some(ManifestSummary {
            ledgers,
            min_ledger: ids().fold(first.ledger, Ord::min),
            max_ledger: ids().fold(first.ledger, Ord::max),
            first_end: first.end(),
        }),
    };
    Ok((body.into(), segment))
}

/// Decodes the body of a manifest.
///
/// # Errors
/// [`ManifestError`].
pub fn decode(mut body: &[u8]) -> Result<Vec<TierSegment>, ManifestError> {
    if body.len() < HEADER_LEN || body.get_u8() != VERSION {
        return Err(ManifestError("unknown version"));
    }
    let count = body.get_u32() as usize;
    if count.checked_mul(MEMBER_LEN) != Some(body.len()) {
        return Err(ManifestError("wrong length"));
    }
    let member = |_| TierSegment {
        ledger: LedgerId(body.get_u64()),
        base_offset: Offset(body.get_i64()),
        records: body.get_u64(),
        length: body.get_u64(),
        last_entry: EntryId(body.get_i64()),
        last_append_ms: body.get_i64(),
        max_timestamp_ms: body.get_i64(),
        offloaded_ms: body.get_i64(),
        object: TierObject {
            id: Uuid::from_u128(body.get_u128()),
            size: body.get_u64(),
            footer_len: body.get_u32(),
            checksum: body.get_u32(),
        },
        manifest: None,
    };
    let members: Vec<_> = (0..count).map(member).collect();
    check(&members)?;
    Ok(members)
}

fn check(members: &[TierSegment]) -> Result<(&TierSegment, &TierSegment), ManifestError> {
    if members.iter().any(|m| m.records == 0 || m.manifest.is_some()) {
        return Err(ManifestError("a member is not a ledger with records"));
    }
    if !members.is_sorted_by(|a, b| a.end() == b.base_offset) {
        return Err(ManifestError("the ledgers are not consecutive"));
    }
    members.first().zip(members.last()).ok_or(ManifestError("no ledgers"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(ledger: u64, base: i64, records: u64) -> TierSegment {
        TierSegment {
            ledger: LedgerId(ledger),
            base_offset: Offset(base),
            records,
            length: 4,
            last_entry: EntryId(5),
            last_append_ms: 6,
            max_timestamp_ms: -1,
            offloaded_ms: 8,
            object: TierObject { id: Uuid::from_u128(9), size: 10, footer_len: 11, checksum: 12 },
            manifest: None,
        }
    }

    #[test]
    fn golden_bytes() {
        let (body, _) = encode(&[member(1, 2, 3)], Uuid::nil()).unwrap();
        let hex: String = body.iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(
            hex,
            "01000000010000000000000001000000000000000200000000000000030000000000000004\
             00000000000000050000000000000006ffffffffffffffff0000000000000008\
             00000000000000000000000000000009000000000000000a0000000b0000000c"
        );
    }

    #[test]
    fn automq_3339_offsets_have_64_bits() {
        let members = [member(7, 1 << 40, 5 << 32), member(3, (1 << 40) + (5 << 32), 1)];
        let (body, segment) = encode(&members, Uuid::nil()).unwrap();
        assert_eq!(decode(&body).unwrap(), members);
        assert_eq!(segment.end(), members[1].end());
        assert_eq!(segment.manifest.map(|m| (m.min_ledger.0, m.max_ledger.0)), Some((3, 7)));
    }

    #[test]
    fn cuts_overlaps_and_holes_are_refused() {
        let (body, _) = encode(&[member(1, 0, 3), member(2, 3, 3)], Uuid::nil()).unwrap();
        assert!((0..body.len()).all(|cut| decode(&body[..cut]).is_err()));
        for base in [2, 4] {
            assert!(encode(&[member(1, 0, 3), member(2, base, 3)], Uuid::nil()).is_err());
        }
        assert!(encode(&[], Uuid::nil()).is_err());
    }
}
