//! Looks up the earliest offset, the latest one, or one by time.

use futures::{StreamExt, future::BoxFuture, stream};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, Work, authorize},
    api::{FoundOffset, OffsetQuery},
    error::RequestError,
    limits,
};
use tidemill_partition_log::OffsetSpec;

use super::{Reads, lookups::Lookups};

/// Concurrent lookups; those by time read from bookies.
const CONCURRENCY: usize = 32;

impl Reads {
    /// Looks up offsets in partitions that this broker owns, and returns one result for each query.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` or `DEADLINE_EXCEEDED`.
    pub fn list_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queries: Vec<OffsetQuery>,
    ) -> BoxFuture<'a, Result<Vec<Result<FoundOffset, RequestError>>, RequestError>> {
        Box::pin(async move {
            RequestError::check_count("partitions", queries.len(), 1, limits::MAX_LIST_OFFSETS)?;
            let searches = queries.iter().filter(|q| matches!(q.spec, OffsetSpec::Timestamp(_))).count();
            ctx.principal.charge_work(Work::Lookups(searches));
            let lookups = &Lookups::new(self, ctx.deadline, queries.len());
            let found = stream::iter(queries).map(|q| self.find_offset(ctx, lookups, q));
            let found = found.buffered(CONCURRENCY).collect();
            ctx.deadline.bound(found).await.map_err(|_| RequestError::deadline())
        })
    }

    async fn find_offset(
        &self,
        ctx: &RequestContext,
        lookups: &Lookups<'_>,
        query: OffsetQuery,
    ) -> Result<FoundOffset, RequestError> {
        authorize(ctx, Permission::Describe, Resource::Topic(&query.topic))?;
        let topic = self.metadata.topic(&query.topic)?.with_id(query.topic_id)?;
        let id = topic.partition(query.partition)?;
        if let OffsetSpec::Timestamp(ms @ ..0) = query.spec {
            return Err(RequestError::invalid(
                "timestamp_ms",
                ms,
                "milliseconds since the Unix epoch, 0 or above",
            ));
        }
        let log = self.ownership.log(&topic, id, query.epoch)?;
        let found = lookups
            .find(&log, query.spec, query.isolation)
            .await
            .map_err(|e| self.ownership.read_error(&topic, id, &e))?;
        Ok(FoundOffset {
            epoch: log.epoch(),
            offset: found.map(|f| f.offset),
            timestamp_ms: found.map_or(-1, |f| f.timestamp_ms),
        })
    }
}
