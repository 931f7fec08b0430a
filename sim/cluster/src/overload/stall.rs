//! The triggers in which members keep their connections and finish no work, and what must follow from each.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::{Instant, sleep};

use super::{case::Schedule, members::Members};
use crate::{fault::Fault, plan::Plan, trace::Trace};

/// The seeds from this one on select a stall.
pub(super) const FIRST_SEED: u64 = 1_000;
/// The time until recovery is first expected. With the time that recovery may take, it stays below a minute.
pub(super) const DETECTION: Duration = Duration::from_secs(32);
/// How long a disk hangs, so that recovery cannot owe anything to its return.
const HANG: Duration = Duration::from_secs(65);
/// A member is in use again within this time after the checks.
const RETURN: Duration = Duration::from_secs(150);
const BROKER: &str = "broker-0";
/// Neither shares its node with another bookie.
const BOOKIES: [&str; 2] = ["bookie-1", "bookie-2"];

/// Words of the members' logs.
const BOOKIE_STALLED: &str = "a bookie does not confirm writes";
const BOOKIE_RETURNED: &str = "a bookie that was stalled is in use again";
const BROKER_STALLED: &str = "giving the partitions up";
pub(super) const ENSEMBLE_CHANGED: &str = "ensemble changed";

/// Who finishes no work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stall {
    /// The syncs of this many of the four bookies hang.
    BookieSyncs(usize),
    /// The syncs of all bookies hang for a while, which is overload.
    AllSyncs,
    /// The reads of a bookie hang, while all brokers restart and a new consumer reads everything.
    BookieReads,
    /// The syncs of the quorum's leader hang.
    LeaderSyncs,
    /// The large packets from a broker to all bookies are lost.
    PacketsFromBroker,
    /// The large packets from all brokers to one bookie are lost.
    PacketsToBookie,
}

/// Makes the trace note the words that [`Stall::violations`] asks for.
pub(super) fn listen(trace: &Trace) {
    for mark in [BOOKIE_STALLED, BOOKIE_RETURNED, BROKER_STALLED, ENSEMBLE_CHANGED] {
        trace.listen(mark);
    }
}

impl Stall {
    /// Any seven consecutive seeds include every stall.
    pub(super) fn of(seed: u64) -> Self {
        match seed.saturating_sub(FIRST_SEED) % 7 {
            0 => Self::BookieSyncs(2),
            1 => Self::BookieSyncs(1),
            2 => Self::AllSyncs,
            3 => Self::BookieReads,
            4 => Self::LeaderSyncs,
            5 => Self::PacketsFromBroker,
            _ => Self::PacketsToBookie,
        }
    }

    pub(super) fn schedule(self, plan: &Plan, leader: &str, schedule: &mut Schedule) {
        let hang = |name: &str, time| (Duration::ZERO, Fault::HangSyncs(name.to_owned(), time));
        match self {
            Self::BookieSyncs(count) => {
                schedule.faults.extend(BOOKIES.into_iter().take(count).map(|name| hang(name, HANG)));
            }
            Self::AllSyncs => {
                schedule.faults.extend(plan.bookie_names().iter().map(|name| hang(name, DETECTION)));
            }
            Self::BookieReads => {
                schedule.faults.push((Duration::ZERO, Fault::HangReads(BOOKIES[0].to_owned(), HANG)));
                for name in plan.broker_names() {
                    schedule.during(Duration::from_secs(1), Fault::Kill(name.clone()), Fault::Start(name));
                }
            }
            Self::LeaderSyncs => schedule.faults.push(hang(leader, HANG)),
            Self::PacketsFromBroker => {
                for bookie in plan.bookie_names() {
                    lose_large_packets(schedule, BROKER.to_owned(), bookie);
                }
            }
            Self::PacketsToBookie => {
                for broker in plan.broker_names() {
                    lose_large_packets(schedule, broker, BOOKIES[0].to_owned());
                }
            }
        }
    }

    fn stops_a_bookies_writes(self) -> bool {
        matches!(self, Self::BookieSyncs(_) | Self::PacketsToBookie)
    }

    /// Checks that the stalled member was worked around, and no other.
    pub(super) fn violations(self, members: &Members, trace: &Trace) -> Vec<String> {
        let is_broker = self == Self::PacketsFromBroker;
        let is_unready = members.metric(BROKER, "tidemill_broker_unavailable") > 0;
        let has_changed = trace.heard(ENSEMBLE_CHANGED);
        let checks = [
            (self.stops_a_bookies_writes() && !has_changed, "no writer replaced the bookie"),
            (self == Self::AllSyncs && has_changed, "a bookie was replaced while all were slow"),
            // The broker that loses packets cannot know at first that the fault is its own.
            (
                !self.stops_a_bookies_writes() && !is_broker && trace.heard(BOOKIE_STALLED),
                "a bookie was found stalled without cause",
            ),
            (!is_broker && trace.heard(BROKER_STALLED), "a healthy broker gave its partitions up"),
            (is_broker && !is_unready, "the stalled broker is ready"),
        ];
        checks.into_iter().filter(|(has_failed, _)| *has_failed).map(|(_, text)| text.to_owned()).collect()
    }

    /// Waits until the member is in use again, after its fault has ended.
    pub(super) async fn await_return(self, members: &Members, trace: &Trace) -> Result<()> {
        let end = Instant::now() + RETURN;
        while !self.has_returned(members, trace) {
            ensure!(Instant::now() < end, "{self:?}: the member has not returned within {RETURN:?}");
            sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }

    fn has_returned(self, members: &Members, trace: &Trace) -> bool {
        if self == Self::PacketsFromBroker {
            return members.metric(BROKER, "tidemill_broker_partitions_owned") > 0;
        }
        !self.stops_a_bookies_writes() || trace.heard(BOOKIE_RETURNED)
    }
}

fn lose_large_packets(schedule: &mut Schedule, from: String, to: String) {
    schedule.lasting(Fault::LoseLargePackets(from.clone(), to.clone()), Fault::Repair(from, to));
}
