//! The state, what can happen in it, and what must hold.

use std::collections::BTreeSet;

use tidemill_types::{LedgerId, LedgerState};

use super::{
    PartitionScope,
    owner::{Open, Owner},
    parts::{Acked, Left, Sent, Store},
    quorum::{PARTITION, Quorum, broker},
    rewrites,
    seen::Seen,
    steps, words,
};
use crate::{
    explore::Model,
    hash::{Part, Print},
};

/// The model.
#[derive(Clone, Debug)]
pub struct PartitionModel(pub PartitionScope);

/// A state.
#[derive(Clone, Debug)]
pub struct World {
    pub(super) quorum: Part<Quorum>,
    pub(super) owners: Vec<Part<Owner>>,
    /// By id, from 1 on.
    pub(super) stores: Vec<Part<Store>>,
    pub(super) sent: Vec<Part<Sent>>,
    /// Acknowledged by an owner, in order, whether the client heard of it or not.
    pub(super) acked: Vec<Acked>,
    /// What a reader may have got from an owner, acknowledged or found by a recovery.
    pub(super) served: Vec<Acked>,
    /// The client was told that these are not written.
    pub(super) denied: Vec<i32>,
    /// The batch that the client writes now.
    pub(super) next: i32,
    pub(super) left: Left,
    /// What an owner said that it must not say.
    pub(super) wrong: Option<String>,
}

/// A step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// The quorum ends the session of a broker, which does not hear of it.
    Expire(u8),
    /// The broker hears that its session is over and opens another one.
    Reopen(u8),
    /// The broker asks for the partition.
    Acquire(u8),
    /// The n-th command arrives.
    Deliver(usize),
    /// It arrives, and will arrive again.
    Duplicate(usize),
    /// Its sender does not learn what becomes of it.
    Lose(usize),
    /// The sender reads the record: it knows by that, or sends the same command again.
    Settle(u8),
    /// After an `Append` of unknown outcome: another ledger instead.
    Another(u8),
    /// A new owner fences the last ledger and takes it over, or finds it closed and serves.
    TakeOver(u8),
    /// An owner without an open ledger creates one.
    Open(u8),
    /// The client hands its batch to an owner.
    Hand(u8),
    /// What the owner has handed to its ledger is durable; `true`: the client hears of the acknowledgement.
    Store(u8, bool),
    /// The owner creates the ledger that it will need next.
    Create(u8),
    /// The owner writes the `index` entry, and then nothing more before its close is settled.
    Index(u8),
    /// The owner replaces a bookie of its ledger.
    Change(u8),
    /// The auditor recovers a ledger whose owner lives.
    Fence(LedgerId),
    /// The owner rolls.
    Roll(u8),
    /// The owner closes its ledger.
    Close(u8),
    /// Somebody asks an owner about the end.
    Ask(u8),
    /// An owner without a valid session proves that it is one.
    Prove(u8),
    /// It takes its close for done.
    Hasten(u8),
    /// An owner moves the log start by one offset.
    Truncate(u8),
    /// An owner writes one ledger for several, and sends the swap.
    Merge(u8),
    /// An owner writes its first ledger again without the batches before the log start, and sends the swap.
    Erase(u8),
    /// The auditor removes a ledger.
    Remove(LedgerId),
    /// Bookies collect a ledger that does not exist any more.
    Collect(LedgerId),
}

impl World {
    pub(super) fn store(&self, id: LedgerId) -> Option<&Part<Store>> {
        self.stores.get(usize::try_from(id.0).ok()?.checked_sub(1)?)
    }

    pub(super) fn store_mut(&mut self, id: LedgerId) -> Option<&mut Part<Store>> {
        self.stores.get_mut(usize::try_from(id.0).ok()?.checked_sub(1)?)
    }

    /// Readers get whatever lies below the end that an owner in office knows.
    fn serve(&mut self, early: bool) {
        let end = |o: &Owner| o.end + i64::from(early && o.open.as_ref().is_some_and(|l| l.stored));
        let office = |(n, o): (u8, &Part<Owner>)| (o.serving && holds(&self.quorum, n, o)).then(|| end(o));
        let Some(end) = (0u8..).zip(&self.owners).filter_map(office).max() else { return };
        for (offset, batch) in self.log() {
            let one = Acked { batch, offset };
            if offset < end && !self.served.contains(&one) {
                self.served.push(one);
            }
        }
    }

    /// What can be seen of it from outside.
    #[must_use]
    pub fn seen(&self) -> Seen {
        let acked = self.acked.iter().map(|a| (a.batch, a.offset)).collect();
        Seen::of(self.quorum.state(), PARTITION, acked)
    }

