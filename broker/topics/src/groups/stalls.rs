//! How long the partitions of groups have made no progress.
//!
//! The time of a commit cannot tell: Kafka's clients commit the same offset again, and an idle partition has an old one. So each
//! computation of a lag is a sample, and a stall lasts while the samples show lag at the same committed offset.

use std::{collections::BTreeMap, time::Duration};

use tidemill_types::{GroupName, PartitionId};
use tokio::time::Instant;

/// The most partitions with lag that are remembered, which takes about 15 MB. Further ones count as just seen.
const MAX_PARTITIONS: usize = 100_000;
/// A partition without a sample in this time is forgotten, because its group may have moved or been deleted.
const FORGET_AFTER: Duration = Duration::from_mins(5);

/// The state of one partition of a group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) committed: Option<i64>,
    /// Whether a member holds it and has not paused it.
    pub(super) is_read: bool,
    /// Whether a member holds it that waits at the marks of a growth. Kafka's clients do not.
    pub(super) obeys_marks: bool,
    /// The failures that its member has reported.
    pub(super) failures: u64,
}

/// The durations of a stall, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Stalled {
    /// Since the lag was first seen at this offset.
    pub(super) total_ms: u64,
    /// The last part of that time, in which a member should have made progress.
    pub(super) stuck_ms: u64,
}

struct Stall {
    committed: Option<i64>,
    since: Instant,
    stuck_since: Option<Instant>,
    seen: Instant,
}

/// The partitions with lag, of the groups that this broker coordinates.
#[derive(Default)]
pub(super) struct Stalls {
    groups: BTreeMap<GroupName, BTreeMap<PartitionId, Stall>>,
    partitions: usize,
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Stalls {
    /// Takes a sample of a partition.
    pub(super) fn observe(
        &mut self,
        group: &GroupName,
        id: PartitionId,
        sample: Sample,
        lag: i64,
    ) -> Stalled {
        let before = self.groups.get_mut(group).and_then(|stalls| stalls.remove(&id));
        self.partitions -= usize::from(before.is_some());
        if lag == 0 || self.partitions >= MAX_PARTITIONS {
            return Stalled::default();
        }
        let (now, committed) = (Instant::now(), sample.committed);
        let before = before.filter(|stall| stall.committed == committed);
        let since = before.as_ref().map_or(now, |stall| stall.since);
        // A lag of 1 may be a transaction's marker, which a consumer that commits only records never passes.
        let is_stuck = sample.is_read && (lag > 1 || sample.failures > 0);
        let stuck_since = is_stuck.then(|| before.and_then(|stall| stall.stuck_since).unwrap_or(now));
        self.groups
            .entry(group.clone())
            .or_default()
            .insert(id, Stall { committed, since, stuck_since, seen: now });
        self.partitions += 1;
        Stalled {
            total_ms: millis(now - since),
            stuck_ms: stuck_since.map_or(0, |since| millis(now - since)),
        }
    }

    /// Forgets the partitions that get no more samples.
    pub(super) fn prune(&mut self) {
        self.groups.retain(|_, stalls| {
            stalls.retain(|_, stall| stall.seen.elapsed() < FORGET_AFTER);
            !stalls.is_empty()
        });
        self.partitions = self.groups.values().map(BTreeMap::len).sum();
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    const READ: Sample = Sample { committed: Some(7), is_read: true, obeys_marks: true, failures: 0 };

    /// Takes a sample after a second, and returns both durations in seconds.
    async fn next(stalls: &mut Stalls, sample: Sample, lag: i64) -> (u64, u64) {
        tokio::time::advance(Duration::from_secs(1)).await;
        let id = PartitionId { topic: TopicId(1), index: 0 };
        let stalled = stalls.observe(&GroupName::new("g").unwrap(), id, sample, lag);
        (stalled.total_ms / 1_000, stalled.stuck_ms / 1_000)
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_begins_with_the_lag_and_ends_with_another_offset() {
        let (mut stalls, later) = (Stalls::default(), Sample { committed: Some(8), ..READ });
        for (sample, lag, seconds) in [
            (READ, 0, 0),
            (READ, 0, 0),
            (READ, 5, 0),
            (READ, 9, 1),
            (READ, 9, 2),
            (later, 8, 0),
            (later, 8, 1),
            (later, 0, 0),
        ] {
            assert_eq!(next(&mut stalls, sample, lag).await, (seconds, seconds));
        }
        assert_eq!(stalls.partitions, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_member_that_has_something_to_read_is_stuck() {
        let mut stalls = Stalls::default();
        let (paused, failing) = (Sample { is_read: false, ..READ }, Sample { failures: 1, ..READ });
        for (sample, lag, expected) in [
            (READ, 1, (0, 0)),
            (READ, 1, (1, 0)),
            (failing, 1, (2, 0)),
            (failing, 1, (3, 1)),
            (paused, 5, (4, 0)),
            (READ, 5, (5, 0)),
            (READ, 5, (6, 1)),
        ] {
            assert_eq!(next(&mut stalls, sample, lag).await, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_partition_without_samples_is_forgotten() {
        let mut stalls = Stalls::default();
        next(&mut stalls, READ, 5).await;
        stalls.prune();
        assert_eq!(stalls.partitions, 1);
        tokio::time::advance(FORGET_AFTER).await;
        stalls.prune();
        assert_eq!((stalls.partitions, stalls.groups.len()), (0, 0));
    }
}
