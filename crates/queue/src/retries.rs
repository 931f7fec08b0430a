//! The order of the FIFO groups that come back after a delivery. It is not stored: after a snapshot, they come after all others.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;

/// The memory of one waiting message in both trees.
const WAITING_BYTES: u64 = 112;

/// A message's priority, the offset of the last other message that it waits for, and its number among all that came back.
type Place = (u8, u64, u64);

/// The messages of a FIFO queue that have had a delivery, and the order of those that can be delivered again.
#[derive(Clone, Debug, Default)]
pub(crate) struct Retries {
    /// The messages with a delivery that has ended and counts.
    pub(crate) failed: RoaringTreemap,
    places: BTreeMap<u64, Place>,
    order: BTreeMap<Place, u64>,
    count: u64,
}

impl Retries {
    /// Lines a message up after the other retries and after the message at offset `last`, unless it already waits.
    pub(crate) fn push(&mut self, offset: u64, priority: u8, last: Option<u64>) {
        if self.places.contains_key(&offset) {
            return;
        }
        let last = last.max(self.waiting(priority).next_back().map(|(after, _)| after));
        let place = (priority, last.unwrap_or(offset), self.count);
        self.count += 1;
        self.places.insert(offset, place);
        self.order.insert(place, offset);
    }

    /// Takes a message out of the line.
    pub(crate) fn remove(&mut self, offset: u64) {
        if let Some(place) = self.places.remove(&offset) {
            self.order.remove(&place);
        }
    }

    /// Takes messages out of the line.
    pub(crate) fn remove_all(&mut self, set: &RoaringTreemap) {
        (&self.failed & set).iter().for_each(|offset| self.remove(offset));
    }

    /// The highest priority that waits at offset `from` or later.
    pub(crate) fn top_priority(&self, from: u64) -> Option<u8> {
        self.order.iter().rev().find(|(_, offset)| **offset >= from).map(|((priority, ..), _)| *priority)
    }

    /// Merges those that wait at offset `from` or later into `others`, which have this priority and are in ascending order.
    pub(crate) fn merge(
        &self,
        priority: u8,
        from: u64,
        others: impl Iterator<Item = u64>,
    ) -> impl Iterator<Item = u64> {
        let mut retries = self.waiting(priority).filter(move |(_, offset)| *offset >= from).peekable();
        let mut others = others.peekable();
        std::iter::from_fn(move || {
            let due = retries.next_if(|(after, _)| others.peek().is_none_or(|other| other > after));
            due.map(|(_, offset)| offset).or_else(|| others.next())
        })
    }

    /// For each message with this priority in order, the offset that it waits for and its own.
    fn waiting(&self, priority: u8) -> impl DoubleEndedIterator<Item = (u64, u64)> {
        let places = self.order.range((priority, 0, 0)..=(priority, u64::MAX, u64::MAX));
        places.map(|((_, after, _), offset)| (*after, *offset))
    }

    /// The approximate memory of the line in bytes.
    pub(crate) fn memory(&self) -> u64 {
        WAITING_BYTES * self.order.len() as u64
    }
}

/// Covers the order, but not the numbers that express it.
#[cfg(feature = "test-util")]
impl std::hash::Hash for Retries {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.order.iter().for_each(|((_, after, _), offset)| (after, offset).hash(state));
    }
}
