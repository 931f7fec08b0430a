//! The clocks of a simulated host: its own rate, its own wall time, and they can stand still.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_runtime::Clock;

/// Wall time at the start of every run, ms since the Unix epoch.
const BEGIN_MS: i64 = 1_800_000_000_000;
/// Boot time at the start of every run: every machine has run for a while.
const BOOTED: Duration = Duration::from_secs(1_000);

/// The clocks of one host. Clones share them; they survive crashes of processes.
#[derive(Clone, Debug, Default)]
pub struct HostClock(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// Simulated time at the last change, and what the boot clock said then.
    since: Duration,
    base: Duration,
    /// Parts per million by which it runs too fast.
    ppm: i64,
    /// The simulated time at which it stopped.
    frozen_at: Option<Duration>,
    /// Wall time is ahead by this, ms.
    ahead_ms: i64,
    /// Parts per million by which the wall clock alone has run too fast since the last change.
    drift_ppm: i64,
}

impl State {
    fn boottime(&self) -> Duration {
        if self.frozen_at.is_some() {
            return self.base;
        }
        let passed = crate::now().saturating_sub(self.since);
        let ns = i128::try_from(passed.as_nanos()).unwrap_or(i128::MAX);
        let own = ns + ns * i128::from(self.ppm) / 1_000_000;
        self.base + Duration::from_nanos(u64::try_from(own).unwrap_or(0))
    }

    /// How far wall time is ahead of the boot clock, ms.
    fn wall_ahead_ms(&self) -> i64 {
        self.ahead_ms + millis(crate::now().saturating_sub(self.since)) * self.drift_ppm / 1_000_000
    }

    fn change(&mut self, f: impl FnOnce(&mut Self)) {
        self.ahead_ms = self.wall_ahead_ms();
        self.base = self.boottime();
        self.since = crate::now();
        f(self);
    }
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(0)
}

impl HostClock {
    /// From now on it runs by so many parts per million too fast.
    pub fn skew(&self, ppm: i64) {
        self.0.lock().change(|s| s.ppm = ppm);
    }

    /// Stands still from now on, as for a process that is paused.
    pub fn freeze(&self) {
        self.0.lock().change(|s| s.frozen_at = s.frozen_at.or(Some(s.since)));
    }

    /// Time that passed while it stood still is there at once, as when a paused process wakes up. Pauses can overlap, so a
    /// clock that runs already stays as it is.
    pub fn thaw(&self) {
        self.0.lock().change(|s| {
            if let Some(at) = s.frozen_at.take() {
                s.base += s.since.saturating_sub(at);
            }
        });
    }

    /// Sets the wall clock forward or back.
    pub fn jump(&self, by_ms: i64) {
        self.0.lock().ahead_ms += by_ms;
    }

    /// From now on the wall clock alone runs by so many parts per million too fast.
    pub fn drift(&self, ppm: i64) {
        self.0.lock().change(|s| s.drift_ppm = ppm);
    }

    /// Both clocks run at the right rate again, and the wall clock is set to the true time.
    pub fn correct(&self) {
        self.0.lock().change(|s| {
            (s.ppm, s.drift_ppm) = (0, 0);
            s.ahead_ms = millis(s.since) - millis(s.base);
        });
    }

    /// Right again.
    pub fn heal(&self) {
        self.0.lock().change(|s| {
            (s.ppm, s.drift_ppm) = (0, 0);
            s.frozen_at = None;
            s.ahead_ms = 0;
        });
    }
}

impl Clock for HostClock {
    fn boottime(&self) -> Duration {
        BOOTED + self.0.lock().boottime()
    }

    fn realtime_ms(&self) -> i64 {
        let s = self.0.lock();
        BEGIN_MS + millis(s.boottime()) + s.wall_ahead_ms()
    }
}
