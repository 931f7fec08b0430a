//! Purging while the disks are full, when the coordinator cannot store an event.
//!
//! The purge moves the log start of the queue's partitions instead, which only changes the metadata. The queue then drops the
//! messages as it does after any truncation.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, permits},
    deadline::Deadline,
    error::RequestError,
    metadata::{Topic, is_read_only},
    topic_settings::DELETE_ON_ACK,
};
use tidemill_types::{ErrorCode, GroupName, PartitionId};

use super::{
    Coordinator, counts,
    maintain::{self, PurgeScope},
};
use crate::{bodies::storage::Extent, catalog::definition::Definition, records::signed, step::step_context};

/// How long a purge waits for the coordinator to count the messages.
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);
/// Partitions that are truncated at once.
const CONCURRENCY: usize = 16;

fn cannot_truncate(topic: &Topic, why: &str) -> RequestError {
    let topic = &topic.name;
    let why = format!("the bookies' disks are full, and a purge cannot truncate topic {topic} because {why}");
    RequestError::new(ErrorCode::DiskFull, why)
}

impl Coordinator {
    /// Whether a purge of this queue, which this broker coordinates, cannot store its events.
    pub(super) async fn needs_truncation(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<bool, RequestError> {
        Ok(self.catalog.host_session(name).is_none()
            && self.machines.state_log(name, ctx.deadline).await?.1.disks_are_full())
    }

    /// A truncation cannot spare the messages that are leased or being moved, and only a manager of the queue may remove those.
    pub(super) async fn check_may_purge_held(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<(), RequestError> {
        if permits(ctx, Permission::Manage, Resource::Group(name.as_str())) {
            return Ok(());
        }
        let activity = self.machines.activity(name, ctx.deadline).await?;
        let held = activity.observe(ctx.deadline, |store, name, _| {
            let stats = counts::accounts(store.queue(name), std::iter::empty()).stats;
            stats.in_flight + stats.moving
        });
        let held = held.await?;
        if held == 0 {
            return Ok(());
        }
        let why = format!(
            "the bookies' disks are full, so a purge of queue {name} would also remove {held} messages that are leased or being moved, which needs manage on the queue"
        );
        Err(RequestError::new(ErrorCode::DiskFull, why))
    }

    /// Deletes the records that an ordinary purge would leave to delete on acknowledgement. If that would keep any, it
    /// deletes none.
    pub(super) async fn purge_by_truncation(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        scope: PurgeScope,
    ) -> Result<u64, RequestError> {
        // The caller may manage the queue, and needs no permission for its topics.
        let ctx = &step_context().with_deadline(ctx.deadline);
        let queue = self.catalog.definition(name)?;
        let extents: Vec<_> = self.bodies.extents(ctx, &queue).await.into_iter().collect::<Result<_, _>>()?;
        let (count, in_moves) = self.count_before_purge(ctx.deadline, name, &extents).await;
        // A queue that was created before this point keeps its messages.
        self.metadata.refresh_metadata(ctx).await?;
        queue.topics.iter().try_for_each(|topic| self.check_sole_reader(name, topic))?;
        Box::pin(self.check_read_by_groups(ctx, &queue, &extents)).await?;
        let truncations: Vec<_> = extents
            .iter()
            .map(|(id, offsets)| self.truncate_for_purge(ctx, &queue, *id, offsets.end))
            .collect();
        stream::iter(truncations).buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
        let purged = count.saturating_sub(in_moves);
        if in_moves > 0 && scope == PurgeScope::All {
            let why = format!(
                "purged {purged} messages, but left {in_moves} that are being moved: the bookies' disks are full; repeat the \
                 purge when there is room"
            );
            return Err(RequestError::new(ErrorCode::DiskFull, why));
        }
        Ok(purged)
    }

    fn check_sole_reader(&self, name: &GroupName, topic: &Topic) -> Result<(), RequestError> {
        let readers = self.catalog.queues_of_topic(&topic.name);
        let why = if !self.catalog.deletes_on_ack(topic.id) {
            format!("it does not have {DELETE_ON_ACK}=true")
        } else if !topic.deletes {
            "its cleanup.policy is compact".to_owned()
        } else if self.catalog.definition(name).is_ok_and(|queue| is_read_only(&queue.record, &topic.name)) {
            "the queue is read-only on it".to_owned()
        } else if let Some(other) = readers.iter().find(|reader| *reader != name) {
            format!("queue {other} reads it too")
        } else if readers.is_empty() {
            return Err(RequestError::not_ready("the queue was changed during the purge"));
        } else {
            return Ok(());
        };
        Err(cannot_truncate(topic, &why))
    }

    async fn check_read_by_groups(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
        extents: &[Extent],
    ) -> Result<(), RequestError> {
        let ids: Vec<PartitionId> = extents.iter().map(|(id, _)| *id).collect();
        let groups = self.calls.slowest_groups(ctx, &ids).await;
        for (id, offsets) in extents.iter().filter(|(_, offsets)| !offsets.is_empty()) {
            let why = match groups.as_ref().map(|groups| groups.get(id)) {
                Ok(Some((read, _))) if *read < signed(offsets.end) => {
                    "a consumer group has not read it".to_owned()
                }
                Ok(_) => continue,
                Err(error) => format!("it cannot find out whether a consumer group still needs it: {error}"),
            };
            let Some(topic) = queue.topic(id.topic) else { continue };
            return Err(cannot_truncate(topic, &why));
        }
        Ok(())
    }

    async fn truncate_for_purge(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
        id: PartitionId,
        end: u64,
    ) -> Result<(), RequestError> {
        let Some(topic) = queue.topic(id.topic) else { return Ok(()) };
        Box::pin(self.admin.delete_records(ctx, &topic.name, id.index, Some(signed(end)))).await?;
        self.bodies.forget(id, end);
        Ok(())
    }

    /// The number of messages, and of those in a current move, which outlast a truncation. If the coordinator does not respond,
    /// every record counts as one, because freeing space must not depend on it.
    async fn count_before_purge(
        &self,
        deadline: Deadline,
        name: &GroupName,
        extents: &[Extent],
    ) -> (u64, u64) {
        let deadline =
            deadline.at_most(deadline.remaining().map_or(COUNT_TIMEOUT, |d| COUNT_TIMEOUT.min(d / 4)));
        let counted = async {
            let (activity, extents) = (self.machines.activity(name, deadline).await?, extents.to_vec());
            let count = activity.observe(deadline, move |store, name, now| {
                let partitions = store.queue(name).into_iter().flat_map(|queue| queue.partitions.values());
                let in_moves = partitions
                    .filter(|p| p.current_move().is_some())
                    .map(|p| p.pending(0, 0).len() as u64)
                    .sum();
                let count = |(id, offsets): Extent| {
                    let Some(partition) = store.partition_mut(name, id) else {
                        return offsets.end.saturating_sub(offsets.start);
                    };
                    partition.trim(offsets.start, now);
                    maintain::messages_before(partition, offsets.end)
                };
                (extents.into_iter().map(count).sum(), in_moves)
            });
            count.await
        };
        counted.await.unwrap_or_else(|error: RequestError| {
            tracing::debug!(queue = %name, %error, "a purge counts records instead of messages");
            (extents.iter().map(|(_, offsets)| offsets.end.saturating_sub(offsets.start)).sum(), 0)
        })
    }
}
