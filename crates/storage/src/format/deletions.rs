//! The file `deletions`: magic `TMDL`, version 1, in the frame of the small files. It tells a start since when segments can have held
//! deleted ledgers. All that it says stays true when it is outdated, so it may be written late.
//!
//! | Bytes | Field |
//! | --- | --- |
//! | 8 | [`Deletions::at_ms`] |
//! | 4 | [`Deletions::sealed_below`] |
//! | 12 each | [`Deletions::since_ms`]: a segment's number (4) and its time (8) |

use std::collections::BTreeMap;

use super::codec::{Reader, frame, unframe};

pub(crate) const NAME: &str = "deletions";
/// Enough for more than five million segments.
pub(crate) const MAX_LEN: u64 = 64 << 20;
const MAGIC: [u8; 4] = *b"TMDL";
const VERSION: u16 = 1;

/// Which segments of a lane held deleted ledgers at one moment. Times are in ms since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deletions {
    /// The moment.
    pub(crate) at_ms: i64,
    /// The log segments with lower numbers were sealed, so their indexes show every later deletion.
    pub(crate) sealed_below: u32,
    /// The segments that held deleted ledgers, with the time of the first deletion.
    pub(crate) since_ms: BTreeMap<u32, i64>,
}

impl Deletions {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::with_capacity(12 + self.since_ms.len() * 12);
        body.extend_from_slice(&self.at_ms.to_be_bytes());
        body.extend_from_slice(&self.sealed_below.to_be_bytes());
        for (number, ms) in &self.since_ms {
            body.extend_from_slice(&number.to_be_bytes());
            body.extend_from_slice(&ms.to_be_bytes());
        }
        frame(MAGIC, VERSION, &body)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut r = Reader(unframe(MAGIC, VERSION, bytes).ok()?);
        let mut found = Self { at_ms: r.i64()?, sealed_below: r.u32()?, since_ms: BTreeMap::new() };
        while !r.0.is_empty() {
            found.since_ms.insert(r.u32()?, r.i64()?);
        }
        Some(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let deletions = Deletions { at_ms: 9, sealed_below: 7, since_ms: [(3, 5)].into() };
        let bytes = deletions.encode();
        let hex: String = bytes[..36].iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, "544d444c0001000000000018000000000000000900000007000000030000000000000005");
        assert_eq!(Deletions::decode(&bytes), Some(deletions));
        for cut in 0..bytes.len() {
            assert_eq!(Deletions::decode(&bytes[..cut]), None);
        }
    }
}
