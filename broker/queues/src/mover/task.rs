//! The task that moves the marked messages of one queue, and decides when to retry those that have failed.

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use tidemill_broker_base::deadline::Deadline;

use super::{Mover, failures::Failures, partition::PartitionMover};
use crate::{catalog::definition::Definition, machines::activity::Activity};

/// The pause after an error that a retry can cure.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The pause before messages that were refused are tried again, unless the metadata changes.
const BLOCKED_DELAY: Duration = Duration::from_secs(10);

/// How a pass over all partitions has ended.
#[derive(Default)]
struct Pass {
    /// Messages were marked during it.
    has_more: bool,
    /// A partition has messages that could be neither moved nor set aside.
    is_stalled: bool,
}

impl Mover {
    /// Moves the marked messages of a queue, unless a task is doing that already.
    pub(crate) fn start_mover(self: &Arc<Self>, activity: &Arc<Activity>) {
        let Ok(turn) = activity.mover.clone().try_lock_owned() else { return };
        activity.moves_blocked.send_replace(false);
        let (mover, running) = (self.clone(), activity.clone());
        self.machines.spawn_for(activity, async move {
            let _turn = turn;
            let Ok(queue) = mover.catalog.definition(&running.name) else { return };
            mover.move_until_retry(&running, &queue).await;
        });
    }

    /// Returns when all messages have moved, or when the failed ones are due again. The coordinator then starts another task.
    async fn move_until_retry(self: &Arc<Self>, activity: &Arc<Activity>, queue: &Definition) {
        let (failures, mut retry_at) = (Failures::default(), None);
        let mut pass = self.pass(activity, queue, &failures, true).await;
        loop {
            let is_blocked = failures.refusal().is_some();
            activity.moves_blocked.send_replace(is_blocked);
            if failures.has_transient() {
                return tokio::time::sleep(RETRY_DELAY).await;
            }
            let continues = if is_blocked {
                let retry_at = *retry_at.get_or_insert_with(|| Deadline::within(BLOCKED_DELAY));
                !retry_at.passed() && self.wait_for_others(activity, queue, &pass, retry_at).await
            } else {
                self.stuck_moves.clear(&activity.name);
                pass.has_more
            };
            if !continues || self.catalog.is_replaced(queue) {
                return;
            }
            pass = self.pass(activity, queue, &failures, false).await;
        }
    }

    async fn pass(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        queue: &Definition,
        failures: &Failures,
        is_retry: bool,
    ) -> Pass {
        let mut pass = Pass::default();
        for topic in &queue.topics {
            for id in topic.partitions() {
                let singly_before = AtomicU64::new(0);
                let moves =
                    PartitionMover { mover: self, activity, queue, topic, id, failures, singly_before };
                match Box::pin(moves.run(is_retry)).await {
                    Ok(has_more) => pass.has_more |= has_more,
                    Err(error) => {
                        moves.report(&error);
                        pass.is_stalled = true;
                    }
                }
            }
        }
        pass
    }

    /// Waits while only refused messages are left. Returns true if others have arrived, and false if it is time for a retry.
    async fn wait_for_others(
        &self,
        activity: &Activity,
        queue: &Definition,
        pass: &Pass,
        retry_at: Deadline,
    ) -> bool {
        let (name, is_stalled) = (activity.name.clone(), pass.is_stalled);
        let has_others = Box::pin(activity.handle.park(activity.name.clone(), move |machine| {
            let partitions = || machine.store.queue(&name).into_iter().flat_map(|q| q.partitions.values());
            if !is_stalled && partitions().any(|p| p.has_movable()) {
                return Some(true);
            }
            (!partitions().any(|p| p.has_pending())).then_some(false)
        }));
        // A change of the metadata, such as a new dead-letter topic, may help.
        let changed = async {
            tokio::time::sleep(RETRY_DELAY).await;
            self.metadata
                .wait_until(retry_at, || self.metadata.mirror().table().revision().0 > queue.revision)
                .await;
        };
        tokio::select! {
            biased;
            () = changed => false,
            Ok(has_others) = has_others => {
                if !has_others {
                    self.stuck_moves.clear(&activity.name);
                }
                has_others
            }
        }
    }
}
