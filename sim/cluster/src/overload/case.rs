//! What a seed of the overload scenario decides: the cluster's limits and the trigger.

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::stall::{self, Stall};
use crate::{fault::Fault, hosts::CLIENT, plan::Plan};

/// The bookie that [`Trigger::BookieLost`] kills. If two bookies share a node, it is one of them, so the other can replace it.
pub(super) const LOST_BOOKIE: &str = "bookie-0";
/// The broker that [`Trigger::BrokerCutFromBookies`] cuts off.
const CUT_BROKER: &str = "broker-0";

/// Which packets a cut drops, seen from the host that is cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Outbound,
    Inbound,
    Both,
}

/// What disturbs the cluster. A cut stays in place until the cluster has recovered, and so do slow disks of the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    /// Both followers of the quorum pause.
    QuorumPause,
    /// All brokers are killed at once. With `replay`, a new consumer reads everything meanwhile.
    BrokersRestart { replay: bool },
    /// The leader is cut off from one follower, or from both.
    LeaderCutFromFollowers { followers: usize, direction: Direction },
    /// The leader is cut off from one broker, or from all.
    LeaderCutFromBrokers { brokers: usize, direction: Direction },
    /// The leader dies while every sync of the quorum takes 600 ms.
    SlowElection,
    /// A bookie dies and is declared lost.
    BookieLost,
    /// More is sent to one broker than its memory holds, while the bookies' disks stall.
    Burst,
    /// A broker reaches no bookie.
    BrokerCutFromBookies(Direction),
    /// Every process waits for the CPU and for its disk.
    Starvation,
    /// Members keep their connections, and finish no work.
    Stall(Stall),
}

/// The choices of one seed.
#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) trigger: Trigger,
    /// The time from the trigger until recovery is first expected.
    pub(super) lasts: Duration,
    /// The rate of each link, in bytes per second.
    pub(super) rate: u64,
    /// What the topic holds before the trigger, in bytes.
    pub(super) backlog_bytes: u64,
    /// Whether all brokers share one node. Otherwise each shares one with a bookie and a member of the quorum.
    brokers_share_a_node: bool,
    /// Whether the fourth bookie runs on the node of the first.
    bookies_share_a_node: bool,
    /// What every write to a disk takes in addition, throughout the run.
    disk_delay: Duration,
    /// How long a process waits for the CPU under [`Trigger::Starvation`], and for its disk.
    starvation: Duration,
}

/// The faults of a trigger.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// Each with its time from the start of the trigger.
    pub(super) faults: Vec<(Duration, Fault)>,
    /// These end the lasting faults, after the checks.
    pub(super) repairs: Vec<Fault>,
}

