//! What can happen next in a state.

use tidemill_ledger::core::repair::expected;
use tidemill_types::{EntryId, LedgerState};

use super::{
    Scope,
    ledger::{Action, State, uuid},
    net::Msg,
    recoverer::writes_outstanding,
};

pub(super) fn actions(scope: &Scope, s: &State, out: &mut Vec<Action>) {
    let w = &s.writer;
    let unchanged = w.changes_left == scope.writer_changes
        && s.recoverers.iter().all(|r| r.changes_left == scope.recoverer_changes);
    let may_fail = if scope.symmetric && unchanged { 1 } else { scope.copies };
    if !w.core.is_stopped() {
        if w.entries_left > 0 && !w.closing {
            out.push(Action::Append);
        }
        if w.changes_left > 0 && !w.closing && !w.core.is_changing() {
            out.extend((0..may_fail).map(Action::Replace));
        }
        if w.questions_left > 0 {
            out.push(Action::Ask);
        }
        if scope.writer_closes && !w.closing {
            out.push(Action::BeginClose);
        }
    }
    for (i, r) in s.recoverers.iter().enumerate() {
        // Recoverers are alike: they start in order.
        if !r.started && (i == 0 || s.recoverers[i - 1].started) {
            out.push(Action::Start(u8_of(i)));
        }
        if r.started && r.changes_left > 0 && r.core.is_reading() {
            for index in 0..may_fail {
                if writes_outstanding(s, u8_of(i), index).next().is_some() {
                    out.push(Action::FailWrite(u8_of(i), index));
                }
            }
        }
    }
    for (n, m) in s.net.iter().enumerate() {
        out.push(Action::Deliver(n));
        match m {
            Msg::Change { detached: false, .. } | Msg::WriterClose { detached: false, .. }
                if w.unknowns_left > 0 =>
            {
                out.push(Action::LoseOutcome(n));
            }
            Msg::Read { .. } | Msg::Fence { .. } if scope.timeouts => out.push(Action::TimeOut(n)),
            _ => {}
        }
    }
    if scope.deletes && s.meta.record.state == LedgerState::Closed && !s.meta.deleted {
        out.push(Action::Delete);
    }
    for (i, b) in s.bookies.iter().enumerate() {
        // Neither a fence nor a close stops it: the LAC may have waited in a queue for seconds.
        if scope.explicit_lacs && b.known {
            out.extend((b.lac.0 + 1..=w.core.lac().0).map(|lac| Action::StoreLac(u8_of(i), EntryId(lac))));
        }
        if b.is_dirty() {
            out.push(Action::Sync(u8_of(i)));
        }
        // What a collection left behind is in memory only. A boot before the first add makes it a first touch.
        let untouched = scope.slow_touches && !b.known && !b.below_mark;
        if s.crashes_left > 0 && (b.is_dirty() || s.meta.deleted && b.below_mark || untouched) {
            out.push(Action::Crash(u8_of(i)));
        }
        if scope.retires && !b.retired && !s.meta.record.names(uuid(u8_of(i))) {
            out.push(Action::Retire(u8_of(i)));
        }
        let spared = scope.wipes_replaced_only && s.meta.record.names(uuid(u8_of(i)));
        if s.wipes_left > 0 && b.known && !spared {
            out.push(Action::Wipe(u8_of(i)));
        }
        if scope.limbo_ends && b.limbo && may_leave_limbo(scope, s, u8_of(i)) {
            out.push(Action::LeaveLimbo(u8_of(i)));
        }
        let r = &s.meta.record;
        let collectable = match r.state {
            LedgerState::Closed => true,
            LedgerState::InRecovery => !scope.bookie_rules.collect_closed_only,
            LedgerState::Open => false,
        };
        let not_needed = s.meta.deleted || collectable && !r.names(uuid(u8_of(i)));
        if scope.collects && b.known && not_needed {
            out.push(Action::Collect(u8_of(i)));
        }
    }
}

/// R15: everything that has an end and names it is back, and nothing without an end names it.
fn may_leave_limbo(scope: &Scope, s: &State, b: u8) -> bool {
    let r = &s.meta.record;
    let open =
        r.state != LedgerState::Closed && r.last_fragment().is_some_and(|f| f.ensemble.contains(&uuid(b)));
    let has = |e: EntryId| s.bookies.get(usize::from(b)).is_some_and(|b| b.synced.get(e).is_some());
    let back = expected(r, uuid(b)).iter().all(|x| (x.first.0..=x.last.0).all(|e| has(EntryId(e))));
    back && (!open || !scope.bookie_rules.limbo_until_closed)
}

fn u8_of(i: usize) -> u8 {
    u8::try_from(i).unwrap_or(u8::MAX)
}
