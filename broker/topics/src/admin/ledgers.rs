//! Lists ledgers.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    api::LedgerQuery,
    error::RequestError,
    limits,
};
use tidemill_ledger::Holds;
use tidemill_proto::v1;
use tidemill_types::{
    BookieId, ErrorCode, LedgerId, LedgerRecord, LedgerState,
    meta::{Answer, Query},
};

use super::Admin;

/// Ledgers in one read from the quorum.
pub(super) const PAGE: u32 = 1_000;
/// Ranges of missing entries that are told of one copy.
const MAX_RANGES: usize = 1_000;

impl Admin {
    /// Lists ledgers in order of id. For a single ledger it also asks each bookie what it stores.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `UNKNOWN_TOPIC`, `UNKNOWN_LEDGER`, or the quorum is unavailable.
    pub fn list_ledgers<'a>(
        &'a self,
        ctx: &'a RequestContext,
        query: &'a LedgerQuery,
    ) -> BoxFuture<'a, Result<Vec<v1::Ledger>, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Describe, Resource::Cluster).await?;
            if query.limit > limits::MAX_LEDGERS {
                return Err(RequestError::invalid(
                    "limit",
                    query.limit,
                    &format!("0 to {}", limits::MAX_LEDGERS),
                ));
            }
            if query.partition.is_some() && query.topic.is_none() {
                let why = "a partition is named without a topic";
                return Err(RequestError::invalid_because(
                    "partition",
                    why,
                    "topic and partition, or neither",
                ));
            }
            if let Some(id) = query.ledger {
                let record = self.ledger(ctx, id).await?;
                let replicas = ctx.deadline.bound(self.ownership.logs().ledgers.holdings(&record)).await?;
                return Ok(vec![self.show_ledger(&record, &replicas)]);
            }
            let topic = query.topic.as_deref().map(|name| self.metadata.any_topic(name)).transpose()?;
            if let (Some(topic), Some(index)) = (&topic, query.partition) {
                topic.partition(index)?;
            }
            let limit = if query.limit == 0 { limits::DEFAULT_LEDGERS } else { query.limit };
            let mut found = Vec::new();
            let visit = |r: LedgerRecord| {
                if topic.as_ref().is_none_or(|t| t.id == r.partition.topic)
                    && query.partition.is_none_or(|index| index == r.partition.index)
                {
                    found.push(self.show_ledger(&r, &[]));
                }
                found.len() < limit as usize
            };
            self.scan_ledgers(ctx, query.after, |after| Query::Ledgers { after, limit: PAGE }, visit).await?;
            Ok(found)
        })
    }

    pub(super) async fn ledger(
        &self,
        ctx: &RequestContext,
        id: LedgerId,
    ) -> Result<LedgerRecord, RequestError> {
        match self.metadata.read(ctx, Query::Ledger(id)).await? {
            Answer::Ledger(Some(record)) => Ok(record),
            Answer::Ledger(None) => {
                Err(RequestError::new(ErrorCode::UnknownLedger, format!("ledger {id} does not exist")))
            }
            _ => Err(RequestError::unexpected_response("read a ledger")),
        }
    }

    /// Visits ledgers in order of id until `visit` returns false. `page` builds the query for the next [`PAGE`] of them.
    pub(super) async fn scan_ledgers(
        &self,
        ctx: &RequestContext,
        mut after: Option<LedgerId>,
        page: impl Fn(Option<LedgerId>) -> Query,
        mut visit: impl FnMut(LedgerRecord) -> bool,
    ) -> Result<(), RequestError> {
        loop {
            let Answer::Ledgers(records) = self.metadata.read(ctx, page(after)).await? else {
                return Err(RequestError::unexpected_response("read ledgers"));
            };
            let full = records.len() == PAGE as usize;
            after = records.last().map(|r| r.id);
            if !records.into_iter().all(&mut visit) || !full {
                return Ok(());
            }
        }
    }

    /// Adds the names of the topic and the bookies, and the ledger's position in its chain. `replicas` is what each bookie stores.
    pub(super) fn show_ledger(&self, r: &LedgerRecord, replicas: &[(BookieId, Holds)]) -> v1::Ledger {
        let table = self.metadata.mirror().table();
        let link = table.partition(r.partition).and_then(|p| p.chain.iter().find(|c| c.ledger == r.id));
        let name = |b: &BookieId| table.member(*b).map_or_else(String::new, |m| m.name.clone());
        v1::Ledger {
            id: r.id.0,
            topic: table.topic(r.partition.topic).map_or_else(String::new, |t| t.name.to_string()),
            partition: r.partition.index,
            epoch: r.epoch.0,
            state: state(r.state).to_owned(),
            ack_quorum: r.ack_quorum.into(),
            last_entry: r.last_entry.map(|e| e.0),
            length: r.length,
            records: r.records,
            fragments: r
                .fragments
                .iter()
                .map(|f| v1::LedgerFragment {
                    first_entry: f.first_entry.0,
                    ensemble: f.ensemble.iter().map(ToString::to_string).collect(),
                    names: f.ensemble.iter().map(name).collect(),
                    under: f.under.iter().flat_map(|u| [u.first.0, u.last.0]).collect(),
                })
                .collect(),
            unchecked: r.unchecked,
            created_ms: r.created_ms,
            version: r.version.0,
            base_offset: link.map_or(-1, |c| c.base_offset.0),
            repair: r.repair.as_ref().map(|p| v1::Repair {
                target: p.target.to_string(),
                worker: p.worker.to_string(),
                since_ms: p.since_ms,
            }),
            copies: replicas.iter().map(|(b, holds)| copy(*b, name(b), holds)).collect(),
        }
    }
}

/// What a member holds of a ledger.
fn copy(bookie: BookieId, name: String, holds: &Holds) -> v1::LedgerCopy {
    let (state, missing) = match holds {
        Holds::Whole => ("whole", &[][..]),
        Holds::Lacks(missing) => ("lacks", &missing[..]),
        Holds::Damaged(missing) => ("damaged", &missing[..]),
        Holds::Unknown => ("unknown", &[][..]),
    };
    // Every other entry may be missing: who needs the whole list asks the bookie.
    let missing = missing.iter().take(MAX_RANGES).flat_map(|r| [r.first.0, r.last.0]).collect();
    v1::LedgerCopy { bookie: bookie.to_string(), name, state: state.to_owned(), missing }
}

pub(super) fn state(s: LedgerState) -> &'static str {
    match s {
        LedgerState::Open => "open",
        LedgerState::InRecovery => "in_recovery",
        LedgerState::Closed => "closed",
    }
}
