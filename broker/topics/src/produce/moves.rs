//! Writes the messages that leave a queue at the owner of their target, and decides the outcome of such a write for good.

use bytes::Bytes;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidemill_broker_base::{
    access::RequestContext,
    api::{ExpiredProducer, Flow, Payload, ProduceRequest},
    error::RequestError,
    metadata::Topic,
};
use tidemill_partition_log::{BatchOutcome, PartitionLog, ProduceError, Reservation, producers::Sequenced};
use tidemill_types::{Epoch, ErrorCode, PartitionId};

use super::{LengthCheck, Writes};

/// How a move's batch may be written. Brokers send it to each other.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct MoveTerms {
    /// The only ownership epoch of the target that may write it. Only the current owner remembers that a producer was closed, so
    /// a late request must not reach the next one.
    pub epoch: Epoch,
    /// Whether deliveries wait for it, so that it may use more of the headroom of full disks.
    pub is_urgent: bool,
}

impl MoveTerms {
    pub(super) fn reserve(
        self,
        log: &PartitionLog,
        bytes: u64,
    ) -> Result<BoxFuture<'_, Result<Reservation, ProduceError>>, RequestError> {
        if log.epoch() != self.epoch {
            let why = format!("partition {} has a new owner; nothing was written", log.id());
            return Err(RequestError::new(ErrorCode::StaleEpoch, why));
        }
        Ok(log.reserve_for_move(usize::try_from(bytes).unwrap_or(usize::MAX), self.is_urgent))
    }
}

impl Writes {
    fn target_of_move(&self, id: PartitionId) -> Result<Topic, RequestError> {
        let deleted = || RequestError::new(ErrorCode::UnknownTopic, "the target topic was deleted");
        let name = self.metadata.live_topic_name(id.topic).ok_or_else(deleted)?;
        self.metadata.topic(&name)?.with_id(Some(id.topic))
    }

    /// Writes a batch to a partition that this broker owns. Length limits and the topic's `max.message.bytes` do not apply.
    pub fn write_move<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: PartitionId,
        terms: MoveTerms,
        batch: Bytes,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let request = ProduceRequest {
                topic: self.target_of_move(id)?.name.to_string(),
                topic_id: Some(id.topic),
                partition: Some(id.index),
                epoch: terms.epoch,
                payload: Payload::Batches(batch),
                expired_producer: ExpiredProducer::Refuse,
                routed_over: 0,
            };
            let write =
                Box::pin(self.write(ctx, request, Flow::Implicit, LengthCheck::Done, Some(terms), None))
                    .await;
            self.finish_produce(write.inspect_err(|_| self.count_append(None))?).await.map(drop)
        })
    }

    /// Returns whether a partition that this broker owns has the batch. If not, it never will.
    pub fn close_move<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: PartitionId,
        batch: Sequenced,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let topic = self.target_of_move(id)?;
            let log = self.ownership.ready_log(&topic, id, Epoch(0), ctx.deadline).await?;
            let found =
                ctx.deadline.bound(log.close_move(batch)).await.map_err(|_| RequestError::deadline())?;
            let outcome = found.map_err(|e| self.ownership.read_error(&topic, id, &e))?;
            Ok(matches!(outcome, BatchOutcome::Written { .. }))
        })
    }
}
