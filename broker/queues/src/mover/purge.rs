//! Finishes a purge that has left messages which wait to be moved.

use std::sync::Arc;

use tidemill_broker_base::{access::RequestContext, error::RequestError};
use tidemill_queue::{Moving, Store};
use tidemill_types::{GroupName, PartitionId, gate::Permit};

use super::{Mover, wait::move_deadline};
use crate::machines::activity::Activity;

/// The messages that the first step of a purge has left.
pub(crate) type Left = Arc<[(PartitionId, Moving)]>;

fn count(store: &Store, name: &GroupName, left: &Left) -> u64 {
    left.iter().filter_map(|(id, moving)| Some(store.partition(name, *id)?.count_left(moving))).sum()
}

impl Mover {
    /// Waits a few seconds for these messages to move, and returns how many have not.
    pub(crate) async fn wait_for_left(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        left: &Left,
    ) -> Result<u64, RequestError> {
        self.start_mover(activity);
        let (name, awaited, left) = (activity.name.clone(), left.clone(), left.clone());
        let moved = activity
            .handle
            .park(name.clone(), move |machine| (count(&machine.store, &name, &awaited) == 0).then_some(()));
        if let Ok(moved) = move_deadline(ctx).bound(Box::pin(moved)).await {
            return moved.map(|()| 0);
        }
        activity.update(ctx.deadline, move |store, name, _| count(store, name, &left)).await
    }

    /// Removes these messages, and returns their number.
    pub(crate) async fn purge_left(
        &self,
        ctx: &RequestContext,
        activity: &Activity,
        left: &Left,
        permit: Permit,
    ) -> Result<u64, RequestError> {
        let mut purged = 0;
        loop {
            let left = left.clone();
            let step = activity.update(ctx.deadline, move |store, name, now| {
                let removed = left.iter().find_map(|(id, moving)| {
                    let removed = store.partition_mut(name, *id)?.purge_moving(moving, now, permit);
                    (removed > 0).then_some(removed)
                });
                (removed.unwrap_or(0), count(store, name, &left))
            });
            let (removed, remaining) = step.await?;
            purged += removed;
            if removed == 0 || remaining == 0 {
                return Ok(purged);
            }
        }
    }
}
