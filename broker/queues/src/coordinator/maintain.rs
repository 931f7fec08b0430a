//! Purging at the queue's coordinator, and what other commands need before they start.

use std::sync::Arc;

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, permits},
    error::RequestError,
};
use tidemill_queue::{Now, PartitionQueue, Runs, Store};
use tidemill_types::{GroupName, PartitionId};

use super::{Coordinator, catch_up::FAR_BEHIND};
use crate::{catalog::definition::Definition, machines::activity::Activity, mover::purge::Left};

/// The most runs of needed offsets in a response. Everything after them counts as needed.
const MAX_NEEDED_RUNS: usize = 100_000;

/// What a purge removes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PurgeScope {
    /// Messages in any state.
    All,
    /// It spares leased messages, and dead letters that move within a few seconds or that the caller cannot remove.
    Waiting,
}

/// The messages in any state, and the unread records before `end`.
pub(super) fn messages_before(partition: &PartitionQueue, end: u64) -> u64 {
    let counts = partition.counts();
    counts.available + counts.in_flight + counts.delayed + counts.moving + partition.unread_before(end)
}

impl Activity {
    pub(crate) async fn needed(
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
    pub(super) async fn wait_for_transactions(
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

    /// Removes the earlier messages, and returns their number. If it leaves any that `scope` does not spare, it fails and says so.
    pub(crate) async fn purge(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        scope: PurgeScope,
    ) -> Result<u64, RequestError> {
        let permit = self.metadata.current_permit_on_queue(ctx, "purge", name).await?;
        self.wait_for_transactions(ctx, name, "purge").await?;
        if self.needs_truncation(ctx, name).await? {
            if scope == PurgeScope::Waiting {
                self.check_may_purge_held(ctx, name).await?;
            }
            return self.purge_by_truncation(ctx, name, scope).await;
        }
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        let (_, ends) = self.caught_up(ctx, activity, FAR_BEHIND).await?;
        let metadata = self.metadata.clone();
        let first_step = move |store: &mut Store, name: &GroupName, now: Now| {
            // The queue may have become protected while it caught up.
            let permit = metadata.permit_on_queue("purge", name).ok()?;
            if ends.iter().any(|(id, _)| store.partition(name, *id).is_none()) {
                return None;
            }
            let (mut purged, mut left) = (0, Vec::new());
            for (id, end) in ends {
                let partition = store.partition_mut(name, id)?;
                purged += match scope {
                    PurgeScope::All => partition.purge(end, now, permit),
                    PurgeScope::Waiting => partition.purge_waiting(end, now, permit),
                };
                left.extend(partition.moving_before(end).map(|moving| (id, moving)));
            }
            Some((purged, Left::from(left)))
        };
        let done = match scope {
            PurgeScope::All => self.mover.update_between_moves(ctx, activity, first_step).await?,
            PurgeScope::Waiting => activity.update(ctx.deadline, first_step).await?,
        };
        let Some((purged, left)) = done else {
            let _permit = self.metadata.permit_on_queue("purge", name)?;
            return Err(RequestError::not_ready("the queue is being opened"));
        };
        let may_remove_moving =
            scope == PurgeScope::All || permits(ctx, Permission::Manage, Resource::Group(name.as_str()));
        if left.is_empty() || !may_remove_moving {
            return Ok(purged);
        }
        let stopped = |error: RequestError| {
            RequestError::outcome_unknown(format!("the purge stopped after {purged} messages: {error}"))
        };
        if scope == PurgeScope::Waiting {
            let stuck = Box::pin(self.mover.wait_for_left(ctx, activity, &left)).await.map_err(stopped)?;
            if stuck == 0 {
                return Ok(purged);
            }
        }
        let removed = Box::pin(self.mover.purge_left(ctx, activity, &left, permit)).await.map_err(stopped)?;
        Ok(purged + removed)
    }
}
