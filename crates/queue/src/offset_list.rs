//! A list of ascending offsets that takes one to three bytes for each.

use std::collections::VecDeque;

/// Never empty. A list with one offset allocates nothing.
#[derive(Clone, Debug)]
pub(crate) struct OffsetList {
    first: u64,
    last: u64,
    /// The distance of each further offset from the one before it, as a varint.
    gaps: VecDeque<u8>,
}

fn read_varint(mut next_byte: impl FnMut() -> Option<u8>) -> Option<u64> {
    let (mut value, mut shift) = (0, 0);
    loop {
        let byte = next_byte()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
        shift += 7;
    }
}

impl OffsetList {
    pub(crate) fn new(offset: u64) -> Self {
        Self { first: offset, last: offset, gaps: VecDeque::new() }
    }

    pub(crate) fn first(&self) -> u64 {
        self.first
    }

    /// Appends an offset that is after the last.
    pub(crate) fn push(&mut self, offset: u64) {
        let mut gap = offset.wrapping_sub(self.last);
        self.last = offset;
        while gap >= 0x80 {
            self.push_byte(gap.to_le_bytes()[0] | 0x80);
            gap >>= 7;
        }
        self.push_byte(gap.to_le_bytes()[0]);
    }

    fn push_byte(&mut self, byte: u8) {
        if self.gaps.len() == self.gaps.capacity() {
            // Doubling could waste as much memory as a large backlog needs.
            self.gaps.reserve_exact(self.gaps.len() / 4 + 24);
        }
        self.gaps.push_back(byte);
    }

    /// Drops the first offset and returns the next. Returns `None`, and changes nothing, if it is the only one.
    pub(crate) fn advance(&mut self) -> Option<u64> {
        let gap = read_varint(|| self.gaps.pop_front())?;
        self.first = self.first.wrapping_add(gap);
        if self.gaps.len() < self.gaps.capacity() / 2 {
            self.gaps.shrink_to(self.gaps.len() + self.gaps.len() / 4);
        }
        Some(self.first)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u64> {
        let mut bytes = self.gaps.iter().copied();
        std::iter::successors(Some(self.first), move |offset| {
            read_varint(|| bytes.next()).map(|gap| offset.wrapping_add(gap))
        })
    }

    /// The bytes that it has allocated.
    pub(crate) fn memory(&self) -> u64 {
        self.gaps.capacity() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_of_any_distance_return_in_order() {
        let offsets = [5, 6, 133, 261, 20_000, u64::MAX - 1];
        let mut list = OffsetList::new(offsets[0]);
        assert_eq!(list.memory(), 0);
        offsets[1..].iter().for_each(|offset| list.push(*offset));
        assert_eq!(list.iter().collect::<Vec<_>>(), offsets);
        assert_eq!(std::iter::from_fn(|| list.advance()).collect::<Vec<_>>(), offsets[1..]);
        assert_eq!((list.first(), list.memory()), (u64::MAX - 1, 0));
    }
}
