//! Finds the groups that have read further here than at the source. Pure.
//!
//! Such a group has either moved before its topics, or somebody has tried its ID on the copy. If the source's group commits
//! afterwards, it has not moved, and a promotion would make it skip records. Otherwise only its owner can tell.

use std::collections::BTreeMap;

use tidemill_broker_base::api::{MirrorProblem, MirrorProblemKind};
use tidemill_types::{GroupName, TopicId, TopicName};

use super::lead::problem;

/// A group's offsets in one topic, by partition.
pub(super) type Offsets = BTreeMap<u32, i64>;
pub(super) type GroupsAhead = BTreeMap<(GroupName, TopicId), Ahead>;

/// A group that is ahead of the source in one topic.
#[derive(Clone, Debug)]
pub(super) struct Ahead {
    /// The first partition in which it is.
    partition: u32,
    source: Offsets,
    /// Whether the source's group has committed since.
    pub(super) is_conflict: bool,
}

impl Ahead {
    /// Compares the offsets that were committed `here` with the source's. `before` is the result of the last round.
    pub(super) fn find(before: Option<&Self>, here: &Offsets, source: Offsets) -> Option<Self> {
        let (&partition, _) =
            here.iter().find(|(index, offset)| **offset > source.get(*index).copied().unwrap_or(0))?;
        // An offset that has expired at the source is no commit.
        let has_committed =
            |before: &Self| source.iter().any(|(index, at)| before.source.get(index) != Some(at));
        let is_conflict = before.is_some_and(|before| before.is_conflict || has_committed(before));
        Some(Self { partition, source, is_conflict })
    }

    pub(super) fn message(&self, group: &GroupName) -> String {
        if self.is_conflict {
            return format!(
                "group {group} has read further here while it still ran at the source, so it would skip records; delete \
                 it here to take the source's offsets, or exclude it from the mirror to keep its own"
            );
        }
        let at = self
            .source
            .get(&self.partition)
            .map_or_else(|| "no offset".to_owned(), |at| format!("offset {at}"));
        format!(
            "group {group} has read further here than at the source, which has {at} in partition {}; unless its consumers \
             have moved here, they will skip records: delete the group here before the promotion, or reset it afterwards",
            self.partition
        )
    }

    pub(super) fn problem(&self, group: &GroupName, topic: &TopicName, is_copied: bool) -> MirrorProblem {
        if self.is_conflict && is_copied {
            return problem(MirrorProblemKind::OffsetsNotCopied, Some(topic), &self.message(group));
        }
        let warning = Self { is_conflict: false, ..self.clone() };
        problem(MirrorProblemKind::GroupAhead, Some(topic), &warning.message(group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the offsets here and at the source in each round. Returns whether the group is in conflict, if it is ahead.
    fn after(rounds: &[(&[i64], &[i64])]) -> Option<bool> {
        let offsets = |all: &[i64]| (0..).zip(all.iter().copied()).collect::<Offsets>();
        let last = rounds.iter().fold(None, |before: Option<Ahead>, (here, source)| {
            Ahead::find(before.as_ref(), &offsets(here), offsets(source))
        });
        last.map(|ahead| ahead.is_conflict)
    }

    #[test]
    fn a_group_that_has_moved_is_no_conflict_even_when_its_old_offsets_expire() {
        assert_eq!(after(&[(&[10, 0], &[10])]), None);
        assert_eq!(after(&[(&[10, 1], &[10])]), Some(false));
        assert_eq!(after(&[(&[20], &[10]), (&[30], &[10]), (&[30], &[])]), Some(false));
    }

    #[test]
    fn a_later_commit_at_the_source_is_a_conflict_until_nothing_would_be_skipped() {
        assert_eq!(after(&[(&[99], &[10]), (&[99], &[20]), (&[99], &[20])]), Some(true));
        assert_eq!(after(&[(&[99], &[10, 1]), (&[99], &[10, 2])]), Some(true));
        assert_eq!(after(&[(&[99], &[10]), (&[99], &[20]), (&[99], &[99])]), None);
        assert_eq!(after(&[(&[99], &[10]), (&[99], &[20]), (&[], &[20])]), None);
    }
}
