//! The identity under which this broker owns a partition, and the metadata operations that need nothing else.

use std::{cmp::Reverse, sync::Arc, time::Duration};

use tidemill_ledger::{BookieTable, LedgerWriter, MetaError};
use tidemill_placement::{Excess, Shortage, choose_ensemble};
use tidemill_runtime::retry::{Backoff, Retry};
use tidemill_types::{
    BookieId, BookieState, Epoch, LedgerRecord, Member, MemberRole, PartitionId, Replication, SessionId,
    meta::{Command, CreateLedger, PartitionView, Rejection, Reply},
};

use crate::{Activity, LogContext, failures::LogId, schedule::Deadline};

/// Why an operation on the chain did not finish.
#[derive(Debug)]
pub(super) enum Stop {
    /// This broker may still be the owner. Retry later.
    Retry(String),
    /// This broker is no longer the owner.
    Drop(String),
}

impl Stop {
    pub(super) fn deleted() -> Self {
        Self::Drop("the partition was deleted".to_owned())
    }

    pub(super) fn released() -> Self {
        Self::Drop("the partition was released".to_owned())
    }
}

/// One partition in one epoch. Immutable.
#[derive(Clone)]
pub(super) struct Owner {
    pub(super) ctx: Arc<LogContext>,
    pub(super) id: PartitionId,
    pub(super) epoch: Epoch,
    /// The session that acquired this epoch. No other session proves ownership.
    pub(super) session: SessionId,
}

impl Owner {
    pub(super) fn log_id(&self) -> LogId {
        (self.id, self.epoch)
    }

    /// Asks for maintenance at this time at the latest. Each maintenance must ask again.
    pub(super) fn maintain_at(&self, deadline: Deadline) {
        self.ctx.schedule.lock().add(self.id, deadline);
    }

    /// Asks for maintenance at the next tick.
    pub(super) fn maintain_soon(&self) {
        self.maintain_at(Deadline::Boot(Duration::ZERO));
    }

    /// Records a failed attempt for the broker's health.
    pub(super) fn failed(&self, activity: Activity, error: &str) {
        self.ctx.failures.failed(self.log_id(), activity, self.ctx.clock.boottime(), error);
    }

    /// Ends what [`Self::failed`] began.
    pub(super) fn recovered(&self, activity: Activity) {
        self.ctx.failures.clear(self.log_id(), activity);
    }

    pub(super) fn retry(&self) -> Retry {
        Backoff::new(self.ctx.config.retry.0, self.ctx.config.retry.1).start()
    }

    /// A linearizable read of the partition and its ledgers.
    pub(super) async fn read_view(&self) -> Result<PartitionView, Stop> {
        self.ctx.meta.partition(self.id).await?.ok_or_else(Stop::deleted)
    }

    /// Succeeds if the view names this epoch and this session.
    pub(super) fn check(&self, view: &PartitionView) -> Result<(), Stop> {
        let p = &view.partition;
        if p.epoch == self.epoch && p.owner.is_some_and(|o| o.session == self.session) {
            Ok(())
        } else {
            Err(Stop::Drop(format!("ownership has changed; the current epoch is {}", p.epoch)))
        }
    }

    /// Creates a ledger of this epoch that is in no chain yet. If the response is lost, the auditor removes the ledger.
    /// A ledger for `essential` entries uses read-only bookies if too few are writable.
    pub(super) async fn create_ledger(
        &self,
        replication: Replication,
        essential: bool,
    ) -> Result<LedgerRecord, Stop> {
        let table = self.bookies(replication);
        let hint = self.hint();
        let ensemble = self
            .ensemble(&table, replication)
            .or_else(|e| {
                essential.then(|| self.ensemble_in_headroom(&table, replication, hint)).flatten().ok_or(e)
            })
            .map_err(|e| Stop::Retry(format!("cannot choose bookies for a new ledger: {e}")))?;
        let command = Command::CreateLedger(CreateLedger {
            partition: self.id,
            epoch: self.epoch,
            ensemble,
            ack_quorum: replication.ack_quorum,
        });
        match self.ctx.meta.propose(command).await {
            Ok(Ok(Reply::Ledger(record))) => Ok(record),
            Ok(Ok(other)) => Err(Stop::Retry(format!("unexpected reply {other:?}"))),
            Ok(Err(r)) => Err(Stop::from(r)),
            Err(e) => Err(Stop::from(e)),
        }
    }

    /// The bookies from which a new ledger is placed. Whatever decides on a roll must use the same, or the rolls would never end.
    fn bookies(&self, wanted: Replication) -> Arc<BookieTable> {
        let table = self.ctx.meta.bookies().borrow().clone();
        self.ctx.ledgers.without_stalled(table, wanted)
    }

