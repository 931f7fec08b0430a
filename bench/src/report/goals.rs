//! The project's goals, each beside what this run saw. A goal whose work or peer was not in the run is left out.

use std::fmt::Write;

use super::{Results, limits};
use crate::{
    outcome::{COPIES, MIB, Outcome, median},
    work::{Blow, Kind, Load, Reading, TRICKLE, Work},
};

const OURS: &str = "Tidemill";
const KAFKA: &str = "Kafka";
const PULSAR: &str = "Pulsar, journal sync";
const NATS: &str = "NATS, sync always";

#[derive(Clone, Copy)]
enum Goal {
    AtLeast(f64),
    AtMost(f64),
}

type Figure = fn(&Outcome) -> Option<f64>;

/// As Markdown.
pub(super) fn table(results: &Results) -> String {
    let mut out = "\n| goal | wanted | seen | |\n| --- | ---: | ---: | --- |\n".to_owned();
    for (what, goal, seen) in all(results) {
        let Some(seen) = seen else { continue };
        let (sign, wanted, met) = match goal {
            Goal::AtLeast(least) => ('≥', least, seen >= least),
            Goal::AtMost(most) => ('≤', most, seen <= most),
        };
        let off = (seen / wanted - 1.0).abs() * 100.0;
        let digits = usize::from(off < 1.0);
        let verdict = if met { "met".to_owned() } else { format!("**missed by {off:.digits$} %**") };
        let _infallible = writeln!(out, "| {what} | {sign} {wanted} | {seen:.2} | {verdict} |");
    }
    out
}

fn all(results: &Results) -> Vec<(&'static str, Goal, Option<f64>)> {
    use Goal::{AtLeast, AtMost};
    let sized = |kind, bytes| {
        results.work.iter().find(move |w| (w.kind, w.record_bytes, w.partitions) == (kind, bytes, 8))
    };
    let work = |kind| sized(kind, 100);
    let system = |name: &str| results.systems.iter().find(|s| s.name == name);
    let of = |name, work: Option<&Work>, figure: Figure| system(name)?.median(work?, figure);
    let ours = |work, figure| of(OURS, work, figure);
    let times = |peer, work, figure| Some(ours(work, figure)? / of(peer, work, figure)?);
    let (rate, p50, p99, gap): (Figure, Figure, Figure, Figure) =
        (|o| Some(o.rate()), Outcome::p50_ms, Outcome::p99_ms, Outcome::longest_seconds);

    let (small, large) = (work(Kind::Throughput), sized(Kind::Throughput, 1 << 10));
    let (ack, e2e) = (work(Kind::Latency(Load::Trickle, TRICKLE)), work(Kind::EndToEnd(TRICKLE)));
    let paced = |load| results.work.iter().find(move |w| matches!(w.kind, Kind::Latency(l, _) if l == load));
    let (theirs, half) = (paced(Load::HalfOfWeakest), paced(Load::OfOurs(50)));
    let over_sync = |work| Some(ours(work, p99)? - 2.0 * limits::stream(results, work?)?.p99_us? / 1e3);
    let read = |reading| work(Kind::CatchUp(reading));
    let beside = ours(read(Reading::BesideWriter), p99).zip(ours(ack, p99)).map(|(with, alone)| with / alone);
    let struck = |blow| ours(work(Kind::Failover(blow, TRICKLE)), gap);
    let written = ours(large, |o| Some(o.write_amplification()? * COPIES));
    let loaded = results.work.iter().filter_map(|w| ours(Some(w), |o| Some(o.peak_memory_bytes / MIB)));
    let idle = system(OURS).and_then(|s| median(s.idle_memory_bytes.iter().map(|b| b / MIB)));
    let in_one = system(OURS).and_then(|s| Some(s.one_process_memory_bytes? / MIB));
    let first = system(OURS).and_then(|s| median(s.first_record_seconds.iter().copied()));
    vec![
        ("100 B, times Kafka without flush", AtLeast(2.0), times(KAFKA, small, rate)),
        ("100 B, times Pulsar", AtLeast(4.0), times(PULSAR, small, rate)),
        ("1 KiB, times Kafka without flush", AtLeast(1.4), times(KAFKA, large, rate)),
        ("1 KiB, times Pulsar", AtLeast(2.2), times(PULSAR, large, rate)),
        ("produce at 1 000/s, p50 ms", AtMost(0.8), ours(ack, p50)),
        ("produce at 1 000/s, p99 ms", AtMost(3.0), ours(ack, p99)),
        ("produce at 1 000/s, p50, times NATS", AtMost(1.0), times(NATS, ack, p50)),
        ("produce at 1 000/s, p99, times NATS", AtMost(1.0), times(NATS, ack, p99)),
        ("produce at half of the weakest peer's rate, p99 ms", AtMost(10.0), ours(theirs, p99)),
        ("the same, above twice that of a bare fdatasync", AtMost(2.0), over_sync(theirs)),
        ("produce at half of our rate, p99 ms", AtMost(10.0), ours(half, p99)),
        ("the same, above twice that of a bare fdatasync", AtMost(2.0), over_sync(half)),
        ("end to end at 1 000/s, p50 ms", AtMost(1.2), ours(e2e, p50)),
        ("end to end at 1 000/s, p99 ms", AtMost(5.0), ours(e2e, p99)),
        ("catch-up from disk, times Kafka", AtLeast(1.5), times(KAFKA, read(Reading::Disk), rate)),
        ("catch-up from cache, times Kafka", AtLeast(1.5), times(KAFKA, read(Reading::Cache), rate)),
        ("produce p99 during a catch-up, times that without", AtMost(1.2), beside),
        ("disk bytes per payload byte, 1 KiB", AtMost(3.1), written),
        ("idle memory, MiB", AtMost(60.0), idle),
        ("idle memory in one process, MiB", AtMost(40.0), in_one),
        ("memory under load, MiB", AtMost(600.0), loaded.reduce(f64::max)),
        ("server CPU s per million of 100 B", AtMost(0.5), ours(small, |o| Some(o.cpu_per_million()))),
        ("gap after kill -9 of an owner, s", AtMost(1.5), struck(Blow::Kill)),
        ("gap after SIGSTOP of an owner, s", AtMost(4.5), struck(Blow::Freeze)),
        ("start to the first acknowledged record, s", AtMost(0.3), first),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{args::Args, system};

    #[test]
    fn goals_name_systems_that_exist() {
        let all = system::all(&Args::of(&["--peers=kafka,pulsar,nats"])).unwrap();
        assert_eq!(all.iter().map(|s| s.name()).collect::<Vec<_>>(), [OURS, KAFKA, PULSAR, NATS]);
    }
}
