//! Decides which differences between two logs compaction explains. Pure.
//!
//! A side that compacts may lack a value if a later record has its key, and a tombstone if it has no earlier value of the key.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
};

use tidemill_proto::v1;
use tidemill_record::Record;
use tidemill_types::Offset;

use crate::tools::reader::Side;

/// The most memory that one tracked key takes.
pub(super) const KEY_BYTES: usize = 48;

/// Takes the records of one partition in order of offset.
#[derive(Default)]
pub(super) struct Merge {
    /// Whether each side compacts. Like the other pairs, it is indexed by `Side`.
    compacts: [bool; 2],
    /// The keys whose latest record a side lacks, with its offset.
    lacking: [BTreeMap<u64, Offset>; 2],
    /// The keys whose latest record on a side is a value.
    live: [BTreeSet<u64>; 2],
    /// How many entries those four may have together.
    pub(super) capacity: usize,
    pub(super) counts: v1::MirrorToolTopic,
    /// The first difference.
    pub(super) first: Option<(Offset, &'static str)>,
}

fn key_of(record: &Record) -> Option<u64> {
    record.key.as_ref().map(|key| BuildHasherDefault::<DefaultHasher>::default().hash_one(key))
}

fn missing(side: Side) -> &'static str {
    if side == Side::Here { "the record is missing here" } else { "the record is missing at the source" }
}

impl Merge {
    pub(super) fn new(compacts_here: bool, compacts_at_source: bool) -> Self {
        Self { compacts: [compacts_here, compacts_at_source], ..Self::default() }
    }

    /// Whether the next record may need more capacity.
    pub(super) fn is_full(&self) -> bool {
        let used: usize =
            self.lacking.iter().map(BTreeMap::len).chain(self.live.iter().map(BTreeSet::len)).sum();
        self.compacts.contains(&true) && used + 2 > self.capacity
    }

    /// Both sides have a record at this offset.
    pub(super) fn both(&mut self, offset: Offset, here: &Record, source: &Record) {
        let fields = [
            (here.key == source.key, "the key differs"),
            (here.value == source.value, "the value differs"),
            (here.headers == source.headers, "the headers differ"),
            (here.timestamp == source.timestamp, "the timestamp differs"),
        ];
        match fields.iter().find(|(is_equal, _)| !is_equal) {
            Some((_, what)) => self.differ(offset, what),
            None => self.counts.records += 1,
        }
        self.note(Side::Here, here);
        self.note(Side::Source, source);
    }

    /// Only `side` has a record at this offset.
    pub(super) fn only(&mut self, side: Side, offset: Offset, record: &Record) {
        let other = if side == Side::Here { Side::Source } else { Side::Here };
        self.note(side, record);
        if !self.compacts[other as usize] {
            return self.differ(offset, missing(other));
        }
        match (key_of(record), &record.value) {
            (Some(key), None) if self.live[other as usize].remove(&key) => {
                self.differ(offset, missing(other));
            }
            // Kafka's compaction also drops the records without a key.
            (None, _) if other == Side::Here => self.differ(offset, missing(other)),
            (None, _) | (_, None) => self.counts.compacted += 1,
            (Some(key), Some(_)) => {
                if self.is_full() {
                    // Missing values matter more than the check of tombstones.
                    self.live.iter_mut().for_each(|keys| _ = keys.pop_first());
                }
                if self.is_full() {
                    self.counts.unverified += 1;
                } else {
                    self.lacking[other as usize].insert(key, offset);
                }
            }
        }
    }

    fn note(&mut self, side: Side, record: &Record) {
        let Some(key) = self.compacts.contains(&true).then(|| key_of(record)).flatten() else { return };
        // If the other side lacks this record too, it is judged in the place of the earlier one.
        for lacking in &mut self.lacking {
            self.counts.compacted += u64::from(lacking.remove(&key).is_some());
        }
        if record.value.is_none() {
            self.live[side as usize].remove(&key);
        } else if !self.is_full() {
            self.live[side as usize].insert(key);
        }
    }

