//! The clock of a broker: it shows the quorum's time, whatever the machine's wall clock shows (metadata, Time).

mod timeline;

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_runtime::Clock;
use tidemill_types::time_jump::TimeJump;

use self::timeline::{Measurement, Step, Timeline};

/// The machine's clock is used while it is this close to the corrected time. Both are rounded to milliseconds, and a client on the same
/// machine must not see a stamp from before its request.
const ROUNDING_MS: u64 = 2;

/// The machine's boot time plus a correction, which each renewal of the session measures again. It is the machine's wall clock until
/// the first renewal.
#[derive(Debug)]
pub(crate) struct CorrectedClock {
    machine: Arc<dyn Clock>,
    timeline: Mutex<Timeline>,
}

impl CorrectedClock {
    /// A jump of the quorum's time is trusted after `settle`.
    pub(crate) fn new(machine: Arc<dyn Clock>, settle: Duration) -> Self {
        Self { machine, timeline: Mutex::new(Timeline::new(millis(settle))) }
    }

    /// The quorum has just responded with `agreed_ms` to a request that was sent at the boot time `sent`.
    /// `leader` is the term and the boot time of its leader, if that reports them.
    pub(crate) fn correct(&self, agreed_ms: i64, leader: Option<(u64, i64)>, sent: Duration) {
        let (received_ms, machine_ms) = (millis(self.machine.boottime()), self.machine.realtime_ms());
        let measurement = Measurement { agreed_ms, leader, sent_ms: millis(sent), received_ms, machine_ms };
        let step = self.timeline.lock().correct(measurement);
        match step {
            Some(Step::Jump(by_ms)) => tracing::warn!(
                by_ms,
                "most of the cluster's clocks have jumped; expiry of older data waits for time-settle-ms"
            ),
            Some(Step::Unexplained(by_ms)) => tracing::warn!(
                by_ms,
                "this machine was paused, or the cluster's time has jumped; expiry of older data waits for time-settle-ms"
            ),
            Some(Step::Pause(by_ms)) => {
                tracing::warn!(by_ms, "this machine was paused; it follows the cluster's time again");
            }
            None => {}
        }
    }

    pub(crate) fn is_corrected(&self) -> bool {
        self.timeline.lock().at(0).is_some()
    }
}

impl Clock for CorrectedClock {
    fn boottime(&self) -> Duration {
        self.machine.boottime()
    }

    fn realtime_ms(&self) -> i64 {
        self.realtime_and_jump().0
    }

    fn realtime_and_jump(&self) -> (i64, Option<TimeJump>) {
        let (boot_ms, machine_ms) = (millis(self.machine.boottime()), self.machine.realtime_ms());
        let (now_ms, jump) = self.timeline.lock().at(boot_ms).unwrap_or((machine_ms, None));
        (if now_ms.abs_diff(machine_ms) <= ROUNDING_MS { machine_ms } else { now_ms }, jump)
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use tidemill_runtime::ManualClock;

    use super::*;

    #[test]
    fn a_jump_of_the_machines_clock_does_not_count_while_the_quorum_is_away() {
        let machine = ManualClock::new(7_000_000);
        let clock = CorrectedClock::new(machine.clone(), Duration::from_mins(10));
        assert_eq!((clock.is_corrected(), clock.realtime_ms()), (false, 7_000_000));
        clock.correct(1_000_000, None, machine.boottime());
        assert_eq!((clock.is_corrected(), clock.realtime_ms()), (true, 1_000_000));
        for (by_ms, expected) in [(691_200_000, 1_000_050), (-1_382_400_000, 1_000_100)] {
            machine.jump_wall(by_ms);
            machine.advance(Duration::from_millis(50));
            assert_eq!(clock.realtime_and_jump(), (expected, None));
        }
    }
}
