//! The steps: what each of them does to the quorum, to ledgers, and to what owners know.

use tidemill_partition_log::producers::Verdict;
use tidemill_types::{
    Epoch, LedgerId, LedgerState, Offset, RequestId, SessionId,
    meta::{AcquireItem, Assignment, CloseLedger, Command, LinkLedger, Rejection, Reply, Roll},
};

use super::{
    PartitionScope,
    ledgers::{changing, closing, create, create_command, open, sequenced, take_over},
    owner::{Open, Owner, Waits},
    parts::{Acked, Index, Sent, Store},
    questions,
    quorum::{PARTITION, broker},
    rewrites,
    world::{Act, World, holds},
};
use crate::hash::Part;

pub(super) fn apply(scope: &PartitionScope, w: &mut World, a: Act) {
    match a {
        Act::Expire(n) => {
            w.left.expiries -= 1;
            let session = w.owners[usize::from(n)].session;
            let command = Command::ExpireSession { session, member: broker(n) };
            let _ = w.quorum.edit(|q| q.lead(command));
        }
        Act::Reopen(n) => {
            let session = w.quorum.edit(|q| q.open(n));
            give_up(scope, w, n);
            owner(w, n, |o| o.session = session);
        }
        Act::Acquire(n) => {
            let assign = Command::Assign(vec![Assignment { partition: PARTITION, broker: Some(broker(n)) }]);
            let _ = w.quorum.edit(|q| q.lead(assign));
            let seen = w.quorum.partition().map_or(Epoch(0), |p| p.epoch);
            send(w, n, Command::Acquire(vec![AcquireItem { partition: PARTITION, seen }]));
        }
        Act::Deliver(i) => {
            let m = w.sent.remove(i);
            deliver(scope, w, &m);
        }
        Act::Duplicate(i) => {
            w.left.duplicates -= 1;
            let m = w.sent.remove(i);
            let copy = Sent { heard: false, again: true, ..Sent::clone(&m) };
            w.sent.push(Part::new(copy));
            deliver(scope, w, &m);
        }
        Act::Lose(i) => {
            w.left.unknowns -= 1;
            let n = w.sent[i].owner;
            w.sent[i].edit(|m| m.heard = false);
            owner(w, n, |o| o.waits.iter_mut().for_each(|x| x.unsure = true));
        }
        Act::Settle(n) => settle(scope, w, n),
        Act::Another(n) => owner(w, n, |o| (o.waits, o.spare) = (None, None)),
        Act::TakeOver(n) => take_over(scope, w, n),
        Act::Open(n) => open(scope, w, n),
        Act::Hand(n) => hand(w, n),
        Act::Store(n, heard) => store(scope, w, n, heard),
        Act::Roll(n) => {
            w.left.rolls -= 1;
            let spare = w.owners[usize::from(n)].spare;
            if let (Some(close), Some(next)) = (closing(w, n), spare.or_else(|| create(w, n))) {
                let o = &w.owners[usize::from(n)];
                let append = LinkLedger { ledger: next, base_offset: Offset(o.end) };
                let roll = Roll { partition: PARTITION, epoch: o.epoch, close, append };
                owner(w, n, |o| o.open.iter_mut().for_each(|x| x.closing = true));
                send(w, n, Command::Roll(roll));
                if scope.early_writes {
                    owner(w, n, |o| o.open = Some(Open::fresh(next)));
                }
            }
        }
        Act::Close(n) => {
            w.left.closes -= 1;
            if let Some(close) = closing(w, n) {
                let epoch = Some(w.owners[usize::from(n)].epoch);
                owner(w, n, |o| o.open.iter_mut().for_each(|x| x.closing = true));
                send(w, n, Command::Close { close, epoch });
            }
        }
        Act::Truncate(n) => rewrites::truncate(w, n),
        Act::Merge(n) => rewrites::merge(scope, w, n),
        Act::Erase(n) => rewrites::erase(scope, w, n),
        Act::Ask(n) => questions::ask(w, n),
        Act::Prove(n) => questions::prove(scope, w, n),
        Act::Hasten(n) => owner(w, n, |o| (o.waits, o.open) = (None, None)),
        Act::Create(n) => send(w, n, create_command(w, n)),
        Act::Index(n) => index(scope, w, n),
        Act::Change(n) => {
            w.left.changes -= 1;
            if let Some(change) = changing(w, n) {
                send(w, n, Command::ChangeEnsemble(change));
            }
        }
        Act::Fence(ledger) => {
            w.left.fences -= 1;
            if let Some(version) = w.quorum.ledger(ledger).map(|l| l.version) {
                let _ = w.quorum.edit(|q| q.lead(Command::StartRecovery { ledger, version }));
            }
            if let Some(s) = w.store_mut(ledger) {
                s.edit(|s| s.closed_to_writers = true);
            }
        }
        Act::Remove(ledger) => {
            if let Some(version) = w.quorum.ledger(ledger).map(|l| l.version) {
                let _ = w.quorum.edit(|q| q.lead(Command::RemoveLedger { ledger, version }));
            }
        }
        Act::Collect(ledger) => {
            if let Some(s) = w.store_mut(ledger) {
                s.edit(|s| *s = Store { closed_to_writers: true, ..Store::default() });
            }
        }
    }
}

