//! What the answers of all members tell (1.6 step 7).

use std::collections::BTreeSet;

use tidemill_types::{BookieId, BookieState, LedgerRecord};

use super::{
    events::Held,
    job::is_gone,
    read_only::replacing,
    span::{expected, missing, span},
};
use crate::{BookieInfo, BookieTable};

tidemill_types::safety_rules! {
    /// Switches for the model checker's negative tests; everything is on in production.
    pub struct LookRules {
        /// Only a pass in which each member answered clears anything (off: a silent member is skipped).
        pub every_member_answers: bool = true,
        /// A replica that can be repaired goes first (off: the first by uuid, even if its bookie is full and has no spare).
        pub repairable_first: bool = true,
    }
}

/// The verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Every member that is not lost answered and has everything.
    Complete,
    /// This member lacks entries and can be filled up.
    Lacks {
        /// Its uuid.
        bookie: BookieId,
        /// Its limbo count at the choice.
        limbo_count: u32,
    },
    /// Somebody did not answer, nobody who did lacks anything.
    Unknown,
}

/// The members to be asked: all that are not lost.
fn asked(record: &LedgerRecord, table: &BookieTable) -> BTreeSet<BookieId> {
    record.fragments.iter().flat_map(|f| f.ensemble.iter().copied()).filter(|b| !is_gone(table, *b)).collect()
}

/// Judges the answers. `held` gives a member's answer, [`Held::Unknown`] when there was none.
#[must_use]
pub fn verdict(
    record: &LedgerRecord,
    table: &BookieTable,
    held: impl Fn(BookieId) -> Held,
    rules: LookRules,
) -> Verdict {
    let (incomplete, all) = survey(record, table, held);
    // One repair runs at a time, so one that is bound to fail must not come first every time.
    let difficulty = |b: &&BookieInfo| match b.state {
        _ if !rules.repairable_first => 0,
        BookieState::Rw => 0,
        BookieState::Ro if replacing(record, table, b.id).is_none() => 2,
        _ => 1,
    };
    match incomplete.iter().filter_map(|b| table.get(*b)).min_by_key(difficulty) {
        Some(b) => Verdict::Lacks { bookie: b.id, limbo_count: b.limbo_count },
        None if all || !rules.every_member_answers => Verdict::Complete,
        None => Verdict::Unknown,
    }
}

/// The members that lack entries, and whether all the others are known to be complete.
pub(super) fn survey(
    record: &LedgerRecord,
    table: &BookieTable,
    held: impl Fn(BookieId) -> Held,
) -> (Vec<BookieId>, bool) {
    let asked = asked(record, table);
    // A fragment of which every member is lost says nothing: there is nobody to clear anything.
    let orphan = (0..record.fragments.len()).any(|i| {
        span(record, i).is_some_and(|s| s.first <= s.last)
            && !record.fragments[i].ensemble.iter().any(|b| asked.contains(b))
    });
    let (mut incomplete, mut all) = (Vec::new(), !orphan);
    for bookie in asked {
        let wanted = expected(record, bookie);
        if wanted.is_empty() {
            continue;
        }
        let info = table.get(bookie);
        let lacks = match held(bookie) {
            Held::Ranges { ranges, complete } => {
                let whole = missing(&wanted, &ranges).is_empty();
                // In limbo what is missing is not denied; there it is to be filled up all the same.
                let limbo = info.is_some_and(|b| b.state == BookieState::Limbo);
                if !whole && !complete && !limbo {
                    all = false;
                }
                !whole && (complete || limbo)
            }
            Held::Unknown => {
                all = false;
                false
            }
        };
        incomplete.extend(lacks.then_some(bookie));
    }
    (incomplete, all)
}
