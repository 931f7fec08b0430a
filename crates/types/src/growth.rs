//! The rules that keep a key's records in order while its topic gains partitions (docs/protocol/growth.md).

use serde::{Deserialize, Serialize};

use crate::{GroupName, Offset, TopicConfig};

/// The feature level from which the quorum records growths.
pub const GROWTH_LEVEL: u32 = 20;
/// The topic setting with the number of partitions up to which it grows without marks.
pub const UNORDERED_KEY: &str = "growth.unordered.partitions";
/// The most marks that one topic keeps.
pub const MAX_MARKS: usize = 20_000;
/// The most groups for which one growth can be lifted.
pub const MAX_LIFTED: usize = 100;

/// Whether a topic with this configuration may have `partitions` without marks.
#[must_use]
pub fn is_unordered(config: &TopicConfig, partitions: u32) -> bool {
    config.settings.parse::<u32>(UNORDERED_KEY).is_some_and(|most| partitions <= most)
}

/// One increase of a topic's partition count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Growth {
    /// The count before it.
    pub from: u32,
    /// The count after it.
    pub to: u32,
    /// For each earlier partition, the offset that separates the writes with lower counts from the others, once its owner has
    /// stored it. Empty if the marks are forgotten.
    pub marks: Vec<Option<Offset>>,
    /// The number of marks that are not stored yet.
    pub missing: u32,
    /// The groups that do not wait at the marks.
    pub lifted: Vec<GroupName>,
    /// The quorum's time when it was requested, in ms since the Unix epoch. It is 0 in a mirror's copy.
    pub at_ms: i64,
}

/// The growths of a topic, oldest first. Each stays after its marks are forgotten, because a repeated write follows them in turn.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Growths(pub Vec<Growth>);

/// What an owner does with a write that was routed by key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// It appends the write.
    Accept,
    /// It confirms a duplicate, and refuses new records.
    Outdated,
    /// It refuses the write for now.
    Early,
}

/// Changes the growths of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MarkChange {
    /// Stores marks that are missing, and forgets those that are no longer needed.
    Store {
        /// Identifies the growth by its earlier count.
        from: u32,
        /// Each partition's index and mark.
        marks: Vec<(u32, Offset)>,
    },
    /// Lets a group pass all marks that the topic has now.
    Lift(GroupName),
}

impl Growth {
    /// The partitions for which `is_passed` is false, given their index and mark, and those whose mark is missing.
    pub fn unpassed(&self, is_passed: impl Fn(u32, Offset) -> bool) -> impl Iterator<Item = u32> {
        (0..)
            .zip(&self.marks)
            .filter(move |(index, mark)| !mark.is_some_and(|mark| is_passed(*index, mark)))
            .map(|(index, _)| index)
    }

    /// Makes readers ignore it, and ends the writers' wait for its marks.
    pub fn forget(&mut self) {
        (self.marks, self.missing, self.lifted) = (Vec::new(), 0, Vec::new());
    }
}

