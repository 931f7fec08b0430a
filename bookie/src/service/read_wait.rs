//! How a read waits for memory and for the disk: until its caller has gone, or until it is time to return what it has.

use std::{path::Path, time::Duration};

use tidemill_runtime::{bulk, work, world};
use tidemill_storage::Engine;
use tidemill_types::LedgerId;
use tokio::{
    sync::{OwnedSemaphorePermit, mpsc::Sender},
    time::{Instant, sleep_until},
};

use crate::{connection::Budgets, shared::Core};

/// A bulk read returns what it has after this long. Its caller asks for the rest if it still wants it.
const BULK_TIME: Duration = Duration::from_millis(100);

/// The waits of one read, whose responses are sent to `caller`.
pub(super) struct Wait<'a, T> {
    caller: &'a Sender<T>,
    is_bulk: bool,
    start: Instant,
    until: Option<Instant>,
}

impl<'a, T: Send + 'static> Wait<'a, T> {
    pub(super) fn new(caller: &'a Sender<T>, is_bulk: bool) -> Self {
        Self { caller, is_bulk, start: Instant::now(), until: None }
    }

    /// The read has sent something, so a bulk read may now end early.
    pub(super) fn has_sent(&mut self) {
        self.until = self.is_bulk.then_some(self.start + BULK_TIME);
    }

    /// Builds a response within the connection's budget, as [`Budgets::answer`] does. `None` ends the read.
    pub(super) async fn build<R, F: Future<Output = Option<(R, usize)>>>(
        &self,
        budgets: &Budgets,
        expected: usize,
        make: impl Fn() -> F,
    ) -> Option<(R, OwnedSemaphorePermit)> {
        let _place = if self.is_bulk { self.bound(budgets.bulk_read()).await? } else { None };
        budgets.answer(expected, self.ended(), make).await
    }

    /// Runs `read` on a thread that may block, once it has a turn on `disk`. `read` gets a function that tells it when to stop.
    /// A bulk read has a lower priority than adds.
    pub(super) async fn on_disk<R: Send + 'static>(
        &self,
        core: &Core,
        engine: &Engine,
        ledger: LedgerId,
        disk: Option<usize>,
        read: impl FnOnce(&Engine, &dyn Fn() -> bool) -> R + Send + 'static,
    ) -> Option<R> {
        let _turn = self.bound(core.read_turns.wait(disk, self.is_bulk)).await?;
        // A real disk blocks the thread below instead.
        let delay = disk.and_then(|_| world::current()).map_or(Duration::ZERO, |world| world.read_delay());
        if !delay.is_zero() {
            let _reading = core.watchdog.begin("read", Path::new("the simulated disk"));
            tokio::time::sleep(delay).await;
        }
        let engine = engine.clone();
        let caller = self.caller.clone();
        let is_bulk = self.is_bulk;
        let until = Instant::now() + BULK_TIME;
        let should_stop = move || is_bulk && (caller.is_closed() || Instant::now() >= until);
        let job = move || read(&engine, &should_stop);
        let done = if is_bulk { bulk::blocking(job) } else { work::blocking(job) }.await;
        // The caller treats an entry without a response as unknown.
        done.inspect_err(|error| tracing::error!(%ledger, %error, "a read task failed")).ok()
    }

    async fn ended(&self) {
        let Some(until) = self.until else { return self.caller.closed().await };
        tokio::select! {
            biased;
            () = self.caller.closed() => {}
            () = sleep_until(until) => {}
        }
    }

    async fn bound<R>(&self, work: impl Future<Output = R>) -> Option<R> {
        tokio::select! {
            biased;
            () = self.ended() => None,
            done = work => Some(done),
        }
    }
}
