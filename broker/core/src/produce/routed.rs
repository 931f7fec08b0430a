//! Writes a batch on the owner of its partition, whichever broker that is.

use bytes::Bytes;
use tidemill_partition_log::ProduceOutcome;
use tidemill_types::{Epoch, Offset, PartitionId};

use super::Writes;
use crate::{
    access::RequestContext,
    api::{ExpiredProducer, Payload, ProduceRequest},
    error::RequestError,
    routing::Target,
};

impl Writes {
    /// Returns the batch's first offset. After `OUTCOME_UNKNOWN` or `DEADLINE_EXCEEDED` it may have been written.
    pub(crate) async fn produce_at_owner(
        &self,
        ctx: &RequestContext,
        topic: &str,
        id: PartitionId,
        batch: Bytes,
    ) -> Result<Offset, RequestError> {
        Ok(self.append_at_owner(ctx, topic, id, batch).await?.base_offset)
    }

    /// Like [`Self::produce_at_owner`], and also reports whether the batch was a duplicate.
    pub(crate) async fn append_at_owner(
        &self,
        ctx: &RequestContext,
        topic: &str,
        id: PartitionId,
        batch: Bytes,
    ) -> Result<ProduceOutcome, RequestError> {
        let target = self
            .router
            .owner_of(id)
            .ok_or_else(|| RequestError::no_owner(&format!("{topic}/{}", id.index)))?;
        let route = (target, id);
        let request = async {
            match &route.0 {
                Target::Remote(address) => self.router.peers().produce(ctx, address, topic, id, batch).await,
                Target::Local => {
                    let (topic, partition, payload) =
                        (topic.to_owned(), Some(id.index), Payload::Batches(batch));
                    let request = ProduceRequest {
                        topic,
                        topic_id: Some(id.topic),
                        partition,
                        epoch: Epoch(0),
                        payload,
                        expired_producer: ExpiredProducer::Refuse,
                    };
                    Ok(self.produce(ctx, request).await?.outcome)
                }
            }
        };
        self.router.while_owner(ctx, &route, Box::pin(request)).await
    }
}