pub(super) fn owner<R>(w: &mut World, n: u8, f: impl FnOnce(&mut Owner) -> R) -> R {
    w.owners[usize::from(n)].edit(f)
}

pub(super) fn send(w: &mut World, n: u8, command: Command) {
    let request = w.quorum.edit(|q| q.request(command.clone()));
    let session = w.owners[usize::from(n)].session;
    w.sent.push(Part::new(Sent { owner: n, session, request, heard: true, again: false }));
    owner(w, n, |o| o.waits = Some(Waits { command, unsure: false }));
}

fn deliver(scope: &PartitionScope, w: &mut World, m: &Sent) {
    let (session, request) =
        if scope.nameless { as_of_the_owner(w, m) } else { (m.session, m.request.clone()) };
    let result = w.quorum.edit(|q| q.apply(session, &request));
    let created = match (&m.request.1, &result) {
        (Command::CreateLedger(_), Ok(Reply::Ledger(l))) => Some(l.id),
        _ => None,
    };
    // The same request again gets the same ledger.
    if created.is_some_and(|id| w.store(id).is_none()) {
        w.stores.push(Part::new(Store::default()));
    }
    let waits = w.owners[usize::from(m.owner)].waits.as_ref().is_some_and(|x| x.command == m.request.1);
    if !m.heard || !waits {
        return;
    }
    owner(w, m.owner, |o| o.waits = None);
    match result {
        Err(Rejection::EpochMismatch { .. } | Rejection::SessionExpired) => {
            give_up(scope, w, m.owner);
        }
        _ if created.is_some() => owner(w, m.owner, |o| o.spare = created),
        _ => look(scope, w, m.owner, &m.request.1),
    }
}

/// The command as it is when nothing in it tells who sent it.
fn as_of_the_owner(w: &World, m: &Sent) -> (SessionId, (RequestId, Command)) {
    let (id, mut command) = m.request.clone();
    let Some((p, o)) = w.quorum.partition().and_then(|p| p.owner.map(|o| (p, o))) else {
        return (m.session, (id, command));
    };
    let mut session = o.session;
    match &mut command {
        Command::Append(a) => a.epoch = p.epoch,
        Command::Roll(r) => r.epoch = p.epoch,
        Command::TakeOver(items) => items.iter_mut().for_each(|t| t.epoch = p.epoch),
        Command::Close { epoch: Some(epoch), .. } => *epoch = p.epoch,
        Command::CreateLedger(c) => c.epoch = p.epoch,
        _ => session = m.session,
    }
    (session, (id, command))
}

