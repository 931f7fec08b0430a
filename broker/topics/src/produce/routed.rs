//! Writes a batch on the owner of its partition, whichever broker that is, or asks that owner whether it has a batch.

use bytes::Bytes;
use tidemill_broker_base::{
    access::RequestContext,
    api::{ExpiredProducer, Flow, OutcomeQuery, Payload, ProduceRequest, ProducerId},
    error::RequestError,
    peers::Forwarded,
    routing::{Call, Remote, Serve},
};
use tidemill_partition_log::{BatchOutcome, ProduceOutcome, producers::Sequenced};
use tidemill_types::{Epoch, PartitionId};

use super::{LengthCheck, Writes};

impl Writes {
    /// This broker must have encoded `batch`. `routed_over` is the number of partitions over which the records were routed by key,
    /// or 0. After `OUTCOME_UNKNOWN` or `DEADLINE_EXCEEDED` the batch may have been written.
    pub(crate) async fn append_at_owner(
        &self,
        ctx: &RequestContext,
        topic: &str,
        id: PartitionId,
        batch: Bytes,
        routed_over: u32,
    ) -> Result<ProduceOutcome, RequestError> {
        let target = self
            .router
            .owner_of(id)
            .ok_or_else(|| RequestError::no_owner(&format!("{topic}/{}", id.index)))?;
        self.router
            .call_owner(
                ctx,
                &(target, id),
                WriteBatch { topic: topic.to_owned(), id, batch, routed_over },
                self,
            )
            .await
    }

    /// Whether the partition has these sequence numbers. Unlike a write, this works while it refuses new records.
    pub(crate) async fn outcome_at_owner(
        &self,
        ctx: &RequestContext,
        topic: &str,
        id: PartitionId,
        batch: Sequenced,
    ) -> Result<BatchOutcome, RequestError> {
        let no_owner = || RequestError::no_owner(&format!("{topic}/{}", id.index));
        let target = self.router.owner_of(id).ok_or_else(no_owner)?;
        let query = OutcomeQuery {
            topic_id: Some(id.topic),
            topic: topic.to_owned(),
            partition: id.index,
            epoch: Epoch(0),
            producer: ProducerId { id: batch.id, epoch: batch.epoch.into() },
            first_sequence: batch.first,
            last_sequence: batch.last,
            close: false,
        };
        self.router.call_owner(ctx, &(target, id), AskOutcome(query), self).await
    }
}

/// Whether a partition has a batch.
struct AskOutcome(OutcomeQuery);

impl Call for AskOutcome {
    type Response = BatchOutcome;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        to.peers.producer_outcome(to.ctx, to.address, self.0)
    }
}

impl Serve for AskOutcome {
    type Part = Writes;

    fn serve<'a>(self, writes: &'a Writes, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { Ok(writes.producer_outcome(ctx, &self.0).await?.0) })
    }
}

/// A batch that this broker has encoded, for the owner of its partition.
struct WriteBatch {
    topic: String,
    id: PartitionId,
    batch: Bytes,
    routed_over: u32,
}

impl Call for WriteBatch {
    type Response = ProduceOutcome;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        Box::pin(async move {
            to.count_bytes(self.batch.len());
            to.peers.produce(to.ctx, to.address, &self.topic, self.id, self.batch, self.routed_over).await
        })
    }
}

impl Serve for WriteBatch {
    type Part = Writes;

    fn serve<'a>(self, writes: &'a Writes, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let request = ProduceRequest {
            topic: self.topic,
            topic_id: Some(self.id.topic),
            partition: Some(self.id.index),
            epoch: Epoch(0),
            payload: Payload::Built(self.batch),
            expired_producer: ExpiredProducer::Refuse,
            routed_over: self.routed_over,
        };
        Box::pin(async move {
            let write = writes.submit_with(ctx, request, Flow::Implicit, LengthCheck::Done).await?;
            Ok(writes.finish_produce(write).await?.outcome)
        })
    }
}
