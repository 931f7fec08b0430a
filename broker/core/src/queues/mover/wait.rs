//! Lets a request wait for the dead letters that it causes, so that the next receive from their queue finds them. A deletion waits
//! for them too, because they are still in the queue that it deletes.

use std::sync::Arc;

use tidemill_queue::Store;
use tidemill_types::GroupName;

use super::Mover;
use crate::{
    access::RequestContext,
    queues::{calls::dead_letters::TIMEOUT, machines::activity::Activity},
};

/// No request waits behind more messages than this, as after a mass expiry.
const MAX_WAITING: u64 = 1_000;

/// The moves of a queue at one moment.
#[derive(Clone, Copy, Default)]
pub(in crate::queues) struct Moves {
    waiting: u64,
    done: u64,
}

impl Moves {
    pub(in crate::queues) fn of(store: &Store, name: &GroupName) -> Self {
        let partitions = store.queue(name).into_iter().flat_map(|queue| queue.partitions.values());
        partitions.map(|partition| partition.move_counts()).fold(Self::default(), |sum, (waiting, done)| {
            Self { waiting: sum.waiting + waiting, done: sum.done + done }
        })
    }

    /// These moves if they include some that `before` did not, and otherwise none.
    pub(in crate::queues) fn if_more_than(self, before: Self) -> Self {
        if self.waiting > before.waiting { self } else { Self::default() }
    }
}

impl Mover {
    /// Waits briefly until `moves` are done, unless their target is missing or refuses them.
    pub(in crate::queues) async fn finish_moves(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        moves: Moves,
    ) {
        if !(1..=MAX_WAITING).contains(&moves.waiting) {
            return;
        }
        self.start_mover(activity);
        if activity.bucket_error().is_some() {
            // The moves may be waiting for the bucket.
            return;
        }
        let deadline =
            ctx.deadline.at_most(ctx.deadline.remaining().map_or(TIMEOUT, |left| TIMEOUT.min(left / 2)));
        let (name, mut blocked) = (activity.name.clone(), activity.moves_blocked.subscribe());
        let done = Box::pin(activity.handle.park(activity.name.clone(), move |machine| {
            let now = Moves::of(&machine.store, &name);
            (now.waiting == 0 || now.done >= moves.done + moves.waiting).then_some(())
        }));
        // The request itself has succeeded, however the wait ends.
        tokio::select! {
            biased;
            _ = async { blocked.wait_for(|blocked| *blocked).await.is_ok() } => {}
            _ = done => {}
            () = deadline.wait() => {}
        }
    }
}
