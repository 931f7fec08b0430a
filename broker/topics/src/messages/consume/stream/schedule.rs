//! Decides which partitions a stream fetches, and when. A pure state machine.
//!
//! A stream has two fetches for each owner. One is a long poll for the partitions that have caught up. The other does not wait, and
//! serves the partitions with a backlog in turn, so that none of them waits for the end of a long poll.
//!
//! A client that is slower than the broker frees its window one delivery at a time. If each such piece were fetched at once, and
//! shared by several partitions, every response would soon have a single batch. So a backlog waits briefly for more room.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_broker_base::routing::Target;
use tidemill_types::{Offset, PartitionId};
use tokio::time::Instant;

/// The limit of one fetch, which fills about one response.
pub(super) const MAX_FETCH_BYTES: u32 = 2 << 20;
/// The partitions in one fetch of a backlog. With more, each would get too small a part of it.
const BACKLOG_PARTITIONS: usize = 8;
/// The same while the client is behind and has records of every partition. Each then gets a full delivery.
const REFILL_PARTITIONS: usize = 2;
/// How long a backlog waits for room after its previous fetch. Partitions that do not advance may hold the rest of the window.
const REFILL_AFTER: Duration = Duration::from_millis(25);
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

/// A stream's window, in bytes.
#[derive(Clone, Copy)]
pub(super) struct Window {
    pub(super) size: usize,
    pub(super) free: usize,
}

impl Window {
    fn has_room_for_fetch(self) -> bool {
        self.free >= (self.size / 8).min(MAX_FETCH_BYTES as usize)
    }
}

struct RunningFetch {
    since: Instant,
    positions: BTreeSet<(PartitionId, Offset)>,
}

#[derive(Default)]
pub(super) struct FetchSchedule {
    running: BTreeMap<FetchLane, RunningFetch>,
    /// When to plan again, even if nothing else has changed.
    restart_at: Option<Instant>,
    /// Until then, a backlog is fetched only if the window has room for a full fetch.
    refill_at: Option<Instant>,
    /// Whether the latest plan has left out a backlog for that reason.
    awaits_room: bool,
}

impl FetchSchedule {
    pub(super) fn wake_at(&self) -> Option<Instant> {
        self.restart_at
    }

    /// Returns true once when a fetch that the latest plan has postponed can start.
    pub(super) fn take_due(&mut self, window: Window, now: Instant) -> bool {
        let is_late = self.restart_at.take_if(|at| *at <= now).is_some();
        is_late || (window.has_room_for_fetch() && std::mem::take(&mut self.awaits_room))
    }

    fn postpone(&mut self, at: Instant) {
        self.restart_at = Some(self.restart_at.map_or(at, |other| other.min(at)));
    }

    /// Returns the fetches to start. One replaces the fetch that is running in its lane, if there is any.
    pub(super) fn plan(
        &mut self,
        lanes: BTreeMap<FetchLane, Vec<Candidate>>,
        window: Window,
        now: Instant,
    ) -> Vec<(FetchLane, Vec<Candidate>)> {
        self.restart_at = None;
        self.awaits_room = false;
        let backlog_at = self.refill_at.filter(|at| now < *at && !window.has_room_for_fetch());
        let mut planned = Vec::new();
        for (lane, mut candidates) in lanes {
            if let Some(running) = self.running.get(&lane) {
                if lane.is_backlog || candidates.iter().all(|c| running.positions.contains(&(c.id, c.offset)))
                {
                    continue;
                }
                let at = running.since + RESTART_AFTER;
                if now < at {
                    self.postpone(at);
                    continue;
                }
            }
            candidates.sort_unstable();
            if lane.is_backlog {
                if let Some(at) = backlog_at {
                    self.awaits_room = true;
                    self.postpone(at);
                    continue;
                }
                self.refill_at = Some(now + REFILL_AFTER);
                let is_refill = window.free < window.size / 2 && candidates.iter().all(|c| c.bytes > 0);
                candidates.truncate(if is_refill { REFILL_PARTITIONS } else { BACKLOG_PARTITIONS });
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

    const EMPTY: Window = Window { size: 16 << 20, free: 16 << 20 };

    fn candidate(index: u32) -> Candidate {
        Candidate { bytes: 0, served: 0, id: PartitionId { topic: TopicId(1), index }, offset: Offset(0) }
    }

    fn lane(is_backlog: bool) -> FetchLane {
        FetchLane { owner: Target::Local, is_backlog }
    }

    fn plan(
        schedule: &mut FetchSchedule,
        is_backlog: bool,
        candidates: Vec<Candidate>,
        now: Instant,
    ) -> Vec<u32> {
        plan_in(schedule, EMPTY, is_backlog, candidates, now)
    }

    /// The partitions of the fetch that starts, if one does.
    fn plan_in(
        schedule: &mut FetchSchedule,
        window: Window,
        is_backlog: bool,
        candidates: Vec<Candidate>,
        now: Instant,
    ) -> Vec<u32> {
        let planned = schedule.plan(BTreeMap::from([(lane(is_backlog), candidates)]), window, now);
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
    fn a_client_that_frees_160_batches_one_by_one_causes_ten_full_fetches() {
        let (mut schedule, start) = (FetchSchedule::default(), Instant::now());
        let holding: Vec<_> = (0..8).map(|index| Candidate { bytes: 1, ..candidate(index) }).collect();
        assert_eq!(plan(&mut schedule, true, holding.clone(), start).len(), 8);
        schedule.finished(&lane(true));
        let (mut window, mut fetches) = (Window { free: 0, ..EMPTY }, Vec::new());
        for ms in 1..=160 {
            let now = start + Duration::from_millis(ms);
            // A full window that gets room is planned in any case.
            let was_full = window.free == 0;
            window.free += 128 << 10;
            if schedule.take_due(window, now) || was_full {
                let partitions = plan_in(&mut schedule, window, true, holding.clone(), now);
                if !partitions.is_empty() {
                    fetches.push((partitions.len(), std::mem::take(&mut window.free)));
                    schedule.finished(&lane(true));
                }
            }
        }
        assert_eq!(fetches, [(2_usize, 2_usize << 20); 10]);
    }

    #[test]
    fn a_window_that_stays_nearly_full_delays_only_a_backlog_and_only_briefly() {
        let (mut schedule, now) = (FetchSchedule::default(), Instant::now());
        let (window, later) = (Window { free: 1, ..EMPTY }, now + REFILL_AFTER);
        let behind: Vec<_> = (0..3).map(candidate).collect();
        assert_eq!(plan_in(&mut schedule, window, true, behind.clone(), now), [0, 1, 2]);
        schedule.finished(&lane(true));
        assert_eq!(plan_in(&mut schedule, window, false, vec![candidate(9)], now), [9]);
        assert!(plan_in(&mut schedule, window, true, behind.clone(), now).is_empty());
        assert_eq!(schedule.wake_at(), Some(later));
        assert!(!schedule.take_due(window, now));
        assert!(schedule.take_due(window, later));
        assert_eq!(plan_in(&mut schedule, window, true, behind, later), [0, 1, 2]);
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
