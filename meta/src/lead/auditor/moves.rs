//! Decides when replicas are moved to spread them over nodes and zones. Pure.

use std::{collections::BTreeMap, time::Duration};

use tidemill_ledger::{BookieTable, core::repair::move_target};
use tidemill_types::{BookieId, BookieState, Incarnation, LedgerId, LedgerRecord};

use super::{
    pass::{Memory, Pass, start},
    stored::Stored,
};

/// Moves in progress in the cluster, and to one bookie. The bookie also limits the bytes per second.
pub(super) const MAX_MOVES: usize = 32;
pub(super) const MAX_MOVES_PER_BOOKIE: usize = 4;
/// Ledgers for which one pass searches a target.
const MAX_SEARCHES: usize = 256;

/// What is remembered between passes.
#[derive(Debug, Default)]
pub(super) struct Moves {
    /// Since when each bookie has been up with the same process, state and node.
    steady: BTreeMap<BookieId, ((Incarnation, BookieState, String), Duration)>,
    /// The last ledger that was searched. The next pass continues after it.
    cursor: Option<LedgerId>,
}

impl Moves {
    pub(super) fn see(&mut self, table: &BookieTable, now: Duration) {
        let before = std::mem::take(&mut self.steady);
        for bookie in table.iter().filter(|b| b.live && !b.restarting) {
            let current = (bookie.incarnation, bookie.state, bookie.node.clone());
            let since =
                before.get(&bookie.id).filter(|(seen, _)| *seen == current).map_or(now, |(_, since)| *since);
            self.steady.insert(bookie.id, (current, since));
        }
    }
}

impl Memory {
    /// Whether a bookie has been up for the grace period.
    pub(super) fn is_steady(&self, bookie: BookieId, now: Duration) -> bool {
        self.moves
            .steady
            .get(&bookie)
            .is_some_and(|(_, since)| now.saturating_sub(*since) >= self.settings.grace)
    }

    /// Replicas that differ never move, because they are evidence for an administrator.
    pub(super) fn may_move(&self, ledger: &LedgerRecord, now: Duration) -> bool {
        !self.is_paused(ledger, now)
            && !self.divergent.contains_key(&ledger.id)
            && ledger.fragments.iter().flat_map(|f| &f.ensemble).all(|b| self.is_steady(*b, now))
    }

    /// Starts moves for some of `ledgers`, which need no repair and are in order of ID. `busy` counts the repairs by target.
    pub(super) fn start_moves(
        &mut self,
        ledgers: &[Stored<'_>],
        busy: &mut BTreeMap<BookieId, usize>,
        now: Duration,
        pass: &mut Pass,
    ) {
        let per_bookie = self.settings.per_bookie.min(MAX_MOVES_PER_BOOKIE);
        let (searched, next) =
            ledgers.split_at(ledgers.partition_point(|s| Some(s.ledger.id) <= self.moves.cursor));
        for &stored in next.iter().chain(searched).take(MAX_SEARCHES) {
            let ledger = stored.ledger;
            if busy.values().sum::<usize>() >= MAX_MOVES {
                return;
            }
            self.moves.cursor = Some(ledger.id);
            if !self.may_move(ledger, now) {
                continue;
            }
            let has_room = |bookie| {
                self.is_steady(bookie, now)
                    && busy.get(&bookie).is_none_or(|n| *n < per_bookie)
                    && self.loads.has_room(stored, bookie)
            };
            if let Some(target) = move_target(ledger, &pass.table, has_room) {
                *busy.entry(target.id).or_default() += 1;
                self.loads.assign(stored, target.id);
                self.pause(ledger.id, ledger.fragment_seq, Some(target.id), now);
                pass.commands.push(start(ledger, target.id, target.limbo_count));
            }
        }
    }
}
