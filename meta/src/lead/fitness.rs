//! Which brokers cannot write, and how long one that keeps failing waits for partitions. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_runtime::quarantine::{Policy, Quarantine};
use tidemill_types::MemberId;

/// For this long, another broker must be able to write while one cannot. Brokers notice the start and the end of the same fault of
/// the bookies at different times, and that must not move partitions.
const CONFIRM_AFTER: Duration = Duration::from_secs(3);
/// When more than two brokers cannot write, the cause is probably overload, which moving their partitions would make worse. So each
/// further one adds this much, up to [`MAX_CONFIRM_AFTER`].
const CONFIRM_PER_BROKER: Duration = Duration::from_secs(2);
const MAX_CONFIRM_AFTER: Duration = Duration::from_secs(30);

/// The brokers that the planner avoids as long as there are others.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Unfit {
    /// They cannot write, and another broker can.
    pub(crate) unable: BTreeSet<MemberId>,
    /// They have failed repeatedly, and get no partitions before this time.
    pub(crate) held_until: BTreeMap<MemberId, Duration>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    /// The first and the last of the consecutive renewals that said that the broker can write.
    could_write: Option<(Duration, Duration)>,
    /// The first of the consecutive renewals that said that it cannot.
    cannot_write_since: Option<Duration>,
    is_unable: bool,
    quarantine: Quarantine,
}

impl Record {
    fn fail(&mut self, policy: Policy, now: Duration) {
        // The planner ends a wait by itself, so the broker has been in use since then.
        if let Some(until) = self.quarantine.waits_until() {
            self.quarantine.release(until.min(now));
        }
        self.quarantine.fail(policy, now);
    }
}

/// What the leader knows about each broker's ability to serve. It is not replicated.
#[derive(Debug)]
pub(crate) struct Fitness {
    policy: Policy,
    brokers: BTreeMap<MemberId, Record>,
}

impl Fitness {
    /// `settle` is the wait of any broker that has just started.
    pub(crate) fn new(settle: Duration) -> Self {
        let policy = Policy { wait: settle, max_doublings: 6, forget_after: Duration::from_mins(5) };
        Self { policy, brokers: BTreeMap::new() }
    }

    /// Forgets everything, for a new term.
    pub(crate) fn clear(&mut self) {
        self.brokers.clear();
    }

    /// Records a broker's renewal. Returns whether the plan may have to change.
    pub(crate) fn renewed(&mut self, broker: MemberId, can_write: bool, now: Duration) -> bool {
        let mut record = self.brokers.get(&broker).copied().unwrap_or_default();
        let changed = if can_write {
            self.can_write(broker, &mut record, now)
        } else {
            self.cannot_write(broker, &mut record, now)
        };
        self.brokers.insert(broker, record);
        changed
    }

    fn can_write(&self, broker: MemberId, record: &mut Record, now: Duration) -> bool {
        record.could_write = Some((record.could_write.map_or(now, |(first, _)| first), now));
        (record.cannot_write_since, record.is_unable) = (None, false);
        if !record.quarantine.is_failing() {
            return false;
        }
        record.quarantine.start_wait(self.policy, now);
        let failures = record.quarantine.failures();
        if failures > 1 {
            let wait = record.quarantine.waits_until().unwrap_or(now).saturating_sub(now);
            tracing::warn!(member = %broker, failures, ?wait, "a broker keeps failing; it waits before it gets partitions");
        }
        true
    }

    fn cannot_write(&self, broker: MemberId, record: &mut Record, now: Duration) -> bool {
        record.could_write = None;
        let since = *record.cannot_write_since.get_or_insert(now);
        let confirm_after = self.confirm_after(broker);
        let can_write = |other: &Record| {
            other.could_write.is_some_and(|(first, last)| last >= since.max(first) + confirm_after)
        };
        if record.is_unable || !self.brokers.values().any(can_write) {
            return false;
        }
        tracing::warn!(member = %broker, "a broker cannot write, and others can; moving its partitions");
        record.is_unable = true;
        record.fail(self.policy, now);
        true
    }

    /// How long `broker` must be unable to write while another one can.
    fn confirm_after(&self, broker: MemberId) -> Duration {
        let others =
            self.brokers.iter().filter(|(id, other)| **id != broker && other.cannot_write_since.is_some());
        let further = u32::try_from(others.count().saturating_sub(1)).unwrap_or(u32::MAX);
        CONFIRM_PER_BROKER.saturating_mul(further).saturating_add(CONFIRM_AFTER).min(MAX_CONFIRM_AFTER)
    }

    /// A member's session has expired, or its process is gone. An orderly stop causes neither.
    pub(crate) fn failed(&mut self, member: MemberId, now: Duration) {
        if let Some(record) = self.brokers.get_mut(&member) {
            (record.could_write, record.cannot_write_since, record.is_unable) = (None, None, false);
            record.fail(self.policy, now);
        }
    }

