//! The records of a run: their bytes follow from who wrote them, so that whoever reads one knows whether it is whole.

use tidemill_client::ConsumedRecord;
use tidemill_history::{Body, Id, Update};

/// Header of a record that has no value: who wrote it.
pub(super) const WRITER: &str = "writer";
/// One in so many updates removes its key.
const REMOVES: u64 = 7;

/// splitmix64.
pub(super) fn mix(mut z: u64) -> u64 {
    z = z.wrapping_add(0x9E37_79B9_7F4A_7C15);
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}

fn number(id: Id) -> u64 {
    u64::from(id.producer) << 32 | u64::from(id.sequence)
}

/// What a record of a topic with `keys` keys says.
#[must_use]
pub fn update(id: Id, keys: u64) -> Update {
    let n = mix(!number(id));
    Update { key: n % keys.max(1), removes: (n >> 32).is_multiple_of(REMOVES) }
}

/// Who wrote it, as bytes.
pub(super) fn writer(id: Id) -> [u8; 8] {
    number(id).to_be_bytes()
}

/// The bytes of a record.
pub(super) fn value(id: Id) -> Vec<u8> {
    let mut state = mix(number(id));
    let len = 16 + usize::try_from(state % 2_000).unwrap_or(0);
    let mut out = Vec::with_capacity(len + 8);
    out.extend_from_slice(&writer(id));
    while out.len() < len {
        state = mix(state);
        out.extend_from_slice(&state.to_be_bytes());
    }
    out
}

/// The same followed by `padding` zeros, which cost little CPU time.
pub(super) fn padded(id: Id, padding: usize) -> Vec<u8> {
    [value(id), vec![0; padding]].concat()
}

/// Whose record it is; `keys` as in [`update`], 0 for a topic without keys.
pub(super) fn recognise(record: &ConsumedRecord, keys: u64, padding: usize) -> Body {
    let header = record.headers.iter().find(|h| h.key_str() == WRITER).and_then(|h| h.value.as_deref());
    let written = record.value.as_deref().or(header).unwrap_or_default();
    let Some(Ok(first)) = written.get(..8).map(<[u8; 8]>::try_from) else { return Body::Foreign };
    let n = u64::from_be_bytes(first);
    let Ok(producer) = u32::try_from(n >> 32) else { return Body::Foreign };
    #[expect(clippy::cast_possible_truncation, reason = "the lower half")]
    let id = Id { producer, sequence: n as u32 };
    let whole = if keys == 0 {
        record.value.as_deref() == Some(padded(id, padding).as_slice())
    } else {
        let update = update(id, keys);
        let wanted = (!update.removes).then(|| padded(id, padding));
        record.key.as_deref() == Some(&update.key.to_be_bytes())
            && record.value.as_deref() == wanted.as_deref()
    };
    if whole { Body::Intact(id) } else { Body::Damaged(id) }
}

/// Of everything that a reader gets of a record.
pub(super) fn digest(record: &ConsumedRecord, append_time: i64) -> u64 {
    let sum = |bytes: Option<&[u8]>| {
        crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, bytes.unwrap_or_default())
    };
    let bytes = sum(record.value.as_deref()) ^ mix(sum(record.key.as_deref()));
    mix(bytes ^ mix(record.timestamp.cast_unsigned() ^ mix(append_time.cast_unsigned())))
}
