//! Tells moves from repairs. A move only improves the placement of a ledger that has all its replicas, so it runs in the background,
//! and gives way as soon as the ledger needs a repair.

use std::time::Duration;

use tidemill_ledger::{
    BookieTable,
    core::repair::{Job, can_move, job, needs},
};
use tidemill_types::{
    BookieId, BookieState, LedgerId, LedgerRecord, MemberId,
    meta::{FinishRepair, RepairOutcome},
};

use super::run::Worker;

/// How often a move checks whether its ledger needs a repair.
pub(super) const RECHECK: Duration = Duration::from_secs(5);

/// Why this bookie is the target of a repair.
pub(super) enum Purpose {
    /// A replica is missing or is being drained.
    Repair,
    /// The record shows which replica is badly spread.
    Spread,
    /// The replica of this bookie moves here.
    Balance(BookieId),
    /// It was meant to balance, but a replica of another zone now needs a target.
    Outdated,
}

impl Worker {
    pub(super) async fn purpose(&self, record: &LedgerRecord, table: &BookieTable, copies: usize) -> Purpose {
        let me = self.serving.id;
        if !self.is_target(record) {
            return Purpose::Repair;
        }
        let is_whole = needs(record, table, copies, |_| true).none();
        match job(record, table, copies, me) {
            Some(Job::Replace { .. }) if is_whole => Purpose::Spread,
            Some(Job::Replace { from, .. }) if !table.share_zone(from, me) => {
                self.balance_source(record.id).await.map_or(Purpose::Repair, |_| Purpose::Outdated)
            }
            None if is_whole => {
                let source = self.balance_source(record.id).await;
                source
                    .filter(|source| can_move(record, table, *source, me))
                    .map_or(Purpose::Repair, Purpose::Balance)
            }
            _ => Purpose::Repair,
        }
    }

    /// Returns whether a move should continue. If not, it has ended.
    pub(super) async fn continues_move(&self, ledger: LedgerId) -> bool {
        let Some(record) = self.record(ledger).await.filter(|record| self.is_target(record)) else {
            return false;
        };
        let (table, copies) = self.surroundings(Some(&record)).await;
        let is_useful = needs(&record, &table, copies, |_| true).none()
            && table.get(self.serving.id).is_some_and(|me| me.state == BookieState::Rw);
        if !is_useful {
            self.give_way(&record).await;
        }
        is_useful
    }

    /// Ends a move, so that the auditor can choose a target for the repair.
    pub(super) async fn give_way(&self, record: &LedgerRecord) {
        tracing::info!(ledger = %record.id, "cancelling a move, because a bookie has changed its state");
        let (ledger, version, target) = (record.id, record.version, self.serving.id);
        self.tell(FinishRepair { ledger, version, target, outcome: RepairOutcome::Abandoned }).await;
    }

    fn is_target(&self, record: &LedgerRecord) -> bool {
        record.repair.as_ref().is_some_and(|repair| repair.target == self.serving.id)
    }

    /// Only the leader that started the move knows. Without an answer, the repair finds no job and is abandoned.
    async fn balance_source(&self, ledger: LedgerId) -> Option<BookieId> {
        let found = self.client.placement().await?.moves.into_iter().find(|m| m.ledger == ledger.0)?;
        uuid::Uuid::from_slice(&found.source).ok().map(MemberId)
    }
}