    /// The input of the next plan. Brokers that are no longer members are forgotten.
    pub(crate) fn unfit(&mut self, is_member: impl Fn(MemberId) -> bool) -> Unfit {
        self.brokers.retain(|id, _| is_member(*id));
        let repeated = self.brokers.iter().filter(|(_, record)| record.quarantine.failures() > 1);
        Unfit {
            unable: self.brokers.iter().filter(|(_, record)| record.is_unable).map(|(id, _)| *id).collect(),
            held_until: repeated
                .filter_map(|(id, record)| Some((*id, record.quarantine.waits_until()?)))
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: MemberId = MemberId(uuid::Uuid::from_u128(1));
    const B: MemberId = MemberId(uuid::Uuid::from_u128(2));

    fn secs(n: u64) -> Duration {
        Duration::from_secs(n)
    }

    fn two_brokers() -> Fitness {
        let mut fitness = Fitness::new(secs(2));
        assert!(!fitness.renewed(A, true, secs(0)) && !fitness.renewed(B, true, secs(0)));
        fitness
    }

    /// Lets `A` fail and renew at `at`, and returns how many seconds it is held.
    fn wait_after_failure(fitness: &mut Fitness, at: u64) -> Option<u64> {
        fitness.failed(A, secs(at));
        assert!(fitness.renewed(A, true, secs(at)));
        fitness.unfit(|_| true).held_until.get(&A).map(|until| until.as_secs() - at)
    }

    #[test]
    fn a_broker_is_unable_while_another_can_write_and_until_it_can_again() {
        let mut fitness = two_brokers();
        for at in 1..4 {
            assert!(!fitness.renewed(B, true, secs(at)) && !fitness.renewed(A, false, secs(at)), "{at}");
        }
        assert!(!fitness.renewed(B, true, secs(4)));
        assert!(fitness.renewed(A, false, secs(4)) && !fitness.renewed(A, false, secs(5)));
        assert_eq!(fitness.unfit(|_| true).unable, BTreeSet::from([A]));
        assert!(fitness.renewed(A, true, secs(6)));
        assert_eq!(fitness.unfit(|_| true), Unfit::default());
    }

    #[test]
    fn nobody_is_unable_if_all_notice_the_same_fault_at_different_times() {
        let mut fitness = two_brokers();
        for at in 1..60 {
            assert!(!fitness.renewed(B, at < 4, secs(at)) && !fitness.renewed(A, false, secs(at)), "{at}");
        }
        // They also recover at different times.
        assert!(!fitness.renewed(B, true, secs(60)) && !fitness.renewed(A, false, secs(61)));
        assert!(!fitness.renewed(B, true, secs(62)) && !fitness.renewed(A, false, secs(62)));
        assert!(!fitness.renewed(A, true, secs(63)));
        assert_eq!(fitness.unfit(|_| true), Unfit::default());
    }

    #[test]
    fn the_more_brokers_cannot_write_the_longer_they_keep_their_partitions() {
        let first_move = |blocked: u128| {
            let mut fitness = two_brokers();
            (0..100).find(|at| {
                fitness.renewed(B, true, secs(*at));
                let moves = (0..blocked)
                    .filter(|n| fitness.renewed(MemberId(uuid::Uuid::from_u128(10 + n)), false, secs(*at)));
                moves.count() > 0
            })
        };
        assert_eq!([1, 2, 3, 10, 60].map(first_move), [3, 3, 5, 19, 30].map(Some));
    }

    #[test]
    fn a_broker_that_has_stopped_renewing_is_no_alternative() {
        let mut fitness = two_brokers();
        assert!((1..60).all(|at| !fitness.renewed(A, false, secs(at))));
    }

    #[test]
    fn the_wait_doubles_up_to_a_limit_and_starts_again_after_a_quiet_time() {
        let mut fitness = two_brokers();
        let waits: Vec<_> = (1..=8).map(|n| wait_after_failure(&mut fitness, 10 * n)).collect();
        assert_eq!(waits, [None, Some(4), Some(8), Some(16), Some(32), Some(64), Some(128), Some(128)]);
        assert_eq!(wait_after_failure(&mut fitness, 80 + 128 + 300), None);
    }

    #[test]
    fn a_crash_and_the_expiry_of_its_session_are_one_failure() {
        let mut fitness = two_brokers();
        fitness.failed(A, secs(1));
        assert_eq!(wait_after_failure(&mut fitness, 4), None);
        assert_eq!(wait_after_failure(&mut fitness, 9), Some(4));
        assert_eq!(fitness.unfit(|id| id != A), Unfit::default());
    }
}
