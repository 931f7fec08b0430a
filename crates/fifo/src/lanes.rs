//! The order of copies at the partition that stores them.

use std::{collections::BTreeMap, fmt};

const WITHDRAWN: &str = " withdrawn";

/// The place of a copy in its topic. Its text is the value of a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Identifies the topic and the destination.
    pub lane: u128,
    /// The message's sequence in the journal.
    pub sequence: u64,
    /// F4: the copy is not to be stored, now or by a late request. The partition only reports whether it has it already.
    pub is_withdrawn: bool,
}

impl Place {
    /// Reads the value of a header. `None` if it is malformed.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let withdrawn = text.strip_suffix(WITHDRAWN);
        let (lane, sequence) = withdrawn.unwrap_or(text).split_once(' ')?;
        let (lane, sequence) = (u128::from_str_radix(lane, 16).ok()?, sequence.parse().ok()?);
        Some(Self { lane, sequence, is_withdrawn: withdrawn.is_some() })
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x} {}{}", self.lane, self.sequence, if self.is_withdrawn { WITHDRAWN } else { "" })
    }
}

/// The sequence that each lane reaches with the copies of one append.
#[derive(Debug, Default)]
pub struct Lanes(BTreeMap<u128, u64>);

impl Lanes {
    /// Whether a copy that the partition does not have is stored. Otherwise its destination has missed it (F3). `before` is the
    /// sequence that its lane had reached before this append.
    pub fn admit(&mut self, place: Place, before: Option<u64>) -> bool {
        // F2
        let is_later = self.0.get(&place.lane).copied().or(before).is_none_or(|last| place.sequence > last);
        if is_later {
            self.0.insert(place.lane, place.sequence);
        }
        is_later && !place.is_withdrawn
    }

    /// The lanes that have advanced, each with its sequence. The partition remembers them once the append has succeeded.
    pub fn into_reached(self) -> impl Iterator<Item = (u128, u64)> {
        self.0.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(lane: u128, sequence: u64) -> Place {
        Place { lane, sequence, is_withdrawn: false }
    }

    #[test]
    fn f2_a_lane_takes_no_copy_at_or_before_its_latest_position() {
        let mut lanes = Lanes::default();
        assert_eq!(
            [3, 5, 5, 4, 7].map(|n| lanes.admit(place(1, n), Some(3))),
            [false, true, false, false, true]
        );
        assert!(lanes.admit(place(2, 6), None));
        assert_eq!(lanes.into_reached().collect::<Vec<_>>(), [(1, 7), (2, 6)]);
    }

    #[test]
    fn f4_a_withdrawn_copy_is_stored_neither_now_nor_later() {
        let (mut lanes, withdrawn) = (Lanes::default(), Place { is_withdrawn: true, ..place(1, 5) });
        assert_eq!([withdrawn, place(1, 5), place(1, 6)].map(|p| lanes.admit(p, None)), [false, false, true]);
    }

    #[test]
    fn the_header_keeps_its_text() {
        assert_eq!(place(255, 7).to_string(), "000000000000000000000000000000ff 7");
        for place in [place(u128::MAX, 7), Place { is_withdrawn: true, ..place(0, u64::MAX) }] {
            assert_eq!(Place::parse(&place.to_string()), Some(place));
        }
        assert_eq!(["", "ff", "x 1", "ff 1 other"].map(Place::parse), [None; 4]);
    }
}
