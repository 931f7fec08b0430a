//! Copies the position of a queue from the source of its mirror topics.

use std::{collections::BTreeSet, time::Duration};

use futures::future::BoxFuture;
use tidemill_broker_base::{access::RequestContext, error::RequestError};
use tidemill_queue::Runs;
use tidemill_types::{GroupName, Offset, PartitionId, TopicId};

use super::QueueAdmin;
use crate::{calls::requests::CopyProgress, records::unsigned};

/// The longest that a copy waits for a coordinator. The next round brings newer offsets anyway.
const COPY_TIMEOUT: Duration = Duration::from_secs(4);

impl QueueAdmin {
    /// Makes a queue start at these offsets in the topics that it reads, and pass over the settled ones after them.
    /// Returns those topics.
    pub fn copy_starts<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        starts: Vec<(PartitionId, Offset, Runs)>,
    ) -> BoxFuture<'a, Result<BTreeSet<TopicId>, RequestError>> {
        Box::pin(async move {
            let read: BTreeSet<TopicId> =
                self.catalog.stored_definition(name)?.topics.iter().map(|topic| topic.id).collect();
            let starts: Vec<(PartitionId, u64, Runs)> = starts
                .into_iter()
                .filter(|(id, ..)| read.contains(&id.topic))
                .map(|(id, at, settled)| (id, unsigned(at), settled))
                .collect();
            if !starts.is_empty() {
                let ctx = ctx.with_deadline(ctx.deadline.at_most(COPY_TIMEOUT));
                self.calls.call_queue(&ctx, name, CopyProgress(starts)).await?;
            }
            Ok(read)
        })
    }
}
