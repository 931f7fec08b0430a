//! The health task: judges every bookie in use and tells the writers what follows (R28).

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use tidemill_types::{BookieId, BookieState};
use tokio_util::sync::CancellationToken;

use super::{shared::Shared, stalls::Sampler, writer::WriterShared};
use crate::{
    BookieInfo, BookieTable,
    core::{
        health::{self, Reason, Verdict, too_far_behind, wants_roll},
        writer::Input,
    },
};

const TICK: Duration = Duration::from_millis(250);

pub(crate) async fn run(shared: Weak<Shared>, stop: CancellationToken) {
    let Some(mut tables) = shared.upgrade().map(|s| s.meta.bookies()) else { return };
    let mut is_calm = false;
    let mut sampler = Sampler::default();
    loop {
        let Some(s) = shared.upgrade() else { return };
        // An add that is sent or a connection that breaks during a rest is not overdue before its end.
        let rest = s.config.add_timeout.min(s.config.ensemble_change_delay).max(TICK);
        tokio::select! {
            () = tokio::time::sleep(if is_calm { rest } else { TICK }) => {}
            Ok(()) = tables.changed(), if is_calm => {}
            () = s.judge.notified() => {}
            () = stop.cancelled() => return,
        }
        tables.mark_unchanged();
        sampler.sample(&s);
        is_calm = judge(&s);
        release_memory(&s);
    }
}

/// Frees what the links keep for nobody.
fn release_memory(s: &Shared) {
    let max_bytes = s.max_backlog.load(Ordering::Relaxed) / 2;
    for link in s.links() {
        if link.is_congested(s.now(), max_bytes, s.config.add_timeout) {
            link.drop_abandoned(s);
        }
    }
    s.drop_retired_links(&s.table());
}

/// One pass. Returns whether every bookie in use is healthy and has answered all adds.
fn judge(s: &Arc<Shared>) -> bool {
    let now = s.now();
    let table = s.table();
    let mut change: Vec<(BookieId, Reason)> = Vec::new();
    let mut rolls: Vec<(BookieId, BookieState)> = Vec::new();
    // These would be replaced by now, had they not announced their restart.
    let mut restarting: Vec<BookieId> = Vec::new();
    let links = s.links();
    let backlogs: Vec<_> = links.iter().map(|l| (l.bookie, l.backlog.load(Ordering::Relaxed))).collect();
    let behind = too_far_behind(&backlogs, s.max_backlog.load(Ordering::Relaxed));
    let mut is_calm = true;
    for link in links {
        link.hear(health::Input::TooFarBehind(behind == Some(link.bookie)), now);
        let info = table.get(link.bookie);
        rolls.extend(info.filter(|b| wants_roll(b.state, true)).map(|b| (b.id, b.state)));
        link.hear(
            health::Input::Member {
                state: info.map(|b| b.state),
                restarting: info.is_some_and(|b| b.restarting),
            },
            now,
        );
        let verdict = link.verdict(now);
        is_calm &= verdict == Verdict::Healthy && link.is_idle();
        match verdict {
            Verdict::Change(reason) => change.push((link.bookie, reason)),
            Verdict::Away(since) if now.saturating_sub(since) >= s.config.ensemble_change_delay => {
                restarting.push(link.bookie);
            }
            _ => {}
        }
        while let Some(sent) = link.overdue(now, s.config.add_timeout) {
            if let Some(w) = s.writer(sent.ledger) {
                w.step(Input::ResendDue { index: sent.index, attempt: sent.attempt, entry: sent.entry });
            }
        }
    }
    if change.is_empty() && rolls.is_empty() && restarting.is_empty() {
        return is_calm;
    }
    let failed: Vec<BookieId> = change.iter().map(|(b, _)| *b).collect();
    let mut unwanted = s.stalls.lock().avoided();
    unwanted.retain(|b| !failed.contains(b));
    unwanted.extend(&failed);
    let choice = Choice { table: &table, zone: &s.config.zone, failed: &failed, unwanted: &unwanted };
    for w in s.writers() {
        let members = w.members();
        let mine: Vec<BookieId> = change
            .iter()
            .filter(|(b, r)| members.contains(b) && *r != Reason::Draining)
            .map(|(b, _)| *b)
            .collect();
        // A bookie that still has its session may only be slow. Changing the idle ledgers too would flood the quorum just then.
        let can_wait = |b: &BookieId| {
            change.contains(&(*b, Reason::Away))
                && table.get(*b).is_some_and(|b| b.live)
                && w.first_awaited(*b).is_none()
        };
        if mine.is_empty() {
            replace_restarting(&w, &choice, &restarting);
        } else {
            let (leaving, spares) = choice.replacements(&w, &members, &mine);
            if spares.is_empty() || !mine.iter().all(can_wait) {
                w.step(Input::Replace { failed: &leaving, spares: &spares });
            }
            if spares.is_empty() && w.has_essential_entries() {
                replace_with_read_only(s, &w, &table, &members, &mine);
            }
        }
        // Whatever the bookie's state, and even with a spare: a change or a roll needs the quorum, which may be down.
        if let Some(bookie) = behind {
            w.step(Input::Shed { bookie });
        }
        // After the step: only now it is known whether a lost member has a spare.
        if rolls.iter().any(|(b, state)| members.contains(b) && wants_roll(*state, w.is_degraded(*b))) {
            w.want_roll();
        }
    }
    false
}

