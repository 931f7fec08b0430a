//! Deletes topics that queues may read. A queue counts only the messages that it has read, so it reads the topic first.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::{BoxFuture, join_all};

use super::{Queues, definition::Definition};
use crate::{
    access::{Permission, RequestContext, Resource, permits},
    api::{DeletedTopic, DeletionSpec},
    error::RequestError,
};

/// The longest that a deletion waits for queues. It must also succeed when they cannot read, for example on full disks.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Queues that are waited for at once.
const CONCURRENCY: usize = 16;

impl Queues {
    /// Deletes a topic and its data permanently. The messages that queues have in it count as dropped.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, or the topic is internal, claimed or a queue's own.
    pub fn delete_topic<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            self.read_before_deletion(ctx, BTreeSet::from([name])).await;
            self.admin.delete_topic(ctx, name).await
        })
    }

    /// Deletes topics, keeping their data until they are purged. Queues count their messages until then. Returns one result
    /// for each spec.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `STALE_OPERATOR_EPOCH`, or the quorum is unavailable.
    pub fn delete_topics<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        specs: Vec<DeletionSpec>,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<Vec<Result<DeletedTopic, RequestError>>, RequestError>> {
        Box::pin(async move {
            if !dry_run {
                let names: BTreeSet<&str> = specs.iter().map(|spec| spec.name.as_str()).collect();
                self.read_before_deletion(ctx, names).await;
            }
            self.control.delete_topics(ctx, specs, dry_run).await
        })
    }

    /// Gives the queues of those topics that the caller may delete some time to read them.
    fn read_before_deletion<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        mut topics: BTreeSet<&'a str>,
    ) -> BoxFuture<'a, ()> {
        topics.retain(|topic| permits(ctx, Permission::Delete, Resource::Topic(topic)));
        let wait = ctx.deadline.remaining().map_or(TIMEOUT, |left| TIMEOUT.min(left / 2));
        let ctx = RequestContext::system(ctx.deadline.at_most(wait));
        Box::pin(async move {
            if topics.is_empty() {
                return;
            }
            if let Err(error) = self.metadata.refresh_metadata(&ctx).await {
                tracing::debug!(%error, "cannot look for new queues before a topic is deleted");
            }
            let readers = self.queues_reading(&topics);
            for queues in readers.chunks(CONCURRENCY) {
                let mut reads = Vec::new();
                for queue in queues {
                    reads.push(self.read_to_end(&ctx, queue));
                }
                if ctx.deadline.bound(join_all(reads)).await.is_err() {
                    tracing::warn!(
                        "a topic is being deleted before its queues have counted all of its messages"
                    );
                    return;
                }
            }
        })
    }

    /// The queues that read any of these topics, including those that are read-only on them.
    fn queues_reading(&self, topics: &BTreeSet<&str>) -> Vec<Definition> {
        let all = self.queue_records().into_iter().map(|record| Definition::of(self, record));
        all.filter(|queue| queue.topics.iter().any(|topic| topics.contains(&*topic.name))).collect()
    }

    fn read_to_end<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        queue: &'a Definition,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Err(error) = self.wait_until_read(ctx, queue).await {
                tracing::warn!(queue = %queue.name(), %error, "a queue may not count all messages of a topic that is being deleted");
            }
        })
    }
}
