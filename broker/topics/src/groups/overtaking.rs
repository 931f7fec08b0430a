//! Counts the records that are deleted before a group reads them. Pure.
//!
//! Each sample compares the group's position with the log start. Records that are deleted and skipped between two samples
//! cannot be told from records that were read, so the count is a lower bound.

use std::{collections::BTreeMap, time::Duration};

use tidemill_group::GroupState;
use tidemill_types::{GroupName, Offset, PartitionId, StartAt};
use tokio::time::Instant;

use super::lag::lag;

/// The most partitions of groups that a broker watches, which takes about 15 MB.
pub(super) const MAX_PARTITIONS: usize = 100_000;
/// A partition without a sample in this time is forgotten, because its group may have moved or been deleted.
const FORGET_AFTER: Duration = Duration::from_mins(5);

/// Where a group continues in a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    /// `None` if it starts at the first record.
    committed: Option<i64>,
    /// Kafka's consumers may never commit beyond a transaction's marker at the end of the partition.
    stops_at_marker: bool,
}

impl Position {
    /// `None` if the group needs none of the partition's records, as far as the broker knows.
    pub(super) fn of(state: &GroupState, id: PartitionId, start_at: Option<StartAt>) -> Option<Self> {
        let (committed, is_kafka) = (state.offsets.get(&id).map(|c| c.offset), state.is_kafka_group());
        // Tidemill's consumers commit every start but the earliest, and Kafka's keep theirs to themselves.
        let starts_first = start_at.map_or(!is_kafka, |at| at == StartAt::Earliest);
        let has_begun = || !state.members.is_empty() || state.committed_partitions(id.topic).next().is_some();
        (committed.is_some() || (starts_first && has_begun()))
            .then_some(Self { committed, stops_at_marker: is_kafka })
    }
}

/// What a sample shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Seen {
    /// The first unread offset in the log, if there is one.
    pub(super) unread_from: Option<i64>,
    /// Whether it has not read everything that existed at the previous sample.
    pub(super) is_behind: bool,
    /// The deleted records that it is going to skip.
    pub(super) gap: u64,
    /// The records that it has lost in all.
    pub(super) lost: u64,
}

struct Watched {
    /// The log start at the first sample, which stands for the position until there is a commit.
    first: i64,
    /// The losses before this offset are counted.
    counted_to: i64,
    lost: u64,
    end: i64,
    seen: Instant,
}

/// The partitions of the groups that this broker coordinates.
#[derive(Default)]
pub(super) struct Losses {
    groups: BTreeMap<GroupName, BTreeMap<PartitionId, Watched>>,
    partitions: usize,
}

impl Losses {
    /// Takes a sample of a partition.
    pub(super) fn observe(
        &mut self,
        group: &GroupName,
        id: PartitionId,
        position: Position,
        (Offset(start), Offset(end)): (Offset, Offset),
        now: Instant,
    ) -> Seen {
        let before = self.groups.get_mut(group).and_then(|watched| watched.remove(&id));
        self.partitions -= usize::from(before.is_some());
        let mut watched =
            before.unwrap_or(Watched { first: start, counted_to: 0, lost: 0, end: 0, seen: now });
        let mut from = position.committed.unwrap_or(watched.first);
        if position.stops_at_marker && from.saturating_add(1) == end {
            from = end;
        }
        let deleted_since = |offset: i64| lag(offset, offset, start).unsigned_abs();
        watched.lost += deleted_since(from.max(watched.counted_to));
        let seen = Seen {
            unread_from: Some(from.max(start)).filter(|offset| *offset < end),
            is_behind: from < watched.end,
            gap: deleted_since(from),
            lost: watched.lost,
        };
        if self.partitions < MAX_PARTITIONS {
            let watched = Watched { counted_to: start.max(watched.counted_to), end, seen: now, ..watched };
            self.groups.entry(group.clone()).or_default().insert(id, watched);
            self.partitions += 1;
        }
        seen
    }

    /// Forgets a deleted group.
    pub(super) fn forget(&mut self, group: &GroupName) {
        self.partitions -= self.groups.remove(group).map_or(0, |watched| watched.len());
    }

    /// Forgets the partitions that get no more samples.
    pub(super) fn prune(&mut self, now: Instant) {
        self.groups.retain(|_, watched| {
            watched.retain(|_, partition| now - partition.seen < FORGET_AFTER);
            !watched.is_empty()
        });
        self.partitions = self.groups.values().map(BTreeMap::len).sum();
    }

    /// The sum of each group that has lost records.
    pub(super) fn totals(&self) -> BTreeMap<String, u64> {
        let sums = self.groups.iter().map(|(group, all)| (group, all.values().map(|p| p.lost).sum::<u64>()));
        sums.filter(|(_, lost)| *lost > 0).map(|(group, lost)| (group.to_string(), lost)).collect()
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    fn observe(losses: &mut Losses, position: Position, start: i64, end: i64) -> Seen {
        let (group, id) = (GroupName::new("g").unwrap(), PartitionId { topic: TopicId(1), index: 0 });
        losses.observe(&group, id, position, (Offset(start), Offset(end)), Instant::now())
    }

    #[test]
    fn each_lost_record_counts_once() {
        let mut losses = Losses::default();
        for (committed, start, gap, lost) in [
            (None, 5, 0, 0),
            (None, 8, 3, 3),
            (None, 8, 3, 3),
            (Some(20), 20, 0, 3),
            (Some(20), 30, 10, 13),
            (Some(20), 35, 15, 18),
            (Some(90), 35, 0, 18),
        ] {
            let seen = observe(&mut losses, Position { committed, stops_at_marker: false }, start, 100);
            assert_eq!((seen.gap, seen.lost), (gap, lost), "{committed:?} {start}");
        }
        assert_eq!(losses.totals(), [("g".to_owned(), 18)].into());
        losses.prune(Instant::now() + FORGET_AFTER);
        assert_eq!((losses.totals().len(), losses.partitions), (0, 0));
    }

    #[test]
    fn a_last_offset_that_may_be_a_marker_is_not_unread() {
        let at = |committed| Position { committed: Some(committed), stops_at_marker: true };
        assert_eq!(observe(&mut Losses::default(), at(9), 10, 10), Seen::default());
        assert_eq!(observe(&mut Losses::default(), at(8), 0, 10).unread_from, Some(8));
    }
}