/// Reads the partition after a command was decided, and goes on from there.
fn look(scope: &PartitionScope, w: &mut World, n: u8, command: &Command) {
    if let Command::Acquire(_) = command {
        let p = w.quorum.partition();
        let session = w.owners[usize::from(n)].session;
        let own = p.filter(|p| p.owner.is_some_and(|o| o.session == session)).map(|p| p.epoch);
        return owner(w, n, |o| o.epoch = own.unwrap_or(Epoch(0)));
    }
    if !scope.nameless && !holds(&w.quorum, n, &w.owners[usize::from(n)]) {
        return give_up(scope, w, n);
    }
    if let Command::CreateLedger(_) | Command::ChangeEnsemble(_) | Command::StartRecovery { .. } = command {
        return;
    }
    let last = w.quorum.partition().and_then(|p| p.chain.last()).map(|e| e.ledger);
    if let Command::TakeOver(items) = command {
        // What was not linked is there for the next time.
        let linked =
            items.first().and_then(|t| t.append.as_ref()).map(|a| a.ledger).filter(|l| last == Some(*l));
        return owner(w, n, |o| {
            o.open = linked.map(Open::fresh);
            o.spare = o.spare.filter(|_| linked.is_none());
        });
    }
    let is_closed = |l: LedgerId| w.quorum.ledger(l).is_none_or(|l| l.state == LedgerState::Closed);
    let open = match command {
        Command::Append(a) if last == Some(a.append.ledger) => Some(Open::fresh(a.append.ledger)),
        Command::Append(_) => None,
        Command::Roll(r) if is_closed(r.close.ledger) => {
            (last == Some(r.append.ledger)).then(|| Open::fresh(r.append.ledger))
        }
        Command::Close { close, .. } if is_closed(close.ledger) => None,
        // Refused: the ledger goes on, and with it what was durable above the end.
        _ => {
            let open = w.owners[usize::from(n)].open.clone();
            open.map(|o| Open { closing: false, stored: false, indexed: false, ..o })
        }
    };
    owner(w, n, |o| (o.open, o.spare) = (open, None));
}

/// 1.8: an outcome is known by its effect, or by a record that has moved on; else the same command is sent again.
fn settle(scope: &PartitionScope, w: &mut World, n: u8) {
    let Some(command) = w.owners[usize::from(n)].waits.as_ref().map(|x| x.command.clone()) else { return };
    let p = w.quorum.partition();
    let other = |ledger, version| w.quorum.ledger(ledger).is_none_or(|l| l.version != version);
    let moved = |c: &CloseLedger| other(c.ledger, c.version);
    let decided = match &command {
        Command::Acquire(items) => items.first().is_none_or(|i| p.is_none_or(|p| p.epoch != i.seen)),
        Command::Append(a) => p.is_none_or(|p| p.chain.last().map(|e| e.ledger) != a.prev),
        Command::Roll(r) => moved(&r.close),
        Command::Close { close, .. } => moved(close),
        Command::TakeOver(items) => items.first().is_none_or(|t| moved(&t.close)),
        Command::ChangeEnsemble(c) => other(c.ledger, c.version),
        Command::StartRecovery { ledger, version } => other(*ledger, *version),
        _ => true,
    };
    if decided || !w.quorum.state().is_live(w.owners[usize::from(n)].session) {
        owner(w, n, |o| o.waits = None);
        look(scope, w, n, &command);
    } else {
        send(w, n, command);
    }
}