    /// The log as a reader sees it: offset and sequence.
    fn log(&self) -> Vec<(i64, i32)> {
        let mut out = Vec::new();
        for e in self.quorum.partition().map(|p| p.chain.as_slice()).unwrap_or_default() {
            let end = self.quorum.ledger(e.ledger).map_or(Some(0), |l| l.records);
            let end = end.and_then(|n| usize::try_from(n).ok()).unwrap_or(usize::MAX);
            let batches = self.store(e.ledger).map(|s| s.batches.as_slice()).unwrap_or_default();
            let own = batches.iter().take(end).enumerate();
            out.extend(own.map(|(i, b)| (e.base_offset.0 + i64::try_from(i).unwrap_or(0), *b)));
        }
        out.retain(|(offset, _)| *offset >= self.log_start());
        out
    }

    pub(super) fn log_start(&self) -> i64 {
        self.quorum.partition().map_or(0, |p| p.log_start.0)
    }
}

impl Model for PartitionModel {
    type State = World;
    type Action = Act;

    fn initial(&self) -> World {
        let s = &self.0;
        let mut quorum = Quorum::new(if s.changes > 0 { 3 } else { 2 }, s.rules);
        let owners = (0..s.brokers).map(|n| Part::new(Owner::new(quorum.open(n)))).collect();
        World {
            quorum: Part::new(quorum),
            owners,
            stores: Vec::new(),
            sent: Vec::new(),
            acked: Vec::new(),
            served: Vec::new(),
            denied: Vec::new(),
            next: 0,
            left: Left {
                expiries: s.expiries,
                unknowns: s.unknowns,
                duplicates: s.duplicates,
                rolls: s.rolls,
                closes: s.closes,
                unheard: s.unheard,
                changes: s.changes,
                fences: s.fences,
                questions: s.questions,
                truncations: s.truncations,
                merges: s.merges,
                erasures: s.erasures,
            },
            wrong: None,
        }
    }

    fn actions(&self, w: &World, out: &mut Vec<Act>) {
        let q = &w.quorum;
        for (n, o) in (0u8..).zip(&w.owners) {
            let live = q.state().is_live(o.session);
            if live && w.left.expiries > 0 && o.epoch.0 > 0 {
                out.push(Act::Expire(n));
            }
            if !live {
                out.push(Act::Reopen(n));
            }
            let free = q.partition().is_some_and(|p| p.owner.is_none_or(|o| !q.state().is_live(o.session)));
            if live && free && o.epoch.0 == 0 && o.waits.is_none() {
                out.push(Act::Acquire(n));
            }
            if o.is_unsure() {
                out.push(Act::Settle(n));
                if self.0.another_ledger && o.appends() {
                    out.push(Act::Another(n));
                }
            }
            if o.epoch.0 == 0 {
                continue;
            }
            if self.0.hasty && o.is_unsure() && o.closes() {
                out.push(Act::Hasten(n));
            }
            if o.serving && w.left.questions > 0 {
                out.push(Act::Ask(n));
            }
            if o.serving && (o.asked.is_some() || self.0.early_proofs && w.left.questions > 0 && !o.proof) {
                out.push(Act::Prove(n));
            }
            rewrites::actions(w, n, out);
            if !o.serving && o.waits.is_none() {
                out.push(Act::TakeOver(n));
            }
            let ready = o.spare.is_some() || !self.0.all_commands;
            if o.serving && o.waits.is_none() && o.open.is_none() && ready {
                out.push(Act::Open(n));
            }
            let rolls = |o: &Open| o.batches > 0 && w.left.rolls > 0;
            if o.serving && o.waits.is_none() && !ready && o.open.as_ref().is_none_or(rolls) {
                out.push(Act::Create(n));
            }
            if o.serving && o.batch.is_none() && w.next < i32::from(self.0.batches) {
                out.push(Act::Hand(n));
            }
            let recovers = q.last().is_some_and(|(l, _)| l.state == LedgerState::InRecovery);
            if self.0.links && !o.serving && o.waits.is_none() && o.spare.is_none() && recovers {
                out.push(Act::Create(n));
            }
            // A ledger that a take-over linked waits until the producers are known.
            if let Some(open) = o.open.as_ref().filter(|_| o.serving) {
                let stores = !open.begun || (o.batch.is_some() && !open.stored && !open.indexed);
                if stores {
                    out.push(Act::Store(n, true));
                    if w.left.unheard > 0 && open.begun {
                        out.push(Act::Store(n, false));
                    }
                }
                if o.waits.is_none() && rolls(open) && ready {
                    out.push(Act::Roll(n));
                }
                let closes = rolls(open) || (open.batches > 0 && w.left.closes > 0);
                if self.0.indexes && o.waits.is_none() && closes && !open.indexed {
                    out.push(Act::Index(n));
                }
                if o.waits.is_none() && open.begun && w.left.changes > 0 {
                    out.push(Act::Change(n));
                }
                if o.waits.is_none() && o.batch.is_none() && w.left.closes > 0 {
                    out.push(Act::Close(n));
                }
            }
        }
        for (n, m) in w.sent.iter().enumerate() {
            out.push(Act::Deliver(n));
            if w.left.duplicates > 0 && !m.again {
                out.push(Act::Duplicate(n));
            }
            if w.left.unknowns > 0 && m.heard {
                out.push(Act::Lose(n));
            }
        }
        let last = q.last().filter(|(l, _)| l.state == LedgerState::Open && w.left.fences > 0);
        out.extend(last.map(|(l, _)| Act::Fence(l.id)));
        if self.0.audits {
            let Some(p) = q.partition() else { return };
            let linked: BTreeSet<LedgerId> = p.chain.iter().map(|e| e.ledger).collect();
            for l in q.state().ledgers().filter(|l| l.epoch < p.epoch && !linked.contains(&l.id)) {
                out.push(Act::Remove(l.id));
            }
            for id in (1..).map(LedgerId).take(w.stores.len()) {
                let there = w.store(id).is_some_and(|s| !s.closed_to_writers || !s.batches.is_empty());
                if q.ledger(id).is_none() && there {
                    out.push(Act::Collect(id));
                }
            }
        }
    }

