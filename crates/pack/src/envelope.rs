//! The only envelope that is packed: that of a `data` entry without flags or a ledger header (`docs/formats/envelope.md`).

/// Its size in bytes.
pub(crate) const LEN: usize = 52;
/// Version 1, the kind `data`, and no flags.
const START: [u8; 4] = [1, 1, 0, 0];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DataEnvelope {
    pub(crate) count: i32,
    pub(crate) base_offset: i64,
    pub(crate) append_time_ms: i64,
    pub(crate) max_timestamp_ms: i64,
    pub(crate) max_timestamp_so_far_ms: i64,
    pub(crate) state_entry: i64,
}

impl DataEnvelope {
    /// Returns `None` for any other envelope.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        if bytes.len() != LEN || bytes[..4] != START || bytes[48..] != [0; 4] {
            return None;
        }
        let number = |at: usize| bytes[at..].first_chunk().copied().map(i64::from_be_bytes);
        Some(Self {
            count: i32::from_be_bytes(*bytes[4..].first_chunk()?),
            base_offset: number(8)?,
            append_time_ms: number(16)?,
            max_timestamp_ms: number(24)?,
            max_timestamp_so_far_ms: number(32)?,
            state_entry: number(40)?,
        })
    }

    pub(crate) fn encode(&self) -> [u8; LEN] {
        let mut bytes = [0; LEN];
        bytes[..4].copy_from_slice(&START);
        bytes[4..8].copy_from_slice(&self.count.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.base_offset.to_be_bytes());
        bytes[16..24].copy_from_slice(&self.append_time_ms.to_be_bytes());
        bytes[24..32].copy_from_slice(&self.max_timestamp_ms.to_be_bytes());
        bytes[32..40].copy_from_slice(&self.max_timestamp_so_far_ms.to_be_bytes());
        bytes[40..48].copy_from_slice(&self.state_entry.to_be_bytes());
        bytes
    }
}
