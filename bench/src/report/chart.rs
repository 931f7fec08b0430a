//! Which charts there are: throughput as bars, latencies as percentiles, failovers over time.

use tidemill_chart::{Series, Timeline, bars, percentiles};

use super::{Results, SystemResults};
use crate::{
    outcome::{Latency, Outcome, as_f64, median},
    work::{Kind, STRUCK_AFTER, Work},
};

/// File names and contents.
pub(super) fn all(results: &Results) -> Vec<(String, String)> {
    results.work.iter().filter_map(|work| of(results, work)).collect()
}

fn of(results: &Results, piece: &Work) -> Option<(String, String)> {
    let work = &piece.name();
    let runs = |s: &SystemResults| s.of(piece).to_vec();
    let (kind, svg) = if matches!(piece.kind, Kind::Throughput | Kind::CatchUp(_)) {
        let rate = |s: &SystemResults| Some((s.name.clone(), median(runs(s).iter().map(Outcome::rate))?));
        let all: Vec<_> = results.systems.iter().filter_map(rate).collect();
        ("rate", bars(&format!("{work}: records/s"), &all)?)
    } else if matches!(piece.kind, Kind::Failover(..)) {
        ("timeline", timeline(results, work, runs)?)
    } else {
        let row = |s: &SystemResults| {
            let at = |f: fn(Latency) -> f64| {
                median(runs(s).iter().filter_map(|o| o.printed.latency_us.map(|l| f(l) / 1e3)))
            };
            Some((s.name.clone(), vec![at(|l| l.p50)?, at(|l| l.p99)?, at(|l| l.p999)?]))
        };
        let all: Vec<_> = results.systems.iter().filter_map(row).collect();
        ("latency", percentiles(&format!("{work}: ms, p50 / p99 / p99.9"), &all)?)
    };
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    Some((format!("{kind}-{}.svg", work.chars().map(plain).collect::<String>()), svg))
}

/// The last run of each system: a median of several would show a stall that no run had.
fn timeline(results: &Results, work: &str, runs: impl Fn(&SystemResults) -> Vec<Outcome>) -> Option<String> {
    let mut slot_seconds = 0.0;
    let mut all = Vec::new();
    for s in &results.systems {
        let Some(last) = runs(s).pop() else { continue };
        slot_seconds = last.printed.slot_seconds;
        let values = last.printed.slots.iter().map(|(_, longest_us)| as_f64(*longest_us) / 1e3).collect();
        all.push(Series { name: s.name.clone(), values });
    }
    let title = format!("{work}: longest wait of the records acknowledged in each tenth of a second, ms");
    let mark = Some((STRUCK_AFTER.as_secs_f64(), "struck"));
    Timeline { title: &title, slot_seconds, mark }.draw(&all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{args::Args, outcome::Printed, work};

    #[test]
    fn each_kind_of_work_has_its_chart() {
        let latency = Latency { p50: 900.0, p90: 1e3, p99: 2e3, p999: 3e3, max: 4e6 };
        let printed = Printed {
            records: 1_000,
            seconds: 1.0,
            latency_us: Some(latency),
            slots: vec![(100, 900), (0, 0), (200, 4_000_000)],
            slot_seconds: 0.1,
            ..Printed::default()
        };
        let outcome = Outcome { printed, ..Outcome::default() };
        let only = ["--only=write 100 B, 8", "--only=acknowledge 1000/s, 100", "--only=kill"];
        let work = work::all(&Args::of(&only), &[]);
        let mut system = SystemResults::new("Tidemill".into(), String::new());
        for w in &work {
            system.runs.insert(w.name(), vec![outcome.clone()]);
        }
        let results = Results { work, systems: vec![system], ..Results::default() };
        let names: Vec<String> = all(&results).into_iter().map(|(name, _)| name).collect();
        assert_eq!(
            names,
            [
                "latency-acknowledge-1000-s--100-b.svg",
                "rate-write-100-b--8-partitions.svg",
                "timeline-failover-after-kill--9-of-an-owner.svg"
            ]
        );
    }
}