impl Case {
    /// Any nine consecutive seeds include every trigger but the stalls, which have seeds of their own.
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed ^ 0x6f76_6572);
        let direction = [Direction::Outbound, Direction::Inbound, Direction::Both][rng.random_range(0..3)];
        let all = rng.random_bool(0.5);
        let trigger = match seed % 9 {
            _ if seed >= stall::FIRST_SEED => Trigger::Stall(Stall::of(seed)),
            1 => Trigger::QuorumPause,
            2 => Trigger::BrokersRestart { replay: all },
            3 => Trigger::LeaderCutFromFollowers { followers: if all { 2 } else { 1 }, direction },
            4 => Trigger::LeaderCutFromBrokers { brokers: if all { 3 } else { 1 }, direction },
            5 => Trigger::SlowElection,
            6 => Trigger::BookieLost,
            7 => Trigger::Burst,
            8 => Trigger::BrokerCutFromBookies(direction),
            _ => Trigger::Starvation,
        };
        let megabits: u64 = if trigger == Trigger::Burst { 100 } else { rng.random_range(20..=32) };
        let rate = megabits * 125_000;
        let is_restart = matches!(trigger, Trigger::BrokersRestart { .. });
        let lasts = Duration::from_millis(if is_restart { 1_000 } else { rng.random_range(5_000..=7_000) });
        Self {
            trigger,
            lasts: if matches!(trigger, Trigger::Stall(_)) { stall::DETECTION } else { lasts },
            rate,
            // Data costs CPU time, so only the triggers that move it get several seconds of a link.
            backlog_bytes: match trigger {
                Trigger::BrokersRestart { .. } => 8 * rate,
                Trigger::BookieLost => 4 * rate,
                _ => 1 << 20,
            },
            brokers_share_a_node: is_restart || rng.random_bool(0.5),
            bookies_share_a_node: rng.random_bool(0.5),
            disk_delay: Duration::from_millis(rng.random_range(0..=30)),
            starvation: Duration::from_millis(rng.random_range(150..=350)),
        }
    }

    /// Each host with the number of its node.
    pub(super) fn nodes(&self, plan: &Plan) -> Vec<(String, usize)> {
        let bookies = [0, 1, 2, if self.bookies_share_a_node { 0 } else { 3 }];
        let brokers = if self.brokers_share_a_node { [4; 3] } else { [0, 1, 2] };
        (plan.metas().into_iter().zip(0..))
            .chain(plan.bookie_names().into_iter().zip(bookies))
            .chain(plan.broker_names().into_iter().zip(brokers))
            .chain([(CLIENT.to_owned(), 5)])
            .collect()
    }

    /// How often recovery has to read the stored records, at most.
    pub(super) fn passes(&self) -> u64 {
        match self.trigger {
            Trigger::BrokersRestart { replay } => 1 + u64::from(replay),
            Trigger::Stall(Stall::BookieReads) => 2,
            Trigger::BookieLost | Trigger::BrokerCutFromBookies(_) | Trigger::Stall(_) => 1,
            _ => 0,
        }
    }

    /// Whether a new consumer reads everything while the trigger lasts.
    pub(super) fn has_replay(&self) -> bool {
        matches!(self.trigger, Trigger::BrokersRestart { replay: true } | Trigger::Stall(Stall::BookieReads))
    }

    /// The member that is not healthy, and may therefore lose its session. A process that was killed counts from zero again.
    pub(super) fn unhealthy(&self) -> Option<&'static str> {
        matches!(self.trigger, Trigger::BrokerCutFromBookies(_)).then_some(CUT_BROKER)
    }

    /// The faults, given the member that leads the quorum when they begin.
    pub(super) fn schedule(&self, plan: &Plan, leader: &str) -> Schedule {
        let followers: Vec<String> = plan.metas().into_iter().filter(|name| name != leader).collect();
        let usual_disk = |name: &String| Fault::Slow(name.clone(), self.disk_delay);
        let mut schedule = Schedule::default();
        schedule.faults.extend(plan.names().iter().map(|name| (Duration::ZERO, usual_disk(name))));
        match self.trigger {
            Trigger::QuorumPause => {
                for name in followers {
                    schedule.during(self.lasts, Fault::Pause(name.clone()), Fault::Wake(name, self.lasts));
                }
            }
            Trigger::BrokersRestart { .. } => {
                for name in plan.broker_names() {
                    schedule.during(self.lasts, Fault::Kill(name.clone()), Fault::Start(name));
                }
            }
            Trigger::LeaderCutFromFollowers { followers: count, direction } => {
                schedule.cut(leader, &followers[..count], direction);
            }
            Trigger::LeaderCutFromBrokers { brokers, direction } => {
                schedule.cut(leader, &plan.broker_names()[..brokers], direction);
            }
            Trigger::SlowElection => {
                for name in &followers {
                    schedule.lasting(Fault::Slow(name.clone(), Duration::from_millis(600)), usual_disk(name));
                }
                schedule.lasting(Fault::Kill(leader.to_owned()), Fault::Start(leader.to_owned()));
            }
            Trigger::BookieLost => {
                schedule.faults.push((Duration::ZERO, Fault::Kill(LOST_BOOKIE.to_owned())));
            }
            Trigger::Burst => {
                let stall = Duration::from_secs(3);
                for name in &plan.bookie_names() {
                    schedule.during(stall / 2, Fault::Slow(name.clone(), stall), usual_disk(name));
                }
            }
            Trigger::BrokerCutFromBookies(direction) => {
                schedule.cut(CUT_BROKER, &plan.bookie_names(), direction);
            }
            Trigger::Stall(stall) => stall.schedule(plan, leader, &mut schedule),
            Trigger::Starvation => {
                for name in &plan.names() {
                    let starve = |interval| Fault::Starve(name.clone(), interval);
                    schedule.during(self.lasts, starve(self.starvation), starve(Duration::ZERO));
                    schedule.during(self.lasts, Fault::Slow(name.clone(), self.starvation), usual_disk(name));
                }
            }
        }
        schedule
    }
}

impl Schedule {
    pub(super) fn during(&mut self, time: Duration, fault: Fault, end: Fault) {
        self.faults.extend([(Duration::ZERO, fault), (time, end)]);
    }

    pub(super) fn lasting(&mut self, fault: Fault, repair: Fault) {
        self.faults.push((Duration::ZERO, fault));
        self.repairs.push(repair);
    }

    fn cut(&mut self, host: &str, others: &[String], direction: Direction) {
        for other in others {
            let fault = match direction {
                Direction::Outbound => Fault::CutOneWay(host.to_owned(), other.clone()),
                Direction::Inbound => Fault::CutOneWay(other.clone(), host.to_owned()),
                Direction::Both => Fault::Cut(host.to_owned(), other.clone()),
            };
            self.lasting(fault, Fault::Repair(host.to_owned(), other.clone()));
        }
    }
}
