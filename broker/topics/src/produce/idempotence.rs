//! Operations of idempotent producers: getting an id, and finding out whether a batch was written.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, authorize_producer},
    api::{OutcomeQuery, ProducerId},
    error::RequestError,
    producer_ids::next_epoch,
};
use tidemill_partition_log::{BatchOutcome, producers::Sequenced};
use tidemill_types::Epoch;

use super::Writes;

/// Longest wait for an outcome.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(30);

impl Writes {
    /// Returns the next epoch of the producer `previous`, or a new producer id.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, or the quorum is unavailable.
    pub fn init_producer<'a>(
        &'a self,
        ctx: &'a RequestContext,
        previous: Option<ProducerId>,
    ) -> BoxFuture<'a, Result<ProducerId, RequestError>> {
        Box::pin(async move {
            authorize_producer(ctx)?;
            if let Some(next) = previous.map(next_epoch).transpose()?.flatten() {
                return Ok(next);
            }
            let id = ctx.deadline.bound(self.producer_ids.next()).await;
            Ok(ProducerId { id: id.map_err(|_| RequestError::deadline())??, epoch: 0 })
        })
    }

    /// Returns whether a batch was written, and the partition's ownership epoch.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, or this broker does not serve the partition.
    pub fn producer_outcome<'a>(
        &'a self,
        ctx: &'a RequestContext,
        query: &'a OutcomeQuery,
    ) -> BoxFuture<'a, Result<(BatchOutcome, Epoch), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Write, Resource::Topic(&query.topic))?;
            let deadline = ctx.deadline.at_most(OUTCOME_TIMEOUT);
            let topic = self.metadata.topic(&query.topic)?.with_id(query.topic_id)?;
            let id = topic.partition(query.partition)?;
            let batch = sequenced(query)?;
            let log = self.ownership.ready_log(&topic, id, query.epoch, deadline).await?;
            let found = deadline.bound(log.batch_outcome(batch, query.close)).await;
            let found = found.map_err(|_| RequestError::deadline())?;
            Ok((found.map_err(|e| self.ownership.read_error(&topic, id, &e))?, log.epoch()))
        })
    }
}

fn sequenced(query: &OutcomeQuery) -> Result<Sequenced, RequestError> {
    let ProducerId { id, epoch } = query.producer;
    if id < 0 {
        return Err(RequestError::invalid("producer_id", id, "0 or above"));
    }
    let Some(epoch) = i16::try_from(epoch).ok().filter(|e| *e >= 0) else {
        return Err(RequestError::invalid("producer_epoch", epoch, "0 to 32767"));
    };
    for (field, value) in [("first_sequence", query.first_sequence), ("last_sequence", query.last_sequence)] {
        if value < 0 {
            return Err(RequestError::invalid(field, value, "0 or above"));
        }
    }
    Ok(Sequenced { id, epoch, first: query.first_sequence, last: query.last_sequence })
}
