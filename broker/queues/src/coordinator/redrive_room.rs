//! Keeps a redrive within the length limits of its destinations, so that it pushes no waiting message out.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_broker_base::{access::RequestContext, error::RequestError};
use tidemill_queue::{Length, Reason};
use tidemill_types::GroupName;
use tokio::sync::OwnedMutexGuard;

use super::Coordinator;
use crate::calls::requests::Measure;

/// Where a redrive puts one message.
pub(super) struct RedriveTarget {
    pub(super) queue: GroupName,
    pub(super) topic: Arc<str>,
    pub(super) reason: Reason,
    /// The queue's length limits, if it has any.
    pub(super) limit: Option<Length>,
    /// The size of the message's body.
    pub(super) bytes: u64,
}

/// Lets one redrive of this broker at a time fill a queue with a limit.
#[derive(Default)]
pub(super) struct RedriveTurns(Mutex<BTreeMap<GroupName, Weak<tokio::sync::Mutex<()>>>>);

impl RedriveTurns {
    fn of(&self, queue: &GroupName) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = self.0.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(queue).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(queue.clone(), Arc::downgrade(&turn));
        turn
    }
}

/// The room that one redrive has left in the queues with a limit.
#[derive(Default)]
pub(super) struct RedriveRoom {
    left: BTreeMap<GroupName, Length>,
    /// These queues get no further message, because it would overtake the one that did not fit.
    full: BTreeSet<GroupName>,
}

impl RedriveRoom {
    pub(super) fn has_full_queue(&self) -> bool {
        !self.full.is_empty()
    }

    /// Takes the room for a message, and returns whether there was any.
    pub(super) fn take(&mut self, target: &RedriveTarget) -> bool {
        let Some(limit) = target.limit else { return true };
        let needed = Length::of_one(target.bytes);
        // A message that can never fit must not hold the others back.
        if needed.bytes > limit.bytes {
            return false;
        }
        if let Some(left) = self.left.get_mut(&target.queue).filter(|left| needed.fits(**left)) {
            *left = left.minus(needed);
            return true;
        }
        self.left.remove(&target.queue);
        self.full.insert(target.queue.clone());
        false
    }
}

impl Coordinator {
    /// Finds the room in those of the queues that have a limit. Keep the result until the messages have moved.
    pub(super) fn measure_room<'a>(
        &'a self,
        ctx: &'a RequestContext,
        room: &'a mut RedriveRoom,
        targets: Vec<&RedriveTarget>,
    ) -> BoxFuture<'a, Result<Vec<OwnedMutexGuard<()>>, RequestError>> {
        // In the order of their names, so that two redrives cannot wait for each other.
        let limits: BTreeMap<GroupName, Length> = targets
            .into_iter()
            .filter(|target| !room.full.contains(&target.queue))
            .filter_map(|target| Some((target.queue.clone(), target.limit?)))
            .collect();
        Box::pin(async move {
            // The caller needs no grant to describe the queues.
            let (ctx, mut turns) = (&ctx.elevated(), Vec::new());
            for (queue, limit) in limits {
                let turn = ctx.deadline.bound(self.redrive_turns.of(&queue).lock_owned()).await;
                turns.push(turn.map_err(|_| RequestError::deadline_not_written())?);
                let measured = self.calls.call_queue(ctx, &queue, Measure).await?;
                room.left.insert(queue, limit.minus(measured.length));
            }
            Ok(turns)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_message_overtakes_one_that_would_fit_later() {
        let (queue, limit) = (GroupName::new("q").unwrap(), Some(Length { messages: 9, bytes: 100 }));
        let mut room = RedriveRoom::default();
        room.left.insert(queue.clone(), Length { messages: 9, bytes: 10 });
        let take = |bytes| {
            let (queue, topic) = (queue.clone(), "q".into());
            room.take(&RedriveTarget { queue, topic, reason: Reason::Rejected, limit, bytes })
        };
        assert_eq!([4, 101, 4, 4, 1].map(take), [true, false, true, false, false]);
    }
}
