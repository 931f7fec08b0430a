//! Whose clock is wrong, when and how, and what else happens meanwhile. Only one clock is wrong at a time, because a wrong majority
//! may delete early.

use std::{ops::Range, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::{fault::Fault, plan::Plan, trace::Trace};

/// How far the cluster's time may be off while all monotonic clocks are right. A broker learns it over the network.
const TOLERANCE: Duration = Duration::from_millis(250);
/// The largest error in the rate of a monotonic clock, in parts per million. Sessions allow no more.
const MAX_SKEW_PPM: i64 = 50_000;
/// The longest time for which a broker goes by its monotonic clock alone: an outage, and the election after it.
const LONGEST_ALONE: Duration = Duration::from_secs(10);
const HOUR_MS: i64 = 3_600_000;

/// The faults of a run.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// A host whose clock is off by so many milliseconds before the cluster first starts.
    pub(super) wrong_at_first: Option<(String, i64)>,
    /// In order. Times count from the start of the load.
    pub(super) faults: Vec<(Duration, Fault)>,
}

/// What happens while a clock goes wrong.
#[derive(Clone, Copy, Debug)]
enum Circumstance {
    Nothing,
    /// The host's process starts with the wrong clock.
    Restart,
    /// The host cannot reach the quorum.
    CutOff,
    /// The quorum has no majority.
    Outage,
    /// The host's process starts with the wrong clock while the quorum has no majority.
    RestartInOutage,
    /// The quorum elects another leader.
    Election,
    /// Another broker dies, so that the remaining one takes its partitions and queues.
    Failover,
}

impl Schedule {
    /// Divides `length` into turns, each with one wrong clock. The last one may stay wrong.
    pub(super) fn of(plan: &Plan, length: Duration, trace: &Trace) -> Self {
        let rng = StdRng::seed_from_u64(plan.seed ^ 0x636c_6f63);
        let mut builder = Builder { rng, plan, trace, schedule: Self::default() };
        let turns = builder.rng.random_range(1..=2);
        for turn in 0..turns {
            builder.turn(length * turn / turns..length * (turn + 1) / turns, turn + 1 == turns);
        }
        builder.schedule.faults.sort_by_key(|(at, _)| *at);
        builder.schedule
    }

    /// How much too early something may happen. Without the quorum, a broker cannot notice that its monotonic clock is off.
    pub(super) fn tolerance(&self) -> Duration {
        let skews = self.faults.iter().filter_map(|(_, fault)| match fault {
            Fault::Skew(_, ppm) => u32::try_from(ppm.unsigned_abs()).ok(),
            _ => None,
        });
        TOLERANCE + LONGEST_ALONE * skews.max().unwrap_or(0) / 1_000_000
    }
}

struct Builder<'a> {
    rng: StdRng,
    plan: &'a Plan,
    trace: &'a Trace,
    schedule: Schedule,
}

