//! Executes a request on the broker that it was routed to.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{RequestContext, require_broker},
    api::{
        ProducerDescription, TRANSACTIONS_TOPIC, TransactionDescription, TransactionList, TransactionalId,
    },
    coordinator::handle::Handle,
    deadline::Deadline,
    error::RequestError,
    metadata::{Topic, name_of},
    peers::Service,
};
use tidemill_transaction::Entry;
use tidemill_types::{Epoch, PartitionId};

use super::{Transactions, calls, machine::TransactionMachine, operations};

/// Longest wait for a coordinator to load, or for the markers of a transaction.
const WAIT: Duration = Duration::from_secs(5);
/// Producers in one description of a partition.
const MAX_PRODUCERS: usize = 10_000;
/// Bytes of one broker's list of ids.
const MAX_LIST_BYTES: usize = 3 << 20;

/// The end of a wait that leaves time to respond.
pub(super) fn bounded_wait(ctx: &RequestContext) -> Deadline {
    Deadline::within(ctx.deadline.remaining().map_or(WAIT, |left| WAIT.min(left / 2)))
}

impl Transactions {
    /// Serves what another broker sent to [`Service::Transactions`].
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the request is malformed, or the error of its operation.
    pub fn serve_transaction_request<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, RequestError>> {
        Box::pin(async move {
            require_broker(ctx)?;
            let response = match Service::Transactions.after_version(&request)? {
                [operations::TAG, rest @ ..] => operations::dispatch(self, ctx, rest)?,
                other => calls::dispatch(self, ctx, other)?,
            };
            response.await
        })
    }

    /// The coordinator in a partition of the transactions topic, if it runs on this broker.
    pub(super) async fn transaction_coordinator(
        &self,
        partition: PartitionId,
        deadline: Deadline,
    ) -> Result<(Topic, Handle<TransactionMachine>), RequestError> {
        let topic = self
            .metadata
            .topic(TRANSACTIONS_TOPIC)
            .map_err(|_| RequestError::not_ready("its metadata is out of date"))?;
        let id = topic.partition(partition.index)?;
        let log = self.ownership.ready_log(&topic, id, Epoch(0), deadline).await?;
        let handle = self.coordinators.get(&log, &name_of(&topic, id), deadline).await?;
        Ok((topic, handle))
    }

    pub(super) fn coordinator_address(&self, partition: PartitionId) -> String {
        self.transaction_coordinator_of(partition).map(|c| c.address).unwrap_or_default()
    }

    pub(super) async fn list_own_transactions(
        &self,
        ctx: &RequestContext,
    ) -> Result<TransactionList, RequestError> {
        let topic = self.metadata.topic(TRANSACTIONS_TOPIC)?;
        let mut list =
            TransactionList { transactions: Vec::new(), missing: (0..topic.count.get()).collect() };
        let (mut bytes, deadline) = (0, bounded_wait(ctx));
        for index in 0..topic.count.get() {
            let partition = topic.partition(index)?;
            let Ok((_, handle)) = self.transaction_coordinator(partition, deadline).await else { continue };
            let address = self.coordinator_address(partition);
            let read = move |m: &TransactionMachine| {
                m.state.entries().map(|(id, e)| summary(id, e, &address)).collect::<Vec<_>>()
            };
            let Ok(own) = handle.query(deadline, read).await else { continue };
            list.transactions.extend(own.into_iter().take_while(|d| {
                bytes += 64 + d.id.as_str().len() + d.coordinator.len();
                bytes <= MAX_LIST_BYTES
            }));
            if bytes > MAX_LIST_BYTES {
                break;
            }
            list.missing.retain(|i| *i != index);
        }
        Ok(list)
    }

    pub(super) async fn own_producers(
        &self,
        ctx: &RequestContext,
        id: PartitionId,
    ) -> Result<Vec<ProducerDescription>, RequestError> {
        let name = self
            .metadata
            .live_topic_name(id.topic)
            .ok_or_else(|| RequestError::not_ready("it does not know the topic"))?;
        let topic = self.metadata.topic(&name)?.with_id(Some(id.topic))?;
        let log = self.ownership.ready_log(&topic, id, Epoch(0), bounded_wait(ctx)).await?;
        log.confirm_ownership().await.map_err(|e| self.ownership.read_error(&topic, id, &e))?;
        let describe = |p: tidemill_partition_log::producers::ProducerSummary| ProducerDescription {
            producer: p.producer,
            last_sequence: p.last_sequence,
            last_append_ms: p.last_append_ms,
            transaction_start: p.transaction_start,
        };
        Ok(log.producers(MAX_PRODUCERS).into_iter().map(describe).collect())
    }
}

/// A description without partitions and groups.
pub(super) fn summary(id: &TransactionalId, entry: &Entry, coordinator: &str) -> TransactionDescription {
    TransactionDescription {
        id: id.clone(),
        producer: entry.producer,
        flow: entry.flow,
        state: entry.state(),
        timeout_ms: entry.timeout_ms,
        started_ms: entry.transaction.as_ref().map(|t| t.started_ms),
        updated_ms: entry.updated_ms,
        partitions: Vec::new(),
        groups: Vec::new(),
        coordinator: coordinator.to_owned(),
    }
}