    fn apply(&self, w: &World, a: Act) -> World {
        let mut w = w.clone();
        steps::apply(&self.0, &mut w, a);
        w.serve(self.0.early_reads);
        w
    }

    fn fingerprint(&self, w: &World) -> u128 {
        let mut sent: Vec<u128> = w.sent.iter().map(Part::print).collect();
        sent.sort_unstable();
        let parts = (
            w.quorum.print(),
            w.owners.iter().map(Part::print).collect::<Vec<_>>(),
            w.stores.iter().map(Part::print).collect::<Vec<_>>(),
            sent,
            (&w.acked, &w.served, &w.denied),
            (w.next, w.left, &w.wrong),
        );
        Print::of(&parts)
    }

    fn violated(&self, w: &World) -> Option<String> {
        if let Some(what) = &w.wrong {
            return Some(what.clone());
        }
        for (i, a) in w.acked.iter().enumerate() {
            if let Some(b) = w.acked[..i].iter().find(|b| b.offset == a.offset && b.batch != a.batch) {
                return Some(format!(
                    "O: batches {} and {} were both acknowledged at offset {}",
                    b.batch, a.batch, a.offset
                ));
            }
        }
        let log = w.log();
        for a in w.acked.iter().filter(|a| a.offset >= w.log_start()) {
            if !log.contains(&(a.offset, a.batch)) {
                return Some(format!(
                    "L: batch {} was acknowledged at {} and is not there",
                    a.batch, a.offset
                ));
            }
        }
        for a in w.served.iter().filter(|a| a.offset >= w.log_start()) {
            if !log.contains(&(a.offset, a.batch)) {
                return Some(format!(
                    "S: a reader got batch {} at {}, and the next one does not",
                    a.batch, a.offset
                ));
            }
        }
        if let Some((offset, batch)) = log.iter().find(|(_, b)| w.denied.contains(b)) {
            return Some(format!("W: batch {batch} was told as not written and is there at {offset}"));
        }
        for (i, (offset, batch)) in log.iter().enumerate() {
            if log[..i].iter().any(|(_, b)| b == batch) {
                return Some(format!("E: batch {batch} is there twice, the second time at {offset}"));
            }
        }
        let chain = w.quorum.partition().map(|p| p.chain.as_slice()).unwrap_or_default();
        for pair in chain.windows(2) {
            let (first, next) = (pair[0].base_offset.0.max(w.log_start()), pair[1].base_offset.0);
            if let Some(gap) = (first..next).find(|o| !log.iter().any(|(offset, _)| offset == o)) {
                return Some(format!("G: offset {gap} stands for nothing"));
            }
        }
        let open =
            chain.iter().filter_map(|e| w.quorum.ledger(e.ledger)).filter(|l| l.state != LedgerState::Closed);
        (self.0.check_open && open.count() > 1)
            .then(|| "N: two ledgers of the chain are not closed".to_owned())
    }

    fn describe(&self, w: &World, a: Act) -> String {
        words::describe(w, a)
    }
}

/// Whether the broker of this owner holds the epoch that it believes in.
pub(super) fn holds(q: &Quorum, n: u8, o: &Owner) -> bool {
    q.partition().is_some_and(|p| {
        p.epoch == o.epoch && p.owner.is_some_and(|w| w.broker == broker(n) && w.session == o.session)
    })
}