    /// Whether `side` lacks records that only its own later records can explain.
    pub(super) fn needs_tail(&self, side: Side) -> bool {
        !self.lacking[side as usize].is_empty()
    }

    /// `side` has this record after the compared offsets.
    pub(super) fn later(&mut self, side: Side, record: &Record) {
        let replaced = key_of(record).and_then(|key| self.lacking[side as usize].remove(&key));
        self.counts.compacted += u64::from(replaced.is_some());
    }

    /// Counts what `side` still lacks. That is uncertain if a tombstone may have come and gone after the compared offsets.
    pub(super) fn close(&mut self, side: Side, is_uncertain: bool) {
        for offset in std::mem::take(&mut self.lacking[side as usize]).into_values() {
            if is_uncertain {
                self.counts.unverified += 1;
            } else {
                self.differ(offset, missing(side));
            }
        }
    }

    fn differ(&mut self, offset: Offset, what: &'static str) {
        self.counts.different += 1;
        self.first = self.first.into_iter().chain([(offset, what)]).min();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tidemill_record::Header;

    use super::*;

    /// A letter is a value of that key, and a capital its tombstone.
    fn record(letter: u8) -> Record {
        let (key, value) = (vec![letter.to_ascii_lowercase()], letter.is_ascii_lowercase().then(Bytes::new));
        Record { offset_delta: 0, timestamp: 1, key: Some(key.into()), value, headers: Vec::new() }
    }

    /// Returns the equal, different, compacted and unverified records. The source may be longer.
    fn merged(here: &str, source: &str, compacts: bool, capacity: usize) -> [u64; 4] {
        let mut merge = Merge { capacity, ..Merge::new(compacts, compacts) };
        for (offset, pair) in (0..).map(Offset).zip(here.bytes().zip(source.bytes())) {
            match pair {
                (b'.', b'.') => {}
                (letter, b'.') => merge.only(Side::Here, offset, &record(letter)),
                (b'.', letter) => merge.only(Side::Source, offset, &record(letter)),
                (a, b) => merge.both(offset, &record(a), &record(b)),
            }
        }
        source.bytes().skip(here.len()).for_each(|letter| merge.later(Side::Source, &record(letter)));
        merge.close(Side::Here, false);
        merge.close(Side::Source, false);
        [merge.counts.records, merge.counts.different, merge.counts.compacted, merge.counts.unverified]
    }

    #[test]
    fn only_a_replaced_value_or_a_tombstone_that_deletes_nothing_may_be_missing() {
        for (here, source, expected) in [
            ("a.ab", ".bab", [2, 0, 2, 0]),
            ("ab", ".ba", [1, 0, 1, 0]),
            ("aAb", "..b", [1, 0, 2, 0]),
            (".b", "aba", [1, 1, 0, 0]),
            ("a.", "aa", [1, 1, 0, 0]),
            ("a.", "aA", [1, 1, 0, 0]),
            ("a.", ".A", [0, 1, 1, 0]),
        ] {
            assert_eq!(merged(here, source, true, 100), expected, "{here} and {source}");
        }
        assert_eq!(merged("a.ab", ".bab", false, 100), [2, 2, 0, 0]);
    }

    #[test]
    fn keys_beyond_the_capacity_are_unverified() {
        assert_eq!(merged("...abc", "abcabc", true, 3), [3, 0, 2, 1]);
    }

    #[test]
    fn every_field_is_compared() {
        let header = Header { key: Bytes::new(), value: None };
        for (other, what) in [
            (record(b'b'), "the key differs"),
            (record(b'A'), "the value differs"),
            (Record { headers: vec![header], ..record(b'a') }, "the headers differ"),
            (Record { timestamp: 2, ..record(b'a') }, "the timestamp differs"),
        ] {
            let mut merge = Merge::new(false, false);
            merge.both(Offset(7), &record(b'a'), &other);
            assert_eq!(merge.first, Some((Offset(7), what)));
        }
    }
}
