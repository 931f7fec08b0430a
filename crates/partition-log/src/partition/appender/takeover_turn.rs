//! Admits the replays of takeovers by their bytes in flight. If hundreds shared a slow link, none would finish before all do.

use std::sync::atomic::Ordering;

use tidemill_memory::Charge;

use super::Appender;
use crate::LogState;

impl Appender {
    /// Waits until this takeover may read `bytes` at a time. Partitions that no client waits for queue for the pool one at a time, so
    /// that the others get ahead of them.
    pub(super) async fn admit_replay(&self, bytes: usize) -> Charge {
        let ctx = &self.owner.ctx;
        let in_line = async {
            let _first = ctx.takeover_line.lock().await;
            ctx.takeovers.charge(None, bytes).await
        };
        tokio::select! {
            biased;
            charge = in_line => return charge,
            () = self.until(|| self.is_awaited.load(Ordering::Acquire).then_some(())) => {}
        }
        ctx.takeovers.charge(None, bytes).await
    }

    /// Records that a client waits for the takeover.
    pub(in crate::partition) fn hurry(&self) {
        if !self.is_awaited.swap(true, Ordering::AcqRel) {
            self.tail.progress.notify_waiters();
        }
    }

    /// Waits until the takeover has ended, or an attempt has failed.
    pub(in crate::partition) async fn first_attempt(&self) {
        let has_ended = || self.has_failed.load(Ordering::Acquire) || self.phase() != LogState::Recovering;
        self.until(|| has_ended().then_some(())).await;
    }

    pub(super) fn note_failed_attempt(&self) {
        if !self.has_failed.swap(true, Ordering::AcqRel) {
            self.tail.progress.notify_waiters();
        }
    }
}
