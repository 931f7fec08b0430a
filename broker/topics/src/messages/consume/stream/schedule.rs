//! Decides which partitions a stream fetches, and when. A pure state machine.
//!
//! A stream has two fetches for each owner. One is a long poll for the partitions that have caught up. The other does not wait, and
//! serves the partitions with a backlog in turn, so that none of them waits for the end of a long poll.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_broker_base::routing::Target;
use tidemill_types::{Offset, PartitionId};
use tokio::time::Instant;

/// The partitions in one fetch of a backlog. With more, each would get too small a part of it.
const BACKLOG_PARTITIONS: usize = 8;
/// A long poll that lacks a partition is replaced once it has run for this long. One that finds records has usually ended by then.
const RESTART_AFTER: Duration = Duration::from_millis(25);

/// A place for one running fetch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FetchLane {
    pub(super) owner: Target,
    pub(super) is_backlog: bool,
}

/// A partition that has room for a fetch. The order of the fields is the order in which partitions are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Candidate {
    /// What it holds of the window.
    pub(super) bytes: usize,
    /// When it had its last delivery.
    pub(super) served: u64,
    pub(super) id: PartitionId,
    pub(super) offset: Offset,
}

struct RunningFetch {
    since: Instant,
    positions: BTreeSet<(PartitionId, Offset)>,
}

#[derive(Default)]
pub(super) struct FetchSchedule {
    running: BTreeMap<FetchLane, RunningFetch>,
    /// When to plan again, even if nothing else has changed.
    pub(super) restart_at: Option<Instant>,
}

impl FetchSchedule {
    /// Returns the fetches to start. One replaces the fetch that is running in its lane, if there is any.
    pub(super) fn plan(
        &mut self,
        lanes: BTreeMap<FetchLane, Vec<Candidate>>,
        now: Instant,
    ) -> Vec<(FetchLane, Vec<Candidate>)> {
        self.restart_at = None;
        let mut planned = Vec::new();
        for (lane, mut candidates) in lanes {
            if let Some(running) = self.running.get(&lane) {
                if lane.is_backlog || candidates.iter().all(|c| running.positions.contains(&(c.id, c.offset)))
                {
                    continue;
                }
                let at = running.since + RESTART_AFTER;
                if now < at {
                    self.restart_at = Some(self.restart_at.map_or(at, |other| other.min(at)));
                    continue;
                }
            }
            candidates.sort_unstable();
            if lane.is_backlog {
                candidates.truncate(BACKLOG_PARTITIONS);
            }
            let positions = candidates.iter().map(|c| (c.id, c.offset)).collect();
            self.running.insert(lane.clone(), RunningFetch { since: now, positions });
            planned.push((lane, candidates));
        }
        planned
    }

    pub(super) fn finished(&mut self, lane: &FetchLane) {
        self.running.remove(lane);
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    fn candidate(index: u32) -> Candidate {
        Candidate { bytes: 0, served: 0, id: PartitionId { topic: TopicId(1), index }, offset: Offset(0) }
    }

    fn lane(is_backlog: bool) -> FetchLane {
        FetchLane { owner: Target::Local, is_backlog }
    }

    /// The partitions of the fetch that starts, if one does.
    fn plan(
        schedule: &mut FetchSchedule,
        is_backlog: bool,
        candidates: Vec<Candidate>,
        now: Instant,
    ) -> Vec<u32> {
        let planned = schedule.plan(BTreeMap::from([(lane(is_backlog), candidates)]), now);
        planned.into_iter().flat_map(|(_, candidates)| candidates).map(|c| c.id.index).collect()
    }

    #[test]
    fn a_backlog_does_not_wait_for_the_long_poll_and_those_that_hold_least_come_first() {
        let (mut schedule, now) = (FetchSchedule::default(), Instant::now());
        assert_eq!(plan(&mut schedule, false, vec![candidate(99)], now), [99]);
        let mut behind: Vec<_> = (0..11).map(candidate).collect();
        behind[0].bytes = 1;
        behind[1].served = 1;
        assert_eq!(plan(&mut schedule, true, behind.clone(), now), [2, 3, 4, 5, 6, 7, 8, 9]);
        assert!(plan(&mut schedule, true, behind.clone(), now + 9 * RESTART_AFTER).is_empty());
        schedule.finished(&lane(true));
        behind.drain(2..10);
        assert_eq!(plan(&mut schedule, true, behind, now), [10, 1, 0]);
    }

    #[test]
    fn a_long_poll_is_replaced_only_if_it_lacks_a_position_and_has_waited() {
        let (mut schedule, now) = (FetchSchedule::default(), Instant::now());
        let (both, later) = (vec![candidate(0), candidate(1)], now + RESTART_AFTER);
        assert_eq!(plan(&mut schedule, false, vec![candidate(0)], now), [0]);
        assert!(plan(&mut schedule, false, both.clone(), now).is_empty());
        assert_eq!(schedule.restart_at, Some(later));
        assert_eq!(plan(&mut schedule, false, both, later), [0, 1]);
        assert!(plan(&mut schedule, false, vec![candidate(1)], later + RESTART_AFTER).is_empty());
        assert_eq!(schedule.restart_at, None);
        let moved = Candidate { offset: Offset(5), ..candidate(1) };
        assert_eq!(plan(&mut schedule, false, vec![moved], later + RESTART_AFTER), [1]);
    }
}
