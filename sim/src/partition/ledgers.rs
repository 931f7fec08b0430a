//! Ledgers of an owner: created, linked, taken over, closed.

use tidemill_partition_log::producers::{Producers, Sequenced, SnapshotReader};
use tidemill_types::{
    EntryId, LedgerId, LedgerRecord, LedgerState, Offset,
    meta::{Append, CloseLedger, Command, CreateLedger, EnsembleChange, LinkLedger, Reply, TakeOver},
};

use super::{
    PartitionScope,
    owner::Open,
    parts::Store,
    quorum::{PARTITION, bookie},
    steps::{give_up, owner, send},
    world::{World, holds},
};
use crate::hash::Part;

pub(super) fn close_at(w: &World, ledger: LedgerId, batches: usize) -> Option<CloseLedger> {
    let entries = w.store(ledger)?.entries(batches);
    Some(CloseLedger {
        ledger,
        version: w.quorum.ledger(ledger)?.version,
        last_entry: EntryId(entries - 1),
        length: u64::try_from(entries).ok()?,
        records: u64::try_from(batches).ok()?,
        fragments: Vec::new(),
        under: Vec::new(),
        limbo_counts: Vec::new(),
    })
}

/// The close of the open ledger, with what is acknowledged in it.
pub(super) fn closing(w: &World, n: u8) -> Option<CloseLedger> {
    let open = w.owners[usize::from(n)].open.as_ref()?;
    close_at(w, open.ledger, open.batches)
}

/// The command that creates a ledger in the owner's epoch.
pub(super) fn create_command(w: &World, n: u8) -> Command {
    let epoch = w.owners[usize::from(n)].epoch;
    let ensemble = vec![bookie(0), bookie(1)];
    Command::CreateLedger(CreateLedger { partition: PARTITION, epoch, ensemble, ack_quorum: 2 })
}

/// The change of the open ledger: a bookie that it does not have takes the place of its first.
pub(super) fn changing(w: &World, n: u8) -> Option<EnsembleChange> {
    let open = w.owners[usize::from(n)].open.as_ref()?;
    let l = w.quorum.ledger(open.ledger)?;
    let mut ensemble = l.last_fragment()?.ensemble.clone();
    let spare = (0..3).map(bookie).find(|b| !ensemble.contains(b))?;
    let failed = std::mem::replace(ensemble.first_mut()?, spare);
    let first_entry = EntryId(w.store(open.ledger)?.entries(open.batches));
    let (ledger, version) = (l.id, l.version);
    Some(EnsembleChange {
        ledger,
        version,
        first_entry,
        ensemble,
        replaced: vec![(0, failed)],
        under: vec![],
    })
}

pub(super) fn create(w: &mut World, n: u8) -> Option<LedgerId> {
    let session = w.owners[usize::from(n)].session;
    let create = create_command(w, n);
    let reply = w.quorum.edit(|q| {
        let r = q.request(create);
        q.apply(session, &r)
    });
    let Ok(Reply::Ledger(l)) = reply else { return None };
    w.stores.push(Part::new(Store::default()));
    Some(l.id)
}

pub(super) fn take_over(scope: &PartitionScope, w: &mut World, n: u8) {
    if !holds(&w.quorum, n, &w.owners[usize::from(n)]) {
        return give_up(scope, w, n);
    }
    let last = w.quorum.last().map(|(l, base)| (l.clone(), base));
    // Linked by its own take-over: nobody else writes there.
    let own = w.owners[usize::from(n)].open.as_ref().map(|o| o.ledger);
    let foreign = |l: &LedgerRecord| own != Some(l.id);
    match last {
        Some((l, _)) if l.state == LedgerState::Open && scope.all_commands && foreign(&l) => {
            send(w, n, Command::StartRecovery { ledger: l.id, version: l.version });
        }
        Some((l, base)) if l.state != LedgerState::Closed && foreign(&l) => {
            // Explored for itself: fences the writer, and ends behind everything that is durable.
            let start = Command::StartRecovery { ledger: l.id, version: l.version };
            let _ = w.quorum.edit(|q| q.lead(start));
            let Some((batches, records)) = w.store_mut(l.id).map(|s| {
                s.edit(|s| {
                    s.closed_to_writers |= !scope.unfenced;
                    (s.batches.len(), s.records())
                })
            }) else {
                return;
            };
            let Some(close) = close_at(w, l.id, batches) else { return };
            let close = CloseLedger { records: u64::try_from(records).unwrap_or(u64::MAX), ..close };
            let base_offset = Offset(base.saturating_add_unsigned(close.records));
            let o = &w.owners[usize::from(n)];
            let append = o.spare.filter(|_| scope.links).map(|ledger| LinkLedger { ledger, base_offset });
            let item = TakeOver { partition: PARTITION, epoch: o.epoch, close, append };
            send(w, n, Command::TakeOver(vec![item]));
        }
        last => {
            let records = |l: &LedgerRecord| {
                let held = w.store(l.id).filter(|_| scope.ignores_end).map(|s| s.batches.len() as u64);
                held.or(l.records).unwrap_or(0).cast_signed()
            };
            let end = last.as_ref().map_or(0, |(l, base)| base + records(l));
            let producers = rebuild(scope, w);
            owner(w, n, |o| (o.serving, o.end, o.producers) = (true, end, producers));
        }
    }
}

/// The newest `state` entry and what stands behind it (2.1 rules 3 and 6).
fn rebuild(scope: &PartitionScope, w: &World) -> Producers {
    let chain = w.quorum.partition().map(|p| p.chain.as_slice()).unwrap_or_default();
    for e in chain.iter().rev() {
        let Some(s) = w.store(e.ledger) else { continue };
        let (Some(pieces), Some(records)) = (&s.snapshot, w.quorum.ledger(e.ledger).and_then(|l| l.records))
        else {
            continue;
        };
        let mut reader = SnapshotReader::default();
        let whole = pieces.iter().all(|p| reader.add(p).is_ok());
        debug_assert!(whole, "a snapshot of production reads back");
        let mut producers = reader.finish();
        let visible =
            if scope.ignores_end { usize::MAX } else { usize::try_from(records).unwrap_or(usize::MAX) };
        for (b, offset) in s.batches.iter().take(visible).zip(e.base_offset.0..) {
            producers.replay(&sequenced(*b), Offset(offset), 1);
        }
        return producers;
    }
    Producers::default()
}

pub(super) fn sequenced(batch: i32) -> Sequenced {
    Sequenced { id: 7, epoch: 0, first: batch, last: batch }
}

pub(super) fn open(scope: &PartitionScope, w: &mut World, n: u8) {
    if !holds(&w.quorum, n, &w.owners[usize::from(n)]) {
        return give_up(scope, w, n);
    }
    let last = w.quorum.last().map(|(l, _)| (l.id, l.state));
    if let Some((ledger, LedgerState::Open)) = last.filter(|_| !scope.hasty) {
        // An earlier `Append` of its own has arrived after all. Nobody has written there yet.
        return owner(w, n, |o| o.open = Some(Open::fresh(ledger)));
    }
    let spare = w.owners[usize::from(n)].spare;
    let Some(ledger) = spare.or_else(|| create(w, n)) else {
        return give_up(scope, w, n);
    };
    owner(w, n, |o| o.spare = Some(ledger));
    let o = &w.owners[usize::from(n)];
    let prev = w.quorum.partition().and_then(|p| p.chain.last()).map(|e| e.ledger);
    let append = LinkLedger { ledger, base_offset: Offset(o.end) };
    let command = Command::Append(Append { partition: PARTITION, epoch: o.epoch, prev, append });
    send(w, n, command);
}
