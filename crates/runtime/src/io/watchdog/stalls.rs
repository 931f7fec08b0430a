//! Decides when a disk has stalled, and when it has recovered. Pure: all times are seconds that come in as values.

use std::time::Duration;

use tidemill_types::disk::DiskCondition;

use crate::quarantine::{Policy, Quarantine};

/// An operation that has waited this long is a stall. A sync on an overloaded network volume can take several seconds.
pub(super) const STALL_SECONDS: u64 = 20;
/// When all disks hang together, each of them has waited this long before the first one stalls, even if it was idle.
const SLOW_SECONDS: u64 = 10;
/// A disk works again after this long without a slow operation.
const CALM_SECONDS: u64 = 20;
const QUARANTINE: Policy = Policy {
    wait: Duration::from_secs(CALM_SECONDS),
    max_doublings: 4,
    forget_after: Duration::from_mins(10),
};

/// The recent history of a member's disks.
#[derive(Debug, Default)]
pub(super) struct Stalls {
    condition: DiskCondition,
    last_slow: Option<u64>,
    quarantine: Quarantine,
}

impl Stalls {
    pub(super) fn condition(&self) -> DiskCondition {
        self.condition
    }

    /// `waited` is the age of the oldest operation that has not returned.
    pub(super) fn step(&mut self, waited: u64, now: u64) {
        let (is_slow, time) = (waited >= SLOW_SECONDS, Duration::from_secs(now));
        if waited >= STALL_SECONDS && !self.quarantine.is_out() {
            self.quarantine.fail(QUARANTINE, time);
        }
        if is_slow {
            self.last_slow = Some(now);
            self.quarantine.start_wait(QUARANTINE, time);
        }
        self.quarantine.release(time);
        self.condition = match (self.quarantine.is_out(), is_slow) {
            (true, true) => DiskCondition::Stalled,
            (true, false) => DiskCondition::Recovering,
            (false, _) if self.last_slow.is_none_or(|at| now - at >= CALM_SECONDS) => DiskCondition::Working,
            (false, _) => DiskCondition::Slow,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Disk {
        stalls: Stalls,
        now: u64,
    }

    impl Disk {
        fn step(&mut self, waited: u64) -> DiskCondition {
            self.now += 1;
            self.stalls.step(waited, self.now);
            self.stalls.condition()
        }

        /// The condition in each second of one operation.
        fn hang(&mut self, seconds: u64) -> Vec<DiskCondition> {
            (1..=seconds).map(|waited| self.step(waited)).collect()
        }

        fn seconds_until_working(&mut self) -> u64 {
            (1..1_000).find(|_| self.step(0) == DiskCondition::Working).unwrap()
        }
    }

    #[test]
    fn a_disk_is_slow_before_it_stalls_and_recovers_by_itself() {
        use DiskCondition::{Recovering, Slow, Stalled, Working};
        let mut disk = Disk::default();
        assert_eq!(disk.hang(25), [vec![Working; 9], vec![Slow; 10], vec![Stalled; 6]].concat());
        assert_eq!(disk.step(0), Recovering);
        assert_eq!(disk.seconds_until_working(), 19);
    }

    #[test]
    fn a_disk_that_finishes_every_operation_slowly_is_neither_sick_nor_working() {
        let mut disk = Disk::default();
        disk.hang(19);
        assert!((0..50).flat_map(|_| disk.hang(19)).all(|condition| condition == DiskCondition::Slow));
    }

    #[test]
    fn a_disk_that_returns_only_briefly_stays_sick() {
        let mut disk = Disk::default();
        disk.hang(20);
        for _ in 0..50 {
            assert!((0..10).all(|_| disk.step(0).is_sick()));
            assert!(disk.hang(12).into_iter().all(DiskCondition::is_sick));
        }
    }

    #[test]
    fn each_further_stall_doubles_the_recovery_until_a_quiet_time() {
        let mut disk = Disk::default();
        let recovery_after = |quiet_seconds: u64| {
            assert!((0..quiet_seconds).all(|_| disk.step(0) == DiskCondition::Working));
            disk.hang(20);
            disk.seconds_until_working()
        };
        assert_eq!([0, 0, 60, 0, 0, 0, 600].map(recovery_after), [20, 40, 80, 160, 320, 320, 20]);
    }
}
