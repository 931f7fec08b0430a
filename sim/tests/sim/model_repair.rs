//! The models of repair change a ledger's record by commands that are reduced to their conditions. Here they and the quorum's state machine
//! get the same commands, chosen at random, while bookies die, go through limbo, are drained and given up: both have to take and to refuse the
//! same ones, and to end with the same record.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test")]

use std::mem::discriminant;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_metadata::StateRules;
use tidemill_sim::{
    partition::quorum::{PARTITION, Quorum, bookie, broker},
    repair::{
        Disk,
        meta::{self, WorldRules},
    },
};
use tidemill_types::{
    BookieId, BookieState, EntryId, LedgerId, LedgerRecord, SessionId, Version,
    meta::{
        AcquireItem, Assignment, CloseLedger, Command, CreateLedger, FinishRepair, Rejection, RepairOutcome,
        Reply, StartRepair,
    },
};

const SEEDS: u64 = 500;
const STEPS: usize = 40;
const BOOKIES: u8 = 6;

struct Both {
    quorum: Quorum,
    ledger: LedgerId,
    reduced: LedgerRecord,
    rules: WorldRules,
}

impl Both {
    /// A ledger of three copies that its recoverer closed: nobody knows yet whether all of them are whole.
    fn new(rules: WorldRules) -> Self {
        let mut quorum = Quorum::new(BOOKIES, StateRules::default());
        let session = quorum.open(0);
        let assigned = Assignment { partition: PARTITION, broker: Some(broker(0)) };
        quorum.lead(Command::Assign(vec![assigned])).unwrap();
        let seen = quorum.partition().unwrap().epoch;
        let mut send = |session: SessionId, command| {
            let request = quorum.request(command);
            quorum.apply(session, &request).unwrap()
        };
        send(session, Command::Acquire(vec![AcquireItem { partition: PARTITION, seen }]));
        let epoch = quorum.partition().unwrap().epoch;
        let mut send = |command| {
            let request = quorum.request(command);
            match quorum.apply(session, &request).unwrap() {
                Reply::Ledger(record) => record,
                other => panic!("{other:?}"),
            }
        };
        let ensemble = (0..3).map(bookie).collect();
        let open = send(Command::CreateLedger(CreateLedger {
            partition: PARTITION,
            epoch,
            ensemble,
            ack_quorum: 2,
        }));
        let recovering = send(Command::StartRecovery { ledger: open.id, version: open.version });
        let close = CloseLedger {
            ledger: open.id,
            version: recovering.version,
            last_entry: EntryId(2),
            length: 9,
            records: 3,
            fragments: Vec::new(),
            under: Vec::new(),
            limbo_counts: Vec::new(),
        };
        let reduced = send(Command::Close { close, epoch: None });
        assert!(reduced.unchecked);
        Self { quorum, ledger: reduced.id, reduced, rules }
    }

    /// The bookies as the model knows them: what the quorum says of each, without copies.
    fn disks(&self) -> Vec<Disk> {
        let of = |n| self.quorum.state().member(bookie(n)).unwrap();
        (0..BOOKIES)
            .map(of)
            .map(|m| Disk {
                copies: Vec::new(),
                state: m.state,
                limbo_count: m.limbo_count,
                away: None,
                collecting: false,
            })
            .collect()
    }

    /// Something happens to a bookie, if it can.
    fn disturb(&mut self, chance: &mut StdRng) {
        let n = chance.random_range(0..BOOKIES);
        let set = |state| Command::SetMemberState { member: bookie(n), state, restarting: false };
        // Refused, nothing changes; the next step is as good.
        let _refused = match chance.random_range(0..6) {
            0 => self.quorum.kill(n) && self.quorum.boot(n, true).is_err(),
            1 => self.quorum.kill(n) && self.quorum.lead(set(BookieState::Lost)).is_err(),
            2 => self.quorum.lead(set(BookieState::Draining)).is_err(),
            3 => self.quorum.lead(set(BookieState::Ro)).is_err(),
            4 => self.quorum.boot(n, false).is_err(),
            _ => self.quorum.lead(set(BookieState::Rw)).is_err(),
        };
    }