    /// The ensemble that a new ledger would get from the writable bookies of `table`.
    fn ensemble(&self, table: &BookieTable, wanted: Replication) -> Result<Vec<BookieId>, Shortage> {
        let (ledgers, topic) = (&self.ctx.ledgers, self.id.topic);
        let (preferred, zone) = (table.preferred(topic), ledgers.zone());
        let ensemble = choose_ensemble(&members(table), wanted, &[], self.hint(), true, preferred, zone)?;
        Ok(ledgers.without_slow(table, topic, wanted.ack_quorum, ensemble))
    }

    /// Spreads the ledgers of different partitions over the bookies.
    fn hint(&self) -> u64 {
        (self.id.topic.0 << 20) ^ u64::from(self.id.index) ^ (self.epoch.0 << 44)
    }

    /// All writable bookies, and then read-only ones that have headroom.
    fn ensemble_in_headroom(
        &self,
        table: &BookieTable,
        wanted: Replication,
        hint: u64,
    ) -> Option<Vec<BookieId>> {
        let writable: Vec<BookieId> =
            table.iter().filter(|b| b.state == BookieState::Rw).map(|b| b.id).collect();
        let mut members = members(table);
        for (member, bookie) in members.iter_mut().zip(table.iter()) {
            if self.ctx.ledgers.has_headroom(bookie) {
                member.state = BookieState::Rw;
            }
        }
        choose_ensemble(&members, wanted, &[], hint, true, &writable, self.ctx.ledgers.zone()).ok()
    }

    /// Whether a ledger for essential entries can be created now.
    pub(super) fn can_create_ledger(&self, wanted: Replication) -> bool {
        let table = self.ctx.meta.bookies().borrow().clone();
        self.ensemble_in_headroom(&table, wanted, 0).is_some()
    }

    /// How many replicas a new ledger would get now. 0 if too few bookies are writable, for example because their disks are full.
    pub(super) fn available_replicas(&self, wanted: Replication) -> usize {
        let members = members(&self.bookies(wanted));
        choose_ensemble(&members, wanted, &[], 0, true, &[], "").map_or(0, |ensemble| ensemble.len())
    }

    /// Whether a new ledger would be placed better than this writer's, with no fewer working replicas. Nodes count first, then the
    /// topic's pools, then zones, and last a replica in this broker's zone.
    pub(super) fn could_improve_placement(&self, writer: &LedgerWriter, wanted: Replication) -> bool {
        let table = self.bookies(wanted);
        let preferred = table.preferred(self.id.topic);
        let record = writer.record();
        let Some(current) = record.last_fragment().map(|f| &f.ensemble) else { return false };
        let zone = self.ctx.ledgers.zone();
        let is_remote = |ensemble: &[BookieId]| {
            !zone.is_empty() && table.locations(ensemble, &[]).iter().all(|replica| replica.zone != zone)
        };
        if preferred.is_empty()
            && table.excess(current, wanted.ack_quorum) == Excess::default()
            && !is_remote(current)
        {
            return false;
        }
        let score = |ensemble: &[BookieId]| {
            let excess = table.excess(ensemble, wanted.ack_quorum);
            let in_pools = ensemble.iter().filter(|b| preferred.contains(b)).count();
            (excess.nodes, Reverse(in_pools), excess.zones, is_remote(ensemble))
        };
        let working = current.iter().filter(|b| table.get(**b).is_some_and(|b| b.live)).count();
        self.ensemble(&table, wanted).is_ok_and(|new| {
            let (new_score, old_score) = (score(&new), score(current));
            // Only a better spread over nodes is worth dropping a bookie that may return.
            let needed = if new_score.0 < old_score.0 { working } else { current.len() };
            new_score < old_score && new.len() >= needed.min(usize::from(wanted.copies))
        })
    }
}

/// Converts the bookie table to the input of the placement planner.
fn members(table: &BookieTable) -> Vec<Member> {
    table
        .iter()
        .map(|b| Member {
            id: b.id as BookieId,
            role: MemberRole::Bookie,
            name: String::new(),
            incarnation: b.incarnation,
            pending_incarnation: None,
            endpoint: b.endpoint.clone(),
            zone: b.zone.clone(),
            node: b.node.clone(),
            state: b.state,
            limbo_count: b.limbo_count,
            session: b.live.then_some(SessionId(1)),
            lanes: Vec::new(),
            free_bytes: b.free_bytes,
            restarting: b.restarting,
            stalled: false,
        })
        .collect()
}

impl From<Rejection> for Stop {
    fn from(r: Rejection) -> Self {
        match r {
            // Only these mean "not owner" (1.8).
            Rejection::EpochMismatch { .. } | Rejection::SessionExpired => Self::Drop(r.to_string()),
            r => Self::Retry(r.to_string()),
        }
    }
}

impl From<MetaError> for Stop {
    fn from(e: MetaError) -> Self {
        match e {
            MetaError::SessionExpired => Self::Drop(e.to_string()),
            e => Self::Retry(e.to_string()),
        }
    }
}
