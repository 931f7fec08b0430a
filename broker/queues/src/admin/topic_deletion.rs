//! Deletes topics that queues may read. A queue reads the topic first, so that its counts are exact. Of what it cannot read in
//! time, it counts the offsets.

use std::{collections::BTreeSet, time::Duration};

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, permits},
    api::{DeletedTopic, DeletionSpec},
    error::RequestError,
    limits::MAX_CONTROL_ITEMS,
};

use super::QueueAdmin;
use crate::{calls::requests::Account, catalog::definition::Definition};

/// The longest that a deletion waits for queues. It must also succeed when they cannot read, for example on full disks.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The longest that it then waits for the remaining queues to look up the ends of the topic.
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);
/// Queues that are waited for at once.
const CONCURRENCY: usize = 16;

impl QueueAdmin {
    /// Deletes a topic and its data permanently. The messages that queues have in it count as dropped.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, or the topic is internal, claimed, protected or a queue's own.
    pub fn delete_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            self.read_before_deletion(ctx, BTreeSet::from([name])).await;
            self.admin.delete_topic(ctx, name).await
        })
    }

    /// Deletes topics, keeping their data until they are purged. Queues count their messages until then. Returns one result
    /// for each spec. A queue's own topic is refused as [`DeletionSpec::protect_queue`] says.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `STALE_OPERATOR_EPOCH`, or the quorum is unavailable.
    pub fn delete_topics<'a>(
        &'a self,
        ctx: &'a RequestContext,
        mut specs: Vec<DeletionSpec>,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<Vec<Result<DeletedTopic, RequestError>>, RequestError>> {
        Box::pin(async move {
            self.metadata.refresh_metadata(ctx).await?;
            for spec in specs.iter_mut().take(MAX_CONTROL_ITEMS).filter(|spec| spec.protect_queue.is_none()) {
                spec.protect_queue = Some(!self.is_declared_with_queue(ctx, spec).await?);
            }
            if !dry_run {
                let names: BTreeSet<&str> = specs.iter().map(|spec| spec.name.as_str()).collect();
                self.read_before_deletion(ctx, names).await;
            }
            self.control.delete_topics(ctx, specs, dry_run).await
        })
    }

    /// Whether manifests manage both a topic and the queue that owns it. Deleting both leaves the queue's definition behind by
    /// default, so the topic must not wait for that to go.
    async fn is_declared_with_queue(
        &self,
        ctx: &RequestContext,
        spec: &DeletionSpec,
    ) -> Result<bool, RequestError> {
        if spec.claim_uid.is_none() || !permits(ctx, Permission::Manage, Resource::Topic(&spec.name)) {
            return Ok(false);
        }
        let Some(queue) = self.admin.queue_owning(&spec.name) else { return Ok(false) };
        let (is_claimed, _) = self.configs.name_usage(ctx, &queue.name).await?;
        Ok(is_claimed)
    }

    /// Gives the queues of those topics that the caller may delete some time to read them.
    async fn read_before_deletion(&self, ctx: &RequestContext, mut topics: BTreeSet<&str>) {
        topics.retain(|topic| permits(ctx, Permission::Delete, Resource::Topic(topic)));
        if topics.is_empty() {
            return;
        }
        let reading = step_context(ctx, TIMEOUT);
        if let Err(error) = self.metadata.refresh_metadata(&reading).await {
            tracing::debug!(%error, "cannot look for new queues before a topic is deleted");
        }
        let readers = self.queues_reading(&topics);
        let mut behind = Vec::new();
        for queues in readers.chunks(CONCURRENCY) {
            let mut done = Vec::new();
            if !reading.deadline.passed() {
                let mut reads = Vec::new();
                for queue in queues {
                    reads.push(self.read_to_end(&reading, queue));
                }
                done = reading.deadline.bound(join_all(reads)).await.unwrap_or_default();
            }
            for (i, queue) in queues.iter().enumerate() {
                if done.get(i) != Some(&true) {
                    behind.push(queue);
                }
            }
        }
        let counting = step_context(ctx, COUNT_TIMEOUT);
        let mut counts = Vec::new();
        for queue in behind {
            counts.push(self.note_ends(&counting, queue));
        }
        if counting.deadline.bound(join_all(counts)).await.is_err() {
            tracing::warn!("a topic is being deleted before its queues have counted all of its messages");
        }
    }

    /// The queues that read any of these topics, including those that are read-only on them.
    fn queues_reading(&self, topics: &BTreeSet<&str>) -> Vec<Definition> {
        let readers = |topic: &&str| self.metadata.all_readers(&self.metadata.mirror().table(), topic);
        let names: BTreeSet<_> = topics.iter().flat_map(readers).collect();
        let all = names.iter().filter_map(|name| self.catalog.definition(name).ok());
        all.filter(|queue| queue.topics.iter().any(|topic| topics.contains(&*topic.name))).collect()
    }

    /// Returns whether the queue has read everything.
    async fn read_to_end(&self, ctx: &RequestContext, queue: &Definition) -> bool {
        let read = self.configs.wait_until_read(ctx, queue).await;
        if let Err(error) = &read {
            tracing::debug!(queue = %queue.name(), %error, "a queue has not read a topic that is being deleted");
        }
        read.is_ok()
    }

    /// Makes the queue's coordinator look up where its partitions end, including open transactions.
    async fn note_ends(&self, ctx: &RequestContext, queue: &Definition) {
        if let Err(error) = self.calls.call_queue(ctx, queue.name(), Account).await {
            tracing::warn!(queue = %queue.name(), %error, "a queue may not count all messages of a topic that is being deleted");
        }
    }
}

/// The context of a step before the deletion, which leaves at least half of the caller's time.
fn step_context(ctx: &RequestContext, timeout: Duration) -> RequestContext {
    RequestContext::system(ctx.deadline.at_most_half(timeout))
}