impl Builder<'_> {
    fn turn(&mut self, turn: Range<Duration>, is_last: bool) {
        let (role, names) = match self.rng.random_range(0..10) {
            0 => ("bookie", self.plan.bookie_names()),
            1 | 2 => ("quorum member", self.plan.metas()),
            3..6 if self.plan.quorum > 1 => ("quorum member", self.plan.metas()),
            _ => ("broker", self.plan.broker_names()),
        };
        let host = self.any(&names);
        let at = turn.start + self.ms(1_000..3_000);
        let sign = if self.rng.random_bool(0.5) { 1 } else { -1 };
        let mut from = at + Duration::from_millis(200);
        let how = match self.rng.random_range(0..10) {
            0 => {
                let ppm = sign * self.rng.random_range(MAX_SKEW_PPM / 5..=MAX_SKEW_PPM);
                self.add(from, Fault::Skew(host.clone(), ppm));
                "runs at a wrong rate"
            }
            1 | 2 => {
                let ppm = sign * self.rng.random_range(100_000..=300_000);
                self.add(from, Fault::Drift(host.clone(), ppm));
                "drifts"
            }
            // The only member of a new quorum sets the time before it has heard any other clock.
            3 | 4 if turn.start.is_zero() && self.plan.metas() != [host.as_str()] => {
                self.schedule.wrong_at_first = Some((host.clone(), sign * self.jump_ms()));
                "is wrong from the first start"
            }
            _ => {
                let ms = sign * self.jump_ms();
                self.add(from, Fault::Jump(host.clone(), ms));
                if sign > 0 { "jumps ahead" } else { "jumps back" }
            }
        };
        let until = (at + self.ms(2_000..6_000)).min(turn.end);
        let circumstance = self.disturb(&host, at..until);
        let lasts = match self.rng.random_range(0..3) {
            0 => {
                from += self.ms(300..2_000);
                self.add(from, Fault::CorrectClock(host.clone()));
                "briefly"
            }
            1 | 2 if is_last && self.rng.random_bool(0.7) => "for good",
            _ => {
                self.add(turn.end, Fault::CorrectClock(host.clone()));
                "for its turn"
            }
        };
        self.trace.line(format_args!(
            "deletion: the clock of a {role} {how}, {lasts}, with {circumstance:?}: {host}"
        ));
    }

    fn jump_ms(&mut self) -> i64 {
        let ranges = [2_000..10_000, 10_000..HOUR_MS, HOUR_MS..24 * HOUR_MS, 24 * HOUR_MS..30 * 24 * HOUR_MS];
        let range = self.any(&ranges);
        self.rng.random_range(range)
    }

    /// Chooses what else happens to the cluster.
    fn disturb(&mut self, host: &str, during: Range<Duration>) -> Circumstance {
        use Circumstance::{CutOff, Election, Failover, Nothing, Outage, Restart, RestartInOutage};
        let metas = self.plan.metas();
        let mut others: Vec<String> = metas.iter().filter(|name| *name != host).cloned().collect();
        let mut choices = vec![Nothing, Restart, Failover];
        if others.len() == metas.len() {
            choices.extend([Nothing, CutOff, Outage, RestartInOutage]);
        } else if !others.is_empty() {
            choices.push(Outage);
        }
        if metas.len() > 1 {
            choices.extend([Election; 3]);
        }
        let circumstance = self.any(&choices);
        if matches!(circumstance, Restart | RestartInOutage) {
            let down = self.ms(300..1_500);
            self.kill(host, during.start..during.start + down);
        }
        match circumstance {
            Nothing | Restart => {}
            CutOff => {
                for meta in others {
                    self.add(during.start, Fault::Cut(host.to_owned(), meta.clone()));
                    self.add(during.end, Fault::Repair(host.to_owned(), meta));
                }
            }
            Outage | RestartInOutage => {
                others.truncate(2);
                for meta in others {
                    self.kill(&meta, during.clone());
                }
            }
            Election => self.add(during.start, Fault::Depose(during.end - during.start)),
            Failover => {
                let brokers: Vec<String> =
                    self.plan.broker_names().into_iter().filter(|b| b != host).collect();
                let broker = self.any(&brokers);
                self.kill(&broker, during);
            }
        }
        circumstance
    }

    fn kill(&mut self, host: &str, during: Range<Duration>) {
        self.add(during.start, Fault::Kill(host.to_owned()));
        self.add(during.end, Fault::Start(host.to_owned()));
    }

    fn add(&mut self, at: Duration, fault: Fault) {
        self.schedule.faults.push((at, fault));
    }

    fn any<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.rng.random_range(0..choices.len())].clone()
    }

    fn ms(&mut self, range: Range<u64>) -> Duration {
        Duration::from_millis(self.rng.random_range(range))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::deletion::WRITES_FOR;

    #[test]
    fn only_one_clock_is_wrong_at_a_time() {
        for seed in 0..500 {
            let schedule = Schedule::of(&Plan::new(seed, false), WRITES_FOR, &Trace::default());
            let mut wrong = schedule.wrong_at_first.as_ref().map(|(host, _)| host);
            let mut turns = usize::from(wrong.is_some());
            for (_, fault) in &schedule.faults {
                match fault {
                    Fault::Jump(host, _) | Fault::Drift(host, _) | Fault::Skew(host, _) => {
                        assert_eq!(wrong.replace(host), None, "seed {seed}");
                        turns += 1;
                    }
                    Fault::CorrectClock(host) => assert_eq!(wrong.take(), Some(host), "seed {seed}"),
                    _ => {}
                }
            }
            assert!(turns > 0, "seed {seed}");
        }
    }
}
