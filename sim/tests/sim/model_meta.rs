//! The models change a ledger's record by commands that are reduced to their conditions. Here they and the quorum's state machine get the same
//! commands, chosen at random: both have to refuse the same ones for the same reason, and to end with the same record.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::cast_possible_truncation,
    reason = "a test"
)]

use std::collections::BTreeSet;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_metadata::StateRules;
use tidemill_sim::{
    model::meta::{self, MetaRules},
    partition::quorum::{PARTITION, Quorum, bookie, broker},
};
use tidemill_types::{
    BookieId, EntryId, EntryRange, Epoch, LedgerId, LedgerRecord, SessionId, Version,
    meta::{AcquireItem, Assignment, CloseLedger, Command, CreateLedger, EnsembleChange, Rejection, Reply},
};

const SEEDS: u64 = 500;
const STEPS: usize = 12;
const BOOKIES: u8 = 6;

struct Both {
    quorum: Quorum,
    session: SessionId,
    epoch: Epoch,
    ledger: LedgerId,
    reduced: LedgerRecord,
    rules: MetaRules,
}

impl Both {
    fn new(rules: MetaRules) -> Self {
        let mut quorum = Quorum::new(BOOKIES, StateRules::default());
        let session = quorum.open(0);
        let assigned = Assignment { partition: PARTITION, broker: Some(broker(0)) };
        quorum.lead(Command::Assign(vec![assigned])).unwrap();
        let seen = quorum.partition().unwrap().epoch;
        let acquire = quorum.request(Command::Acquire(vec![AcquireItem { partition: PARTITION, seen }]));
        quorum.apply(session, &acquire).unwrap();
        let epoch = quorum.partition().unwrap().epoch;
        let ensemble = (0..3).map(bookie).collect();
        let ledger = CreateLedger { partition: PARTITION, epoch, ensemble, ack_quorum: 2 };
        let create = quorum.request(Command::CreateLedger(ledger));
        let Reply::Ledger(reduced) = quorum.apply(session, &create).unwrap() else { panic!("no ledger") };
        Self { quorum, session, epoch, ledger: reduced.id, reduced, rules }
    }

    /// The current version, and now and then the one before.
    fn version(&self, chance: &mut StdRng) -> Version {
        Version(self.reduced.version.0 - u64::from(chance.random_range(0..4) == 0))
    }

    /// The last ensemble with somebody else in one place.
    fn replaced(&self, chance: &mut StdRng) -> (Vec<BookieId>, (u8, BookieId)) {
        let mut ensemble = self.reduced.last_fragment().unwrap().ensemble.clone();
        let others: Vec<_> = (0..BOOKIES).map(bookie).filter(|b| !ensemble.contains(b)).collect();
        let place = chance.random_range(0..ensemble.len());
        let old = std::mem::replace(&mut ensemble[place], others[chance.random_range(0..others.len())]);
        (ensemble, (place as u8, old))
    }

    fn send(&mut self, command: Command) -> Result<Reply, Rejection> {
        let request = self.quorum.request(command);
        self.quorum.apply(self.session, &request)
    }

    fn step(&mut self, chance: &mut StdRng) {
        let (ledger, version) = (self.ledger, self.version(chance));
        let first = self.reduced.last_fragment().unwrap().first_entry;
        let (real, reduced) = match chance.random_range(0..10) {
            0 => (
                self.send(Command::StartRecovery { ledger, version }),
                meta::start_recovery(&mut self.reduced, version),
            ),
            1..7 => {
                let (ensemble, replaced) = self.replaced(chance);
                let first_entry = EntryId(first.0 + chance.random_range(0..3));
                let under = under(chance, first_entry.prev());
                let change = EnsembleChange {
                    ledger,
                    version,
                    first_entry,
                    ensemble,
                    replaced: vec![replaced],
                    under,
                };
                let reduced = meta::change(&mut self.reduced, &change, self.rules);
                (self.send(Command::ChangeEnsemble(change)), reduced)
            }
            _ => {
                let writer = chance.random_range(0..2) == 0;
                let last_entry = EntryId(first.0 + chance.random_range(0..3));
                let mut fragments = Vec::new();
                let mut limbo_counts = Vec::new();
                if !writer && chance.random_range(0..2) == 0 {
                    fragments.clone_from(&self.reduced.fragments);
                    let (ensemble, (place, _)) = self.replaced(chance);
                    limbo_counts.push((ensemble[usize::from(place)], 0));
                    fragments.last_mut().unwrap().ensemble = ensemble;
                }
                let close = CloseLedger {
                    ledger,
                    version,
                    last_entry,
                    length: 9,
                    records: 3,
                    fragments,
                    under: under(chance, last_entry),
                    limbo_counts,
                };
                let reduced = meta::close(&mut self.reduced, &close, writer, self.rules);
                (self.send(Command::Close { close, epoch: writer.then_some(self.epoch) }), reduced)
            }
        };
        assert_eq!(real.map(drop), reduced);
        let real = self.quorum.ledger(ledger).unwrap();
        let told = |r: &LedgerRecord| (r.state, r.version, r.last_entry, r.length, r.unchecked);
        assert_eq!(told(real), told(&self.reduced));
        assert_eq!(places(real), places(&self.reduced));
    }
}

fn under(chance: &mut StdRng, end: EntryId) -> Vec<EntryRange> {
    let some = end >= EntryId::FIRST && chance.random_range(0..2) == 0;
    let first = |chance: &mut StdRng| EntryId(chance.random_range(0..=end.0));
    some.then(|| EntryRange { first: first(chance), last: end }).into_iter().collect()
}

/// Per fragment: its start, its members, and which entries are on too few of them. The quorum joins ranges, and cuts off what lies behind the end.
fn places(r: &LedgerRecord) -> Vec<(EntryId, Vec<BookieId>, BTreeSet<i64>)> {
    let end = r.last_entry.map_or(i64::MAX, |e| e.0);
    let of = |u: &EntryRange| u.first.0..=u.last.0.min(end);
    let places = r.fragments.iter();
    places.map(|f| (f.first_entry, f.ensemble.clone(), f.under.iter().flat_map(of).collect())).collect()
}

/// The first seed at which they differ.
fn difference(rules: MetaRules) -> Option<u64> {
    (0..SEEDS).find(|seed| {
        let (mut both, mut chance) = (Both::new(rules), StdRng::seed_from_u64(*seed));
        let run = || (0..STEPS).for_each(|_| both.step(&mut chance));
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(run)).is_err()
    })
}

#[test]
fn the_record_of_the_models_changes_as_the_quorums_does() {
    assert_eq!(difference(MetaRules::default()), None);
}

#[test]
fn a_condition_that_only_one_of_them_has_is_seen() {
    let all = MetaRules::default();
    for rules in [MetaRules { conditional_close: false, ..all }, MetaRules { under_lists: false, ..all }] {
        assert!(difference(rules).is_some(), "{rules:?}");
    }
}
