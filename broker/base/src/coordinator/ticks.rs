//! When a coordinator applies its timeouts.

use std::{pin::Pin, time::Duration};

use tidemill_runtime::Clock;
use tokio::time::{Instant, Sleep, sleep_until};

/// How often timeouts are applied.
const TICK: Duration = Duration::from_millis(100);

/// A timer that fires every [`TICK`], and once a second while nothing happens.
pub(super) struct Ticks {
    timer: Pin<Box<Sleep>>,
    due: Instant,
    rest_until: Option<Instant>,
}

impl Ticks {
    pub(super) fn new() -> Self {
        let due = Instant::now();
        Self { timer: Box::pin(sleep_until(due)), due, rest_until: None }
    }

    /// Waits for the next tick. It is cancel safe, and a rest applies to one call only. So any other event in the caller's
    /// `select!` restores the full rate, whatever it has changed.
    pub(super) fn tick(&mut self) -> impl Future<Output = ()> {
        let at = self.rest_until.take().map_or(self.due, |until| until.max(self.due));
        if self.timer.deadline() != at {
            self.timer.as_mut().reset(at);
        }
        async move {
            self.timer.as_mut().await;
            self.due = Instant::now() + TICK;
        }
    }

    /// Delays the next tick until the clock's next whole second, so that all idle coordinators share one wake-up.
    pub(super) fn rest(&mut self, clock: &dyn Clock) {
        let past_second = Duration::from_nanos(clock.boottime().subsec_nanos().into());
        self.rest_until = Some(Instant::now() + Duration::from_secs(1).saturating_sub(past_second));
    }
}
