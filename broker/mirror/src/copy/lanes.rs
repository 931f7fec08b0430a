//! Divides the partitions that can be fetched among requests.
//!
//! Each source broker has two lanes, each with one request in flight. Partitions that got records lately share the busy lane, so
//! that its frequent requests do not list the idle ones. Those wait in one long poll. Fetch sessions would do the same, but not
//! every source has them.

use std::{collections::BTreeMap, time::Duration};

/// The most partitions in one request.
pub(super) const MAX_PARTITIONS: usize = 5_000;
/// A partition without records for this long is idle.
pub(super) const IDLE_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lane {
    pub(super) leader: i32,
    pub(super) is_idle: bool,
}

impl Lane {
    /// How long the source may wait for records. A partition that joins the lane waits as long, so it is shorter if one is due.
    fn max_wait(self, has_others: bool) -> Duration {
        Duration::from_millis(match (self.is_idle, has_others) {
            (true, false) => 1_000,
            (true, true) => 400,
            (false, false) => 200,
            (false, true) => 20,
        })
    }
}

/// A partition whose lane is free.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    /// Its place in the caller's list.
    pub(super) place: usize,
    pub(super) lane: Lane,
    /// The most partitions that its request may have.
    pub(super) limit: usize,
    /// It has to wait for its own writes.
    pub(super) is_backlogged: bool,
}

/// The next request of a lane.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) lane: Lane,
    pub(super) places: Vec<usize>,
    pub(super) max_wait: Duration,
}

/// One request for each lane, with its candidates in their order. Those with the lowest limit go first.
pub(super) fn plan(candidates: &[Candidate]) -> Vec<Plan> {
    let mut lanes: BTreeMap<Lane, Vec<&Candidate>> = BTreeMap::new();
    for candidate in candidates {
        lanes.entry(candidate.lane).or_default().push(candidate);
    }
    let plan = |(lane, all): (Lane, Vec<&Candidate>)| {
        let ready = all.iter().filter(|c| !c.is_backlogged);
        let limit = ready.clone().map(|c| c.limit).min()?;
        let places: Vec<usize> = ready.filter(|c| c.limit == limit).map(|c| c.place).take(limit).collect();
        Some(Plan { lane, max_wait: lane.max_wait(places.len() < all.len()), places })
    };
    lanes.into_iter().filter_map(plan).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The places and the wait in ms of each request, for candidates of a leader, an idleness, a limit and a backlog.
    fn planned(candidates: &[(i32, bool, usize, bool)]) -> Vec<(Vec<usize>, u128)> {
        let candidate =
            |(place, &(leader, is_idle, limit, is_backlogged)): (usize, &(i32, bool, usize, bool))| {
                Candidate { place, lane: Lane { leader, is_idle }, limit, is_backlogged }
            };
        let candidates: Vec<_> = candidates.iter().enumerate().map(candidate).collect();
        plan(&candidates).into_iter().map(|plan| (plan.places, plan.max_wait.as_millis())).collect()
    }

    #[test]
    fn idle_partitions_are_not_listed_in_the_requests_of_busy_ones() {
        let found =
            planned(&[(1, true, 9, false), (1, false, 9, false), (2, false, 9, false), (1, true, 9, false)]);
        assert_eq!(found, [(vec![1], 200), (vec![0, 3], 1_000), (vec![2], 200)]);
    }

    #[test]
    fn a_request_is_short_while_others_wait_for_its_lane() {
        assert_eq!(
            planned(&[(1, false, 9, true), (1, false, 9, false), (2, false, 9, true)]),
            [(vec![1], 20)]
        );
        assert_eq!(
            planned(&[(1, false, 9, false), (1, false, 1, false), (1, false, 1, false)]),
            [(vec![1], 20)]
        );
    }
}
