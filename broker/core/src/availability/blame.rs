//! Decides from probes whether this broker is the reason why its writes do not finish. Pure.

use tidemill_ledger::core::path::Path;

/// The broker is stalled once this many more rounds have found it at fault than have cleared it.
const ROUNDS_TO_STALL: u32 = 3;
/// It returns after this many consecutive rounds that clear it.
const ROUNDS_TO_RETURN: u32 = 4;
/// Each further stall doubles that, at most this often. If its load was the cause, the probes succeed as soon as it has none.
const MAX_DOUBLINGS: u32 = 4;
/// Earlier stalls are forgotten after this many rounds without one, which take ten minutes.
const ROUNDS_TO_FORGET: u32 = 120;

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
    is_stalled: bool,
    /// Rounds towards the other state.
    rounds: u32,
    /// Its recent stalls that have ended, and the rounds until they are forgotten.
    stalls: u32,
    forgets_in: u32,
}

impl Blame {
    /// Whether other brokers should have its partitions.
    pub(super) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Whether the next round must probe in full.
    pub(super) fn has_suspicion(&self) -> bool {
        self.is_stalled || self.rounds > 0
    }

    /// Whether this broker is the reason why it cannot use a bookie.
    pub(super) fn is_at_fault(&self, evidence: Evidence) -> bool {
        match evidence.path {
            // If writes are overdue nevertheless, the bookie's disk is slow for every broker.
            Path::Prompt => false,
            // These may be overload, so writes must suffer and another broker must do better.
            Path::Slow | Path::Silent if !self.is_stalled => {
                evidence.is_overdue && evidence.works_for_peer == Some(true)
            }
            // The same loss may keep the other brokers' responses away. A stalled broker has no writes to go by.
            Path::Slow | Path::Silent | Path::LosesLargePackets => evidence.works_for_peer != Some(false),
        }
    }

    pub(super) fn step(&mut self, round: Round) {
        self.rounds = match (round, self.is_stalled) {
            (Round::Unclear, _) => self.rounds,
            (Round::AtFault, false) | (Round::Cleared, true) => self.rounds + 1,
            (Round::Cleared, false) => self.rounds.saturating_sub(1),
            (Round::AtFault, true) => 0,
        };
        if self.is_stalled {
            if self.rounds >= ROUNDS_TO_RETURN << self.stalls {
                let stalls = (self.stalls + 1).min(MAX_DOUBLINGS);
                *self = Self { is_stalled: false, rounds: 0, stalls, forgets_in: ROUNDS_TO_FORGET };
            }
        } else if self.rounds >= ROUNDS_TO_STALL {
            (self.is_stalled, self.rounds) = (true, 0);
        } else if self.forgets_in > 0 {
            self.forgets_in -= 1;
        } else {
            self.stalls = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Round::*, *};

    /// With a peer that does better, one that does not, and none.
    fn at_fault(is_stalled: bool, path: Path, is_overdue: bool) -> [bool; 3] {
        let blame = Blame { is_stalled, ..Blame::default() };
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