/// What one pass chooses its spares from.
struct Choice<'a> {
    table: &'a BookieTable,
    zone: &'a str,
    failed: &'a [BookieId],
    /// The failed bookies, and those that were stalled recently.
    unwanted: &'a [BookieId],
}

impl Choice<'_> {
    /// The members that leave, in order, and the spares for them.
    fn replacements(
        &self,
        w: &WriterShared,
        members: &[BookieId],
        lost: &[BookieId],
    ) -> (Vec<BookieId>, Vec<BookieId>) {
        let record = w.inner.lock().core.record().clone();
        let without = |unusable| self.table.replacements(&record, members, lost, unusable, self.zone);
        let (leaving, spares) = without(self.unwanted);
        // A bookie that was stalled recently is better than no spare.
        if spares.len() < lost.len() && self.unwanted.len() > self.failed.len() {
            return without(self.failed);
        }
        (leaving, spares)
    }
}

/// A ledger that needs all its replicas writes nothing during a restart, so it takes a spare as soon as after a crash.
fn replace_restarting(w: &Arc<WriterShared>, choice: &Choice<'_>, restarting: &[BookieId]) {
    let awaited: Vec<BookieId> =
        restarting.iter().copied().filter(|b| w.first_awaited(*b).is_some()).collect();
    if awaited.is_empty() {
        return;
    }
    let members = w.members();
    if members.len() > 1 && members.len() == usize::from(w.ack_quorum()) {
        let (leaving, spares) = choice.replacements(w, &members, &awaited);
        if !spares.is_empty() {
            w.step(Input::Replace { failed: &leaving, spares: &spares });
        }
    }
}

/// If too few members can store essential entries, replaces the others with read-only bookies that have headroom.
fn replace_with_read_only(
    s: &Shared,
    w: &Arc<WriterShared>,
    table: &BookieTable,
    members: &[BookieId],
    failed: &[BookieId],
) {
    let is_usable = |b: &BookieInfo| b.live && s.has_headroom(b);
    let unusable: Vec<BookieId> =
        failed.iter().copied().filter(|b| !table.get(*b).is_some_and(is_usable)).collect();
    if members.len().saturating_sub(unusable.len()) >= usize::from(w.ack_quorum()) {
        return;
    }
    let spares: Vec<BookieId> =
        table.iter().filter(|b| is_usable(b) && !members.contains(&b.id)).map(|b| b.id).collect();
    w.step(Input::Replace { failed: &unusable, spares: &spares });
}