impl Growths {
    /// The count after the latest growth, or 0. Owners refuse lower ones.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.0.last().map_or(0, |growth| growth.to)
    }

    /// The growth that waits for marks. Only the latest one can.
    #[must_use]
    pub fn pending(&self) -> Option<&Growth> {
        self.0.last().filter(|growth| growth.missing > 0)
    }

    /// The growths whose marks are not forgotten.
    pub fn marked(&self) -> impl Iterator<Item = &Growth> {
        self.0.iter().filter(|growth| !growth.marks.is_empty())
    }

    /// The number of marks that are kept or missing.
    #[must_use]
    pub fn mark_count(&self) -> usize {
        self.0.iter().map(|growth| growth.marks.len()).sum()
    }

    /// Records a growth. It extends one that is pending, because no write with that one's count was accepted.
    pub fn grow(&mut self, from: u32, to: u32) {
        if let Some(pending) = self.0.last_mut().filter(|growth| growth.missing > 0) {
            pending.to = to;
        } else {
            let marks = vec![None; from as usize];
            self.0.push(Growth { from, to, marks, missing: from, lifted: Vec::new(), at_ms: 0 });
        }
    }

    /// Stores a mark of the pending growth, unless that is another one or has the mark already.
    pub fn store(&mut self, from: u32, index: u32, mark: Offset) {
        if let Some(growth) = self.0.last_mut().filter(|growth| growth.from == from)
            && let Some(slot @ None) = growth.marks.get_mut(index as usize)
        {
            *slot = Some(mark);
            growth.missing = growth.missing.saturating_sub(1);
        }
    }

    /// Forgets the marks of each growth that has none after the start of its log.
    pub fn forget_below(&mut self, log_start: impl Fn(u32) -> Offset) {
        for growth in &mut self.0 {
            if growth.unpassed(|index, mark| mark <= log_start(index)).next().is_none() {
                growth.forget();
            }
        }
    }

    /// Adds a complete growth of a mirror's source, unless its count is known. The oldest marks make room for it.
    pub fn copy(&mut self, to: u32, marks: &[Offset]) {
        let (known, from) = (self.count(), u32::try_from(marks.len()).unwrap_or(u32::MAX));
        if to <= known {
            return;
        }
        // The source has grown in other steps than this topic, so its marks would contradict the known ones.
        let marks = if from < known { Vec::new() } else { marks.iter().copied().map(Some).collect() };
        self.0.push(Growth { from: from.max(known), to, marks, missing: 0, lifted: Vec::new(), at_ms: 0 });
        let mut count = self.mark_count();
        for growth in &mut self.0 {
            if count > MAX_MARKS {
                count -= growth.marks.len();
                growth.forget();
            }
        }
    }

    /// Decides about a write that was routed over `count` partitions, at an owner that knows of `partitions`.
    #[must_use]
    pub fn admit(&self, count: u32, partitions: u32) -> Admission {
        if count < self.count() {
            Admission::Outdated
        } else if count > partitions || self.pending().is_some() {
            Admission::Early
        } else {
            Admission::Accept
        }
    }

    /// The count over which a publisher routes the records that were refused with `count`. It skips no growth whose count was
    /// ever accepted, so a repeated request finds what an earlier attempt has written.
    #[must_use]
    pub fn next_count(&self, count: u32) -> Option<u32> {
        self.0.iter().map(|growth| growth.to).find(|to| *to > count)
    }

    /// The count before the first growth since this time. A request that was first sent since then has used no lower one.
    #[must_use]
    pub fn count_since(&self, since_ms: i64) -> Option<u32> {
        self.0.iter().find(|growth| growth.at_ms >= since_ms).map(|growth| growth.from)
    }

    /// Whether `count` is the result of a recorded growth, or of a later one.
    #[must_use]
    pub fn is_grown(&self, count: u32) -> bool {
        self.0.first().is_some_and(|first| count > first.from)
    }

    /// The first growth that holds a reader back. `is_passed` says whether the reader has passed a partition's mark.
    pub fn blocking(
        &self,
        group: Option<&GroupName>,
        is_passed: impl Fn(u32, Offset) -> bool,
    ) -> Option<&Growth> {
        self.marked().find(|growth| {
            !group.is_some_and(|group| growth.lifted.contains(group))
                && growth.unpassed(&is_passed).next().is_some()
        })
    }

    /// The highest count whose growths no longer hold that reader back.
    pub fn passed(&self, group: Option<&GroupName>, is_passed: impl Fn(u32, Offset) -> bool) -> u32 {
        self.blocking(group, is_passed).map_or(self.count(), |growth| growth.from)
    }

    /// The offset before which a partition ends for a reader that has [`Self::passed`] this count.
    #[must_use]
    pub fn limit(&self, passed: u32, index: u32) -> Option<Offset> {
        let growth = self.marked().find(|growth| growth.to > passed)?;
        Some(growth.marks.get(index as usize).copied().flatten().unwrap_or(Offset(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grown() -> Growths {
        let mut growths = Growths::default();
        for (from, to, marks) in [(2, 3, &[5, 7][..]), (3, 6, &[9, 7, 4])] {
            growths.grow(from, to);
            (0..).zip(marks).for_each(|(index, mark)| growths.store(from, index, Offset(*mark)));
        }
        growths
    }

    #[test]
    fn no_count_is_accepted_until_every_mark_is_stored() {
        let mut growths = Growths::default();
        assert_eq!([2, 3].map(|count| growths.admit(count, 2)), [Admission::Accept, Admission::Early]);
        growths.grow(2, 3);
        growths.store(2, 0, Offset(5));
        growths.store(2, 0, Offset(6));
        growths.store(1, 1, Offset(6));
        growths.grow(3, 4);
        assert_eq!([3, 4].map(|count| growths.admit(count, 4)), [Admission::Outdated, Admission::Early]);
        assert_eq!([0, 1].map(|index| growths.limit(0, index)), [Some(Offset(5)), Some(Offset(0))]);
        growths.store(2, 1, Offset(7));
        assert_eq!((growths.admit(4, 4), growths.next_count(2)), (Admission::Accept, Some(4)));
    }

    #[test]
    fn a_reader_passes_one_growth_after_the_other() {
        let growths = grown();
        let limits = |at: [i64; 3]| {
            let passed = growths.passed(None, |index, mark| at[index as usize] >= mark.0);
            [0, 2, 5].map(|index| growths.limit(passed, index).map(|limit| limit.0))
        };
        assert_eq!(limits([9, 6, 4]), [Some(5), Some(0), Some(0)]);
        assert_eq!(limits([5, 7, 0]), [Some(9), Some(4), Some(0)]);
        assert_eq!(limits([9, 7, 4]), [None; 3]);
    }

    #[test]
    fn forgotten_and_lifted_marks_hold_nobody_but_writers_still_follow_the_counts() {
        let (mut growths, group) = (grown(), GroupName::new("g").unwrap());
        growths.forget_below(|_| Offset(7));
        assert_eq!((growths.mark_count(), growths.limit(0, 0)), (3, Some(Offset(9))));
        assert_eq!([2, 3, 6].map(|count| growths.next_count(count)), [Some(3), Some(6), None]);
        growths.0[1].lifted.push(group.clone());
        assert_eq!([None, Some(&group)].map(|group| growths.passed(group, |_, _| false)), [3, 6]);
    }
}
