//! What the auditor sees in one record.

use tidemill_types::{BookieId, BookieState, LedgerRecord, LedgerState};

use super::{
    job::{fragments, is_gone, is_small, leaves, leaving},
    span::expected,
};
use crate::{BookieInfo, BookieTable};

/// Given the spares that are equally well placed, and the member that one of them is to replace, returns those that may start now.
pub type Available<'a> = &'a dyn Fn(&[BookieId], Option<BookieId>) -> Vec<BookieId>;

/// Copies that memberships lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copies {
    /// None.
    Enough,
    /// This bookie is to make them.
    Target {
        /// Its uuid.
        bookie: BookieId,
        /// Its limbo count at the choice (R23).
        limbo_count: u32,
    },
    /// Those that could make them have enough to do.
    Busy,
    /// No writable bookie could make them.
    NoTarget,
}

/// What a ledger needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Needs {
    /// A member of its open end that leaves or is in limbo: its owner has to roll; after the grace it is recovered (R22).
    pub close: Option<BookieId>,
    /// Copies for members that leave, or that the topic wants.
    pub copies: Copies,
    /// Some member may lack entries: all of them have to be asked (1.6).
    pub look: bool,
}

impl Needs {
    /// Nothing at all.
    #[must_use]
    pub fn none(self) -> bool {
        self.close.is_none() && self.copies == Copies::Enough && !self.look
    }
}

/// Looks at one record. `copies`: what its topic wants; `has_room`: whether a bookie may get another repair now.
#[must_use]
pub fn needs(
    record: &LedgerRecord,
    table: &BookieTable,
    copies: usize,
    has_room: impl Fn(BookieId) -> bool,
) -> Needs {
    needs_among(record, table, copies, &|best, _| best.iter().copied().filter(|b| has_room(*b)).collect())
}

/// As [`needs`], for a caller that compares the best spares with each other.
#[must_use]
pub fn needs_among(
    record: &LedgerRecord,
    table: &BookieTable,
    copies: usize,
    available: Available<'_>,
) -> Needs {
    Needs {
        close: close(record, table),
        copies: target(record, table, copies, available),
        look: look(record, table),
    }
}

fn close(record: &LedgerRecord, table: &BookieTable) -> Option<BookieId> {
    if record.state == LedgerState::Closed {
        return None;
    }
    let goes = |b: &BookieId| {
        let state = table.get(*b).map(|b| b.state);
        leaves(state).is_some() || state == Some(BookieState::Limbo)
    };
    record.last_fragment()?.ensemble.iter().copied().find(goes)
}

fn target(record: &LedgerRecord, table: &BookieTable, copies: usize, available: Available<'_>) -> Copies {
    let mut found = Copies::Enough;
    let ensembles = |fits: &dyn Fn(&[BookieId]) -> bool| -> Vec<&[BookieId]> {
        fragments(record, fits)
            .into_iter()
            .filter_map(|first| record.fragment_of(first))
            .map(|f| &f.ensemble[..])
            .collect()
    };
    let mut wanted: Vec<(&[BookieId], Option<BookieId>)> = Vec::new();
    for from in leaving(record, table) {
        wanted.extend(ensembles(&|e| e.contains(&from)).into_iter().map(|e| (e, Some(from))));
    }
    wanted.extend(ensembles(&|e| is_small(record, e.len(), copies)).into_iter().map(|e| (e, None)));
    // A fragment that has lost all its replicas will probably never be repaired, so it comes last.
    wanted.sort_by_key(|(ensemble, _)| ensemble.iter().all(|b| is_gone(table, *b)));
    // A target joins the first fragment that it can, so the spares of a fragment that waits for a better one must wait too.
    let mut waiting: Vec<BookieId> = Vec::new();
    // R22: whoever may still be asked for by the ledger's writer should not get it fenced by a repair's add.
    let open_end: &[BookieId] = match record.last_fragment() {
        Some(f) if record.state != LedgerState::Closed => &f.ensemble,
        _ => &[],
    };
    for (ensemble, failed) in wanted {
        let spares = table.spares_for(record, ensemble, failed.as_slice());
        let best = best_spares(record, table, ensemble, failed, &spares);
        if best.is_empty() {
            if found == Copies::Enough {
                found = Copies::NoTarget;
            }
            continue;
        }
        // A busy bookie is waited for if the others are placed worse, because the replica would have to be copied again.
        let free = available(&best, failed).into_iter().filter(|b| !waiting.contains(b));
        if let Some(b) = free.min_by_key(|b| open_end.contains(b)).and_then(|b| table.get(b)) {
            return Copies::Target { bookie: b.id, limbo_count: b.limbo_count };
        }
        found = Copies::Busy;
        waiting.extend(spares.iter().map(|b| b.id));
    }
    found
}

/// Those of `spares` that have the best rank. A drain also keeps the replica in its zone, if another zone is no better.
fn best_spares(
    record: &LedgerRecord,
    table: &BookieTable,
    ensemble: &[BookieId],
    leaving: Option<BookieId>,
    spares: &[BookieInfo],
) -> Vec<BookieId> {
    let staying = table.locations(ensemble, leaving.as_slice());
    let drained = leaving.and_then(|b| table.get(b)).filter(|b| b.state == BookieState::Draining);
    let key = |b: &BookieInfo| (table.rank(record, &staying, b), drained.is_some_and(|d| d.zone != b.zone));
    let best = spares.iter().map(key).min();
    spares.iter().filter(|b| Some(key(b)) == best).map(|b| b.id).collect()
}

fn look(record: &LedgerRecord, table: &BookieTable) -> bool {
    if record.state == LedgerState::Closed
        && (record.unchecked || record.fragments.iter().any(|f| !f.under.is_empty()))
    {
        return true;
    }
    let limbo = |b: &BookieId| table.get(*b).is_some_and(|b| b.state == BookieState::Limbo);
    record.fragments.iter().flat_map(|f| &f.ensemble).any(|b| limbo(b) && !expected(record, *b).is_empty())
}
