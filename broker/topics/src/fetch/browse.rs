//! Single reads through any broker, for tools that look into a topic without joining a group.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, Work, authorize},
    api::{FetchPartition, FetchRequest, FetchedPartition},
    error::RequestError,
    limits,
};
use tidemill_partition_log::OffsetSpec;
use tidemill_types::{ErrorCode, Offset};

use super::{Fetch, Reads, records};

impl Reads {
    /// Looks up one offset in each of `partitions`. A time after the last record gives the end offset.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, `UNKNOWN_PARTITION`, or too many partitions.
    pub fn find_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        partitions: &'a [u32],
        spec: OffsetSpec,
    ) -> BoxFuture<'a, Result<Vec<Result<Offset, RequestError>>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Topic(topic))?;
            RequestError::check_count("partitions", partitions.len(), 0, limits::MAX_LIST_OFFSETS)?;
            let topic = self.metadata.client_topic(topic)?;
            let queries = partitions.iter().map(|index| Ok((topic.partition(*index)?, spec)));
            Ok(self.partition_offsets(ctx, &queries.collect::<Result<Vec<_>, RequestError>>()?).await)
        })
    }

    /// Reads committed, decoded records from `offset` on, without waiting for new ones. They count against the caller's
    /// quota of bytes out, because a tool shows only a part of them.
    ///
    /// # Errors
    /// As [`Self::fetch`] reports them for a partition, or the owner cannot be reached.
    pub fn browse_records<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        partition: u32,
        offset: Offset,
        max_bytes: u32,
    ) -> BoxFuture<'a, Result<FetchedPartition, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Read, Resource::Topic(topic))?;
            let id = self.metadata.client_topic(topic)?.partition(partition)?;
            let (topic, topic_id) = (topic.to_owned(), Some(id.topic));
            let partitions = vec![FetchPartition {
                topic,
                topic_id,
                partition,
                offset,
                max_bytes,
                ..FetchPartition::default()
            }];
            let request = FetchRequest { partitions, max_bytes, decode: true, ..FetchRequest::default() };
            let found = match self.router.owner_of(id) {
                None => {
                    return Err(RequestError::new(
                        ErrorCode::NoOwner,
                        "the partition has no owner right now",
                    ));
                }
                Some(target) => self.router.call(ctx, &target, Fetch(request), self).await?,
            };
            let mut found = found
                .into_iter()
                .next()
                .ok_or_else(|| RequestError::internal("read records", "the response is empty"))?;
            let bytes = found.records.iter().map(|(_, record)| records::size(record)).sum();
            ctx.principal.charge_work(Work::Read(bytes));
            found.error.take().map_or(Ok(found), Err)
        })
    }
}
