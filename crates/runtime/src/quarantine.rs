//! Keeps something that fails repeatedly out of use for longer each time, so that it does not flap. Pure.
//!
//! Every detector of a bad disk, bookie or broker uses this. The detector decides what a failure is, and supplies the time on any clock
//! that never goes back.
//!
//! ```text
//! in use --fail--> failing --start_wait--> waiting --release--> in use
//!                     ^----------fail---------'
//! ```

use std::time::Duration;

/// The times of one detector.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// The wait after a first failure.
    pub wait: Duration,
    /// Each further failure doubles the wait, at most this often.
    pub max_doublings: u32,
    /// Failures are forgotten after this long in use.
    pub forget_after: Duration,
}

#[derive(Clone, Copy, Debug)]
enum State {
    InUse { since: Duration },
    Failing,
    Waiting { until: Duration },
}

/// The recent failures of one disk or member.
#[derive(Clone, Copy, Debug)]
pub struct Quarantine {
    state: State,
    failures: u32,
}

impl Default for Quarantine {
    fn default() -> Self {
        Self { state: State::InUse { since: Duration::ZERO }, failures: 0 }
    }
}

impl Quarantine {
    /// Takes it out of use. One outage can show in several ways, so this counts once until the wait starts.
    pub fn fail(&mut self, policy: Policy, now: Duration) {
        self.failures = match self.state {
            State::Failing => self.failures,
            State::InUse { since } if now.saturating_sub(since) >= policy.forget_after => 1,
            State::InUse { .. } | State::Waiting { .. } => self.failures.saturating_add(1),
        };
        self.state = State::Failing;
    }

    /// Starts the wait, or starts it again without counting a failure. Does nothing while it is in use.
    pub fn start_wait(&mut self, policy: Policy, now: Duration) {
        if self.is_out() {
            let doublings = self.failures.saturating_sub(1).min(policy.max_doublings);
            let wait = policy.wait.saturating_mul(2_u32.saturating_pow(doublings));
            self.state = State::Waiting { until: now.saturating_add(wait) };
        }
    }

    /// Puts it back into use if its wait is over. Returns whether it did.
    pub fn release(&mut self, now: Duration) -> bool {
        let is_over = self.waits_until().is_some_and(|until| until <= now);
        if is_over {
            self.state = State::InUse { since: now };
        }
        is_over
    }

    /// Whether it is failing or waiting.
    #[must_use]
    pub fn is_out(&self) -> bool {
        !matches!(self.state, State::InUse { .. })
    }

    /// Whether it has failed, and its wait has not started.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        matches!(self.state, State::Failing)
    }

    /// The end of its wait, until it is released.
    #[must_use]
    pub fn waits_until(&self) -> Option<Duration> {
        match self.state {
            State::Waiting { until } => Some(until),
            State::InUse { .. } | State::Failing => None,
        }
    }

    /// The number of failures that counted towards its last wait.
    #[must_use]
    pub fn failures(&self) -> u32 {
        self.failures
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: Policy = Policy { wait: secs(10), max_doublings: 2, forget_after: secs(100) };

    const fn secs(n: u64) -> Duration {
        Duration::from_secs(n)
    }

    #[test]
    fn the_wait_doubles_up_to_a_limit_until_a_quiet_time() {
        let (mut quarantine, mut now) = (Quarantine::default(), 0);
        let wait_after = |quiet: u64| {
            now += quiet;
            quarantine.fail(POLICY, secs(now));
            quarantine.fail(POLICY, secs(now));
            quarantine.start_wait(POLICY, secs(now));
            let wait = (0..1_000).find(|wait| quarantine.release(secs(now + wait))).unwrap();
            now += wait;
            wait
        };
        assert_eq!([0, 0, 99, 0, 100].map(wait_after), [10, 20, 40, 40, 10]);
    }

    #[test]
    fn time_out_of_use_neither_releases_nor_forgets() {
        let mut quarantine = Quarantine::default();
        quarantine.start_wait(POLICY, secs(0));
        assert!(!quarantine.is_out());
        quarantine.fail(POLICY, secs(0));
        assert!(!quarantine.release(secs(500)));
        quarantine.start_wait(POLICY, secs(500));
        quarantine.start_wait(POLICY, secs(505));
        assert_eq!(quarantine.waits_until(), Some(secs(515)));
        quarantine.fail(POLICY, secs(900));
        assert_eq!(quarantine.failures(), 2);
    }
}
