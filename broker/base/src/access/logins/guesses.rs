//! Limits how many passwords one source can try.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::{
    sync::{Mutex as FairMutex, MutexGuard},
    time::{Instant, sleep_until},
};

/// The time that one wrong guess takes from its source: 100 are allowed per second.
pub(super) const GUESS_COST: Duration = Duration::from_millis(10);
/// How far a source may spend ahead: 500 guesses. A client that fails in a loop waits this long for each refusal, so it never
/// has more than one guess outstanding, and that many clients never make another one wait.
pub(super) const CREDIT: Duration = Duration::from_secs(5);

/// The guesses of one source.
#[derive(Default)]
pub(super) struct Guesses {
    queue: FairMutex<()>,
    /// When all of them will have been paid for.
    paid_at: Mutex<Option<Instant>>,
}

impl Guesses {
    /// Waits until the source may learn the result of another guess. Charge a wrong one before dropping the turn.
    pub(super) async fn turn(&self) -> MutexGuard<'_, ()> {
        let turn = self.queue.lock().await;
        let excess = self.debt().saturating_sub(CREDIT);
        if !excess.is_zero() {
            sleep_until(Instant::now() + excess).await;
        }
        turn
    }

    /// The time until all guesses are paid for.
    pub(super) fn debt(&self) -> Duration {
        self.paid_at.lock().map_or(Duration::ZERO, |at| at.saturating_duration_since(Instant::now()))
    }

    pub(super) fn charge(&self) {
        let mut paid_at = self.paid_at.lock();
        *paid_at = Some(paid_at.unwrap_or_else(Instant::now).max(Instant::now()) + GUESS_COST);
    }

    /// Undoes a charge for a password that was right, or had been tried before.
    pub(super) fn refund(&self) {
        let mut paid_at = self.paid_at.lock();
        *paid_at = paid_at.and_then(|at| at.checked_sub(GUESS_COST));
    }
}