    fn step(&mut self, chance: &mut StdRng) {
        if chance.random_range(0..3) == 0 {
            self.disturb(chance);
        }
        let (ledger, disks) = (self.ledger, self.disks());
        let version = Version(self.reduced.version.0 - u64::from(chance.random_range(0..6) == 0));
        let target = match &self.reduced.repair {
            Some(repair) if chance.random_range(0..6) > 0 => repair.target,
            _ => bookie(chance.random_range(0..BOOKIES)),
        };
        match (chance.random_range(0..8), &self.reduced.repair) {
            (0, _) => {
                let real = self.quorum.lead(Command::MarkChecked { ledger, version });
                assert_eq!(real.is_ok(), meta::mark_checked(&mut self.reduced, version));
            }
            (1, _) | (_, None) => {
                let limbo_count = self.quorum.state().member(target).unwrap().limbo_count
                    + u32::from(chance.random_range(0..6) == 0);
                let start = StartRepair { ledger, version, target, limbo_count, worker: target };
                let real = self.quorum.lead(Command::StartRepair(start));
                let reduced = meta::start(&mut self.reduced, &disks, version, target, limbo_count);
                assert_eq!(real.is_ok(), reduced, "{start:?}: {real:?}");
            }
            _ => {
                let end = FinishRepair { ledger, version, target, outcome: self.outcome(chance) };
                let real = self.quorum.lead(Command::FinishRepair(end.clone()));
                let reduced = meta::finish(&mut self.reduced, &disks, &end, self.rules);
                assert_eq!(kind(real.map(drop)), kind(reduced), "{end:?}");
            }
        }
        let told = |r: &LedgerRecord| {
            let repair = r.repair.as_ref().map(|p| (p.target, p.limbo_count, p.worker));
            (
                r.version,
                r.unchecked,
                repair,
                r.fragments.iter().map(|f| f.ensemble.clone()).collect::<Vec<_>>(),
            )
        };
        assert_eq!(told(self.quorum.ledger(ledger).unwrap()), told(&self.reduced));
    }

    fn outcome(&self, chance: &mut StdRng) -> RepairOutcome {
        let fragments = vec![EntryId::FIRST];
        let members: &[BookieId] = &self.reduced.last_fragment().unwrap().ensemble;
        match chance.random_range(0..5) {
            0 => RepairOutcome::Abandoned,
            1 => RepairOutcome::Filled,
            2 => RepairOutcome::Grown { fragments },
            _ => RepairOutcome::Replaced { from: members[chance.random_range(0..members.len())], fragments },
        }
    }
}

/// Taken, or refused for which kind of reason: that is what a repairer goes by.
fn kind(outcome: Result<(), Rejection>) -> Result<(), std::mem::Discriminant<Rejection>> {
    outcome.map_err(|refused| discriminant(&refused))
}

/// The first seed at which they differ.
fn difference(rules: WorldRules) -> Option<u64> {
    (0..SEEDS).find(|seed| {
        let (mut both, mut chance) = (Both::new(rules), StdRng::seed_from_u64(*seed));
        let run = || (0..STEPS).for_each(|_| both.step(&mut chance));
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(run)).is_err()
    })
}

#[test]
fn the_commands_of_repair_in_the_models_are_those_of_the_quorum() {
    assert_eq!(difference(WorldRules::default()), None);
}

#[test]
fn a_condition_of_repair_that_only_one_of_them_has_is_seen() {
    let all = WorldRules::default();
    for rules in [
        WorldRules { limbo_count: false, ..all },
        WorldRules { version: false, ..all },
        WorldRules { swap_keeps_marks: false, ..all },
    ] {
        assert!(difference(rules).is_some(), "{rules:?}");
    }
}
