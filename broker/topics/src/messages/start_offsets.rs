//! Fixes where a reader without a group starts, so that it can resume in the partitions that have delivered nothing yet.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    error::RequestError,
    names::user_topic_name,
    routing::with_retry_deadline,
};
use tidemill_runtime::retry::Backoff;
use tidemill_types::{Offset, PartitionId, StartAt, TopicId};

use super::Messages;
use crate::groups::start::offset_spec;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(250));

impl Messages {
    /// The id and the number of partitions of a topic that the caller may read.
    ///
    /// # Errors
    /// The caller lacks the grant, or the topic does not exist.
    pub fn readable_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(TopicId, u32), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Read, Resource::Topic(name))?;
            user_topic_name("topic", name)?;
            let topic = self.metadata.existing_topic(&with_retry_deadline(ctx), "topic", name).await?;
            Ok((topic.id, topic.count.get()))
        })
    }

    /// The offset that `at` stands for in each partition of a topic. It retries through failovers.
    ///
    /// # Errors
    /// As [`Self::readable_topic`], or a partition has no owner in time.
    pub fn start_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        at: StartAt,
    ) -> BoxFuture<'a, Result<Vec<Offset>, RequestError>> {
        Box::pin(async move {
            let (topic, partitions) = self.readable_topic(ctx, name).await?;
            let spec = offset_spec(at);
            let queries: Vec<_> = (0..partitions).map(|index| (PartitionId { topic, index }, spec)).collect();
            let ctx = with_retry_deadline(ctx);
            let mut retry = BACKOFF.start_for(ctx.deadline.remaining().unwrap_or_default());
            loop {
                let found: Result<Vec<Offset>, RequestError> =
                    self.reads.partition_offsets(&ctx, &queries).await.into_iter().collect();
                let is_retryable = found.as_ref().is_err_and(|error| error.code().retryable());
                if !is_retryable || !retry.pause().await {
                    return found;
                }
            }
        })
    }
}
