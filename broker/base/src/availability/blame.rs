//! Decides from probes whether this broker is the reason why its writes do not finish. Pure.

use std::time::Duration;

use tidemill_ledger::core::path::Path;
use tidemill_runtime::quarantine::{Policy, Quarantine};

/// The broker is stalled once this many more rounds have found it at fault than have cleared it.
const ROUNDS_TO_STALL: u32 = 3;
/// The time that one round counts for, however long it took.
const ROUND: Duration = Duration::from_secs(5);
/// It returns after four consecutive rounds that clear it. If its load was the cause, the probes succeed as soon as it has none.
const QUARANTINE: Policy =
    Policy { wait: ROUND.saturating_mul(4), max_doublings: 4, forget_after: Duration::from_mins(10) };

/// What one round knows about one bookie.
#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence {
    /// The result of this broker's probe.
    pub(super) path: Path,
    /// Whether one of its writes to the bookie is overdue.
    pub(super) is_overdue: bool,
    /// Whether another broker works with the bookie promptly. `None` if no other broker has responded.
    pub(super) works_for_peer: Option<bool>,
}

/// The result of one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Round {
    /// It fails on so many bookies that it cannot write, and the cause is its own.
    AtFault,
    /// It can write, or the other brokers are no better off.
    Cleared,
    /// It may be at fault, but no other broker has responded.
    Unclear,
}

/// Turns rounds into a state that changes slowly.
#[derive(Debug, Default)]
pub(super) struct Blame {
    /// Rounds towards a stall.
    suspicion: u32,
    /// Advances by one [`ROUND`] at a time.
    clock: Duration,
    quarantine: Quarantine,
}

impl Blame {
    /// Whether other brokers should have its partitions.
    pub(super) fn is_stalled(&self) -> bool {
        self.quarantine.is_out()
    }

    /// Whether the next round must probe in full.
    pub(super) fn has_suspicion(&self) -> bool {
        self.is_stalled() || self.suspicion > 0
    }

    /// Whether this broker is the reason why it cannot use a bookie.
    pub(super) fn is_at_fault(&self, evidence: Evidence) -> bool {
        match evidence.path {
            // If writes are overdue nevertheless, the bookie's disk is slow for every broker.
            Path::Prompt => false,
            // These may be overload, so writes must suffer and another broker must do better.
            Path::Slow | Path::Silent if !self.is_stalled() => {
                evidence.is_overdue && evidence.works_for_peer == Some(true)
            }
            // The same loss may keep the other brokers' responses away. A stalled broker has no writes to go by.
            Path::Slow | Path::Silent | Path::LosesLargePackets => evidence.works_for_peer != Some(false),
        }
    }

    pub(super) fn step(&mut self, round: Round) {
        // A round without a result does not shorten the wait.
        if round != Round::Unclear || !self.is_stalled() {
            self.clock += ROUND;
        }
        match round {
            Round::AtFault if self.is_stalled() => self.quarantine.start_wait(QUARANTINE, self.clock),
            Round::AtFault => self.suspicion += 1,
            Round::Cleared => self.suspicion = self.suspicion.saturating_sub(1),
            Round::Unclear => {}
        }
        if self.suspicion >= ROUNDS_TO_STALL {
            self.suspicion = 0;
            self.quarantine.fail(QUARANTINE, self.clock);
            self.quarantine.start_wait(QUARANTINE, self.clock);
        }
        self.quarantine.release(self.clock);
    }
}

#[cfg(test)]
mod tests {
    use super::{Round::*, *};

    /// With a peer that does better, one that does not, and none.
    fn at_fault(is_stalled: bool, path: Path, is_overdue: bool) -> [bool; 3] {
        let mut blame = Blame::default();
        while blame.is_stalled() != is_stalled {
            blame.step(AtFault);
        }
        [Some(true), Some(false), None]
            .map(|works_for_peer| blame.is_at_fault(Evidence { path, is_overdue, works_for_peer }))
    }

    #[test]
    fn slow_disks_and_shared_overload_are_not_the_brokers_fault() {
        assert_eq!(at_fault(false, Path::Prompt, true), [false; 3]);
        for path in [Path::Slow, Path::Silent] {
            assert_eq!(at_fault(false, path, false), [false; 3], "its writes finish");
            assert_eq!(at_fault(false, path, true), [true, false, false]);
        }
    }

    #[test]
    fn lost_large_packets_count_without_writes_unless_the_peers_lose_them_too() {
        assert_eq!(at_fault(false, Path::LosesLargePackets, false), [true, false, true]);
    }

    #[test]
    fn a_stalled_broker_is_not_cleared_by_having_nothing_to_write() {
        assert_eq!(at_fault(true, Path::Slow, false), [true, false, true]);
        assert_eq!(at_fault(true, Path::Prompt, false), [false; 3]);
    }

    #[test]
    fn lucky_rounds_neither_hide_a_stall_nor_end_it() {
        let mut blame = Blame::default();
        let mut after = |rounds: &[Round]| {
            for round in rounds {
                blame.step(*round);
            }
            blame.is_stalled()
        };
        assert!(!after(&[AtFault, AtFault, Cleared, Unclear, AtFault]));
        assert!(after(&[AtFault]));
        assert!(after(&[Cleared, Cleared, Cleared, AtFault, Cleared, Cleared, Cleared]));
        assert!(!after(&[Cleared]));
    }

    #[test]
    fn each_further_stall_doubles_the_return_until_a_quiet_time() {
        let mut blame = Blame::default();
        let rounds_to_return = |quiet_rounds: usize| {
            for round in std::iter::repeat_n(Cleared, quiet_rounds).chain([AtFault; 3]) {
                blame.step(round);
            }
            let mut rounds = 0;
            while blame.is_stalled() {
                blame.step(Cleared);
                rounds += 1;
            }
            rounds
        };
        assert_eq!([0, 0, 100, 0, 0, 0, 130].map(rounds_to_return), [4, 8, 16, 32, 64, 64, 4]);
    }
}
