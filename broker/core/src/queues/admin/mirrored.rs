//! Copies the position of a queue from the source of its mirror topics.

use std::{collections::BTreeSet, time::Duration};

use futures::future::BoxFuture;
use tidemill_types::{GroupName, Offset, PartitionId, TopicId};

use super::QueueAdmin;
use crate::{
    access::RequestContext,
    error::RequestError,
    queues::{calls::requests::CopyStarts, records::unsigned},
};

/// The longest that a copy waits for a coordinator. The next round brings newer offsets anyway.
const COPY_TIMEOUT: Duration = Duration::from_secs(4);

impl QueueAdmin {
    /// Makes a queue start at these offsets in the topics that it reads, and returns those topics.
    pub(crate) fn copy_starts<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        starts: Vec<(PartitionId, Offset)>,
    ) -> BoxFuture<'a, Result<BTreeSet<TopicId>, RequestError>> {
        Box::pin(async move {
            let read: BTreeSet<TopicId> =
                self.catalog.stored_definition(name)?.topics.iter().map(|topic| topic.id).collect();
            let starts: Vec<(PartitionId, u64)> = starts
                .into_iter()
                .filter(|(id, _)| read.contains(&id.topic))
                .map(|(id, at)| (id, unsigned(at)))
                .collect();
            if !starts.is_empty() {
                let ctx = ctx.with_deadline(ctx.deadline.at_most(COPY_TIMEOUT));
                self.calls.call_queue(&ctx, name, CopyStarts(starts)).await?;
            }
            Ok(read)
        })
    }
}
