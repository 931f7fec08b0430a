//! Lets a request wait for the dead letters that it causes, so that the next receive from their queue finds them. A deletion waits
//! for them too, because they are still in the queue that it deletes. A request that removes messages waits for the current move.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{access::RequestContext, deadline::Deadline, error::RequestError};
use tidemill_queue::{Now, Store};
use tidemill_types::GroupName;

use super::Mover;
use crate::{calls::dead_letters::TIMEOUT, machines::activity::Activity};

/// No request waits behind more messages than this, as after a mass expiry.
const MAX_WAITING: u64 = 1_000;

/// A move takes longer than this only if its target does not respond.
const MOVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Until when a request waits for moves before it removes their messages.
pub(super) fn move_deadline(ctx: &RequestContext) -> Deadline {
    ctx.deadline.at_most_half(MOVE_TIMEOUT)
}

fn has_current_move(store: &Store, name: &GroupName) -> bool {
    store.queue(name).is_some_and(|queue| queue.partitions.values().any(|p| p.current_move().is_some()))
}

/// The moves of a queue at one moment.
#[derive(Clone, Copy, Default)]
pub(crate) struct Moves {
    waiting: u64,
    done: u64,
}

impl Moves {
    pub(crate) fn of(store: &Store, name: &GroupName) -> Self {
        let partitions = store.queue(name).into_iter().flat_map(|queue| queue.partitions.values());
        partitions.map(|partition| partition.move_counts()).fold(Self::default(), |sum, (waiting, done)| {
            Self { waiting: sum.waiting + waiting, done: sum.done + done }
        })
    }

    /// These moves if they include some that `before` did not, and otherwise none.
    pub(crate) fn if_more_than(self, before: Self) -> Self {
        if self.waiting > before.waiting { self } else { Self::default() }
    }
}

impl Mover {
    /// [`Activity::update`] for an operation that removes messages. Those of a current move may still reach their target, so it
    /// runs between two moves, unless one does not end in time.
    pub(crate) async fn update_between_moves<T: Send + 'static>(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        operation: impl FnOnce(&mut Store, &GroupName, Now) -> T + Clone + Send + 'static,
    ) -> Result<T, RequestError> {
        let until = move_deadline(ctx);
        loop {
            let (is_last, attempt) = (until.passed(), operation.clone());
            let done = activity.update(ctx.deadline, move |store, name, now| {
                (is_last || !has_current_move(store, name)).then(|| attempt(store, name, now))
            });
            if let Some(value) = done.await? {
                return Ok(value);
            }
            self.start_mover(activity);
            let name = activity.name.clone();
            let ended = activity
                .handle
                .park(name.clone(), move |machine| (!has_current_move(&machine.store, &name)).then_some(()));
            if let Ok(ended) = until.bound(Box::pin(ended)).await {
                ended?;
            }
        }
    }

    /// Waits briefly until `moves` are done, unless their target is missing or refuses them.
    pub(crate) async fn finish_moves(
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
        let deadline = ctx.deadline.at_most_half(TIMEOUT);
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
