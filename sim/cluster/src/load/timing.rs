//! When a request may have taken effect.
//!
//! Clients and brokers retry, and an attempt that was given up can arrive after the one that succeeded. A purge can therefore remove
//! a message that was sent after it returned. The checks rule that out only for requests that no fault has disturbed.

use std::{ops::Range, time::Duration};

use crate::{
    fault::Fault,
    hosts::CLIENT,
    oracle::{SLACK, Span},
    plan::Plan,
};

/// A request that takes longer may have had an attempt that timed out.
const PROMPT: Duration = Duration::from_secs(4);
/// A fault disturbs requests for this long after its end: a broker drains, and delayed messages arrive.
const AFTERMATH: Duration = Duration::from_secs(3);

/// What the faults of a plan do to requests and clocks.
pub(super) struct Disturbances {
    /// The periods in which a client or broker may give up an attempt that is still under way.
    periods: Vec<Range<Duration>>,
    /// Whether all wall clocks stay equal.
    pub(super) clocks_agree: bool,
    /// False if a broker is still paused when the faults end. Its clock then misses the time of the pause.
    pub(super) brokers_keep_time: bool,
}

impl Disturbances {
    /// `loaded` is the time from which the plan counts its faults.
    pub(super) fn of(plan: &Plan, loaded: Duration) -> Self {
        let faults = &plan.faults[..plan.faults.partition_point(|(at, _)| *at < plan.heal_at)];
        let (brokers, bookies) = (plan.broker_names(), plan.bookie_names());
        let retries = |host: &String| host == CLIENT || brokers.contains(host);
        let forwards = |a: &String, b: &String| {
            (retries(a) || retries(b)) && !bookies.contains(a) && !bookies.contains(b)
        };
        let mut periods = Vec::new();
        for (i, (at, fault)) in faults.iter().enumerate() {
            let until = |ends: &dyn Fn(&Fault) -> bool| {
                faults[i..].iter().find(|(_, later)| ends(later)).map_or(plan.heal_at, |(at, _)| *at)
            };
            let end = match fault {
                Fault::Cut(a, b) | Fault::CutOneWay(a, b) | Fault::Hold(a, b) | Fault::Late(a, b, _)
                    if forwards(a, b) =>
                {
                    until(&|later| matches!(later, Fault::Repair(x, y) if x == a && y == b))
                }
                Fault::Pause(host) if retries(host) => {
                    until(&|later| matches!(later, Fault::Wake(woken, _) if woken == host))
                }
                Fault::Kill(host) | Fault::PowerLoss(host, _) | Fault::Stop(host) | Fault::GiveUp(host)
                    if retries(host) =>
                {
                    *at
                }
                _ => continue,
            };
            periods.push(loaded + *at..loaded + end + AFTERMATH);
        }
        let moves_clock = |fault: &Fault| {
            matches!(fault, Fault::Jump(..) | Fault::Drift(..) | Fault::Skew(..) | Fault::Pause(_))
        };
        let wakes_broker = |fault: &Fault| matches!(fault, Fault::Wake(host, _) if brokers.contains(host));
        Self {
            periods,
            clocks_agree: !faults.iter().any(|(_, fault)| moves_clock(fault)),
            brokers_keep_time: !plan.faults[faults.len()..].iter().any(|(_, fault)| wakes_broker(fault)),
        }
    }

    /// The span of a request that got a definite response.
    pub(super) fn span(&self, began: Duration, ended: Duration) -> Span {
        let disturbed = self.periods.iter().any(|period| period.start <= ended + SLACK && began < period.end);
        Span { began, ended, is_final: !disturbed && ended < began + PROMPT }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_final_unless_it_is_slow_or_meets_a_fault_between_brokers() {
        let (s, host) = (Duration::from_secs, str::to_owned);
        let faults = vec![
            (s(1), Fault::Hold(host("broker-0"), host("bookie-0"))),
            (s(5), Fault::Hold(host("broker-0"), host("broker-1"))),
            (s(7), Fault::Repair(host("broker-0"), host("broker-1"))),
        ];
        let disturbances = Disturbances::of(&Plan { faults, ..Plan::mixed(1, false) }, s(100));
        let spans = [(101, 102), (103, 104), (109, 110), (110, 111), (110, 114)];
        let horizons = spans.map(|(began, ended)| disturbances.span(s(began), s(ended)).horizon());
        assert_eq!(horizons, [s(103), Duration::MAX, Duration::MAX, s(112), Duration::MAX]);
    }
}
