//! Purging at the queue's coordinator, and what other commands need before they start.

use std::sync::Arc;

use tidemill_queue::{Now, PartitionQueue, Runs};
use tidemill_types::{GroupName, PartitionId};

use super::{Coordinator, catch_up::FAR_BEHIND};
use crate::{
    access::RequestContext,
    error::RequestError,
    queues::{catalog::definition::Definition, machines::activity::Activity},
};

/// The most runs of needed offsets in a response. Everything after them counts as needed.
const MAX_NEEDED_RUNS: usize = 100_000;

/// The messages in any state, and the unread records before `end`.
pub(super) fn messages_before(partition: &PartitionQueue, end: u64) -> u64 {
    let counts = partition.counts();
    counts.available
        + counts.in_flight
        + counts.delayed
        + counts.moving
        + end.saturating_sub(partition.cursor())
}

impl Activity {
    pub(in crate::queues) async fn needed(
        &self,
        ctx: &RequestContext,
        id: PartitionId,
    ) -> Result<(Runs, u64), RequestError> {
        let needed = self.observe(ctx.deadline, move |store, name, _| {
            store.partition(name, id).map(|partition| partition.needed(MAX_NEEDED_RUNS))
        });
        let (runs, from) = needed.await?.unwrap_or((Runs::default(), 0));
        Ok((runs, from))
    }
}

impl Coordinator {
    /// The queue and the ends of its partitions, once it has caught up with them.
    pub(super) async fn caught_up(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        max_lag: u64,
    ) -> Result<(Definition, Vec<(PartitionId, u64)>), RequestError> {
        let queue = self.catalog.definition(&activity.name)?;
        let ends =
            self.catch_up(ctx, activity, &queue, max_lag).await.into_iter().collect::<Result<_, _>>()?;
        Ok((queue, ends))
    }

    /// Makes sure that no open transaction hides a message that was sent before the call from `command`. A queue on a mirror
    /// topic refuses it.
    pub(in crate::queues) async fn wait_for_transactions(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        command: &str,
    ) -> Result<(), RequestError> {
        let queue = self.catalog.definition(name)?;
        self.catalog.check_not_mirrored(name, command)?;
        let ids: Vec<PartitionId> = queue.log_partitions().collect();
        self.reads.wait_for_transactions(ctx, &ids, &format!("{command} queue {name}")).await
    }

    /// `remove` purges one partition up to an offset, and returns the number of messages.
    pub(in crate::queues) async fn purge(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        remove: fn(&mut PartitionQueue, u64, Now) -> u64,
    ) -> Result<u64, RequestError> {
        let (_, ends) = self.caught_up(ctx, activity, FAR_BEHIND).await?;
        let purged = self.mover.update_between_moves(ctx, activity, move |store, name, now| {
            let all_open = ends.iter().all(|(id, _)| store.partition(name, *id).is_some());
            let purge = |(id, end)| Some(remove(store.partition_mut(name, id)?, end, now));
            all_open.then(|| ends.into_iter().filter_map(purge).sum())
        });
        purged.await?.ok_or_else(|| RequestError::not_ready("the queue is being opened"))
    }
}