/// The client sends its batch, for the first time or again.
fn hand(w: &mut World, n: u8) {
    let batch = w.next;
    let o = &w.owners[usize::from(n)];
    let (end, is_owner) = (o.end, holds(&w.quorum, n, o));
    match o.producers.judge(&sequenced(batch), Offset(end), 0) {
        Verdict::Append => owner(w, n, |o| {
            o.producers.push(&sequenced(batch), Offset(end), 1, Offset(end));
            o.batch = Some(batch);
        }),
        Verdict::Duplicate { offset, .. } => {
            let known = Acked { batch, offset: offset.0 };
            if !w.acked.contains(&known) {
                w.acked.push(known);
            }
            w.next += 1;
        }
        // Nothing of this client is under way here.
        Verdict::WaitFor { .. } if is_owner => {
            w.wrong = Some(format!("P: the owner waits for batch {batch}, which nobody writes"));
        }
        // Who does not know that he is replaced may lack what the next owner wrote: nothing is written by that.
        other if is_owner => {
            w.wrong = Some(format!("P: batch {batch} is refused by the owner: {other:?}"));
        }
        _ => {}
    }
}

/// The broker does not own the partition any more: clients hear nothing of what is open, and ask the next owner.
pub(super) fn give_up(scope: &PartitionScope, w: &mut World, n: u8) {
    if let Some(batch) = w.owners[usize::from(n)].batch.filter(|_| scope.drop_denies) {
        w.denied.push(batch);
        // The client does not go on.
        w.next = i32::from(scope.batches);
    }
    owner(w, n, |o| o.drop_all(scope.keeps_spare));
}

/// Fenced is not "not owner" (1.3 step 4): whoever is not drops the partition.
pub(super) fn fenced(scope: &PartitionScope, w: &mut World, n: u8) {
    let holds = holds(&w.quorum, n, &w.owners[usize::from(n)]);
    if holds {
        owner(w, n, Owner::begin_anew);
    } else {
        give_up(scope, w, n);
    }
}

/// The `index` entry, behind all that was handed to the ledger.
fn index(scope: &PartitionScope, w: &mut World, n: u8) {
    let Some(open) = w.owners[usize::from(n)].open.clone() else { return };
    if w.store(open.ledger).is_none_or(|s| s.closed_to_writers) {
        return fenced(scope, w, n);
    }
    let waits = scope.early_index && w.owners[usize::from(n)].batch.is_some();
    let entry = Index { behind: open.batches, records: open.batches + usize::from(waits) };
    if let Some(s) = w.store_mut(open.ledger).filter(|s| s.batches.len() == open.batches) {
        s.edit(|s| s.indexes.push(entry));
    }
    owner(w, n, |o| o.open.iter_mut().for_each(|x| x.indexed = true));
}

fn store(scope: &PartitionScope, w: &mut World, n: u8, heard: bool) {
    let Some(open) = w.owners[usize::from(n)].open.clone() else { return };
    if w.store(open.ledger).is_none_or(|s| s.closed_to_writers) {
        return fenced(scope, w, n);
    }
    let (end, batch) = (w.owners[usize::from(n)].end, w.owners[usize::from(n)].batch);
    if !open.begun {
        // As of its place: what was handed in and waits for this ledger stands behind it.
        let as_of = Offset(if scope.early_snapshot { i64::MAX } else { end });
        let pieces = w.owners[usize::from(n)].producers.snapshot(as_of);
        if let Some(s) = w.store_mut(open.ledger) {
            s.edit(|s| s.snapshot = Some(pieces));
        }
        return owner(w, n, |o| o.open.iter_mut().for_each(|x| x.begun = true));
    }
    let Some(batch) = batch else { return };
    if let Some(s) = w.store_mut(open.ledger).filter(|s| s.batches.len() == open.batches) {
        s.edit(|s| s.batches.push(batch));
    }
    if open.closing {
        // The end is below it: it counts only if the close is refused.
        return owner(w, n, |o| o.open.iter_mut().for_each(|x| x.stored = true));
    }
    w.acked.push(Acked { batch, offset: end });
    owner(w, n, |o| {
        (o.end, o.batch) = (end + 1, None);
        o.open.iter_mut().for_each(|x| (x.batches, x.stored) = (open.batches + 1, false));
    });
    if heard {
        w.next = w.next.max(batch + 1);
    } else {
        w.left.unheard -= 1;
    }
}
