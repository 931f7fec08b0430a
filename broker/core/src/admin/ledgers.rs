//! Lists ledgers.

use futures::future::BoxFuture;
use tidemill_types::{
    ErrorCode, LedgerId, LedgerRecord,
    meta::{Answer, Query},
};

use super::Admin;
use crate::{
    access::{Permission, RequestContext, Resource},
    api::{LedgerInfo, LedgerQuery},
    error::RequestError,
    limits,
};

/// Ledgers in one read from the quorum.
pub(super) const PAGE: u32 = 1_000;

impl Admin {
    /// Lists ledgers in order of id. For a single ledger it also asks each bookie what it stores.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `UNKNOWN_TOPIC`, `UNKNOWN_LEDGER`, or the quorum is unavailable.
    pub fn list_ledgers<'a>(
        &'a self,
        ctx: &'a RequestContext,
        query: &'a LedgerQuery,
    ) -> BoxFuture<'a, Result<Vec<LedgerInfo>, RequestError>> {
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
                return Ok(vec![LedgerInfo { replicas, ..self.ledger_info(record) }]);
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
                    found.push(self.ledger_info(r));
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

    /// Adds the names of the topic and the bookies, and the ledger's position in its chain.
    pub(super) fn ledger_info(&self, record: LedgerRecord) -> LedgerInfo {
        let table = self.metadata.mirror().table();
        let link =
            table.partition(record.partition).and_then(|p| p.chain.iter().find(|c| c.ledger == record.id));
        let bookies = record.fragments.iter().flat_map(|f| &f.ensemble);
        LedgerInfo {
            topic: table.topic(record.partition.topic).map_or_else(String::new, |t| t.name.to_string()),
            base_offset: link.map(|c| c.base_offset),
            bookie_names: bookies.filter_map(|b| Some((*b, table.member(*b)?.name.clone()))).collect(),
            replicas: Vec::new(),
            record,
        }
    }
}
