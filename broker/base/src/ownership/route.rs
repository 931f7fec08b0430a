//! From a topic's name and a partition's index to the log that serves it, or to an error that names the owner.

use std::sync::Arc;

use tidemill_meta_client::MetaTable;
use tidemill_partition_log::{FetchError, LogState, PartitionLog};
use tidemill_types::{Epoch, ErrorCode, PartitionId};

use super::Ownership;
use crate::{
    access::RequestContext,
    deadline::Deadline,
    error::RequestError,
    metadata::{Topic, live_owner, name_of},
    names::address,
    ownership::table::Held,
};

impl Ownership {
    /// The broker to which a request about a partition should be forwarded, if any.
    pub fn forward_to(&self, ctx: &RequestContext, id: PartitionId) -> Option<String> {
        if ctx.forwarded || self.owned.get(id).is_some() { None } else { self.metadata.remote_owner(id) }
    }

    /// The log of a partition that this broker holds, in whatever state. `known`: the epoch that the client knows, 0 = none.
    ///
    /// # Errors
    /// `NOT_OWNER` with the owner, `NO_OWNER`. Both mean that nothing was written.
    pub fn log(
        &self,
        topic: &Topic,
        id: PartitionId,
        known: Epoch,
    ) -> Result<Arc<PartitionLog>, RequestError> {
        match self.owned.get(id) {
            // Every request carries the epoch that the client knows; a broker with a lower one is not the owner (metadata,
            // Sessions). An older one is fine: the response carries the new one.
            Some(Held::Log(log)) if matches!(log.state(), LogState::Recovering | LogState::Serving) => {
                if known <= log.epoch() {
                    Ok(log)
                } else {
                    Err(self.stale_epoch(topic, id, log.epoch()))
                }
            }
            Some(Held::Log(_)) => Err(self.not_here(topic, id)),
            Some(Held::Opening(epoch)) if known > epoch => Err(self.stale_epoch(topic, id, epoch)),
            Some(Held::Opening(_)) => {
                self.owned.want(id);
                self.node.metrics().no_owner.inc();
                Err(RequestError::opening(&name_of(topic, id)))
            }
            _ => Err(self.not_here(topic, id)),
        }
    }

    /// As [`Self::log`], but waits for a take-over by this broker, at most until `deadline`.
    ///
    /// # Errors
    /// As [`Self::log`]; `NO_OWNER` when the wait ends.
    pub async fn ready_log(
        &self,
        topic: &Topic,
        id: PartitionId,
        known: Epoch,
        deadline: Deadline,
    ) -> Result<Arc<PartitionLog>, RequestError> {
        let mut changed = self.owned.subscribe();
        loop {
            changed.mark_unchanged();
            match self.log(topic, id, known) {
                Ok(log) if log.state() == LogState::Recovering => {
                    if deadline.bound(log.ready()).await.is_err() {
                        return Err(RequestError::opening(&name_of(topic, id)));
                    }
                }
                Err(f) if f.code() == ErrorCode::NoOwner && self.is_mine(id) => {
                    if !matches!(deadline.bound(changed.changed()).await, Ok(Ok(()))) {
                        return Err(f);
                    }
                }
                done => return done,
            }
        }
    }

    /// Translates a read error of the log.
    pub fn read_error(&self, topic: &Topic, id: PartitionId, e: &FetchError) -> RequestError {
        let name = name_of(topic, id);
        let error = RequestError::new(e.code(), format!("read {name}: {e}"));
        match e {
            FetchError::NotOwner => self.not_here(topic, id),
            FetchError::NotReady => RequestError::opening(&name),
            FetchError::OutOfRange { log_start, high_watermark, .. } => {
                error.with_log(*log_start, *high_watermark)
            }
            FetchError::Trimmed { log_start } => {
                error.with_log(*log_start, self.owned.log(id).map_or(*log_start, |l| l.high_watermark()))
            }
            _ => error,
        }
    }

    /// The planner wants this broker to own it.
    fn is_mine(&self, id: PartitionId) -> bool {
        self.metadata.mirror().table().partition(id).is_some_and(|p| p.assigned == Some(self.node.member()))
    }

    /// The client knows a newer epoch than the one that this broker holds: somebody else owns it by now, known here or not.
    fn stale_epoch(&self, topic: &Topic, id: PartitionId, held: Epoch) -> RequestError {
        let error = self.not_here(topic, id);
        if error.code() == ErrorCode::NotOwner {
            return error;
        }
        self.node.metrics().not_owner.inc();
        RequestError::not_owner(&name_of(topic, id), None, held)
    }

    /// Who owns it, if not this broker.
    pub fn not_here(&self, topic: &Topic, id: PartitionId) -> RequestError {
        let table = self.metadata.mirror().table();
        let error = not_here(&table, topic, id, self);
        drop(table);
        match error.code() {
            ErrorCode::NotOwner => self.node.metrics().not_owner.inc(),
            _ => self.node.metrics().no_owner.inc(),
        };
        error
    }
}

fn not_here(table: &MetaTable, topic: &Topic, id: PartitionId, ownership: &Ownership) -> RequestError {
    let name = name_of(topic, id);
    let Some(p) = table.partition(id) else { return RequestError::no_owner(&name) };
    match live_owner(p, table) {
        Some(m) if m.id != ownership.node.member() => {
            RequestError::not_owner(&name, Some(address(&m.endpoint)), p.epoch)
        }
        _ => {
            if p.assigned == Some(ownership.node.member()) {
                ownership.owned.want(id);
            }
            RequestError::no_owner(&name)
        }
    }
}
