//! The table: medians over the rounds, and how Tidemill stands to each.

use std::fmt::Write;

use super::{Results, SystemResults, limits};
use crate::{
    outcome::{MIB, Outcome, median},
    work::{IN_FLIGHT, Kind, MEMORY as UNDECIDED, Reading, Work},
};

/// What is shown of a run, and whether more is better.
struct Column {
    what: &'static str,
    of: fn(&Outcome) -> Option<f64>,
    digits: usize,
    more_is_better: bool,
}

const RATE: Column = Column { what: "records/s", of: |o| Some(o.rate()), digits: 0, more_is_better: true };
const P50: Column = Column { what: "p50 ms", of: Outcome::p50_ms, digits: 2, more_is_better: false };
const P99: Column = Column { what: "p99 ms", of: Outcome::p99_ms, digits: 2, more_is_better: false };
const CPU: Column = Column {
    what: "server CPU s per million",
    of: |o| Some(o.cpu_per_million()),
    digits: 2,
    more_is_better: false,
};
const CLIENT: Column = Column {
    what: "client CPU s per million",
    of: |o| Some(o.client_cpu_per_million()),
    digits: 2,
    more_is_better: false,
};
const MEMORY: Column = Column {
    what: "peak memory of the servers, MiB",
    of: |o| Some(o.peak_memory_bytes / MIB),
    digits: 0,
    more_is_better: false,
};

const WRITTEN: Column = Column {
    what: "disk bytes per payload byte and copy",
    of: Outcome::write_amplification,
    digits: 2,
    more_is_better: false,
};
const SYNCED: Column = Column {
    what: "entries per sync of a disk",
    of: |o| o.entries_per_sync,
    digits: 1,
    more_is_better: true,
};

const GAP: Column = Column {
    what: "longest wait for an acknowledgement, s",
    of: Outcome::longest_seconds,
    digits: 2,
    more_is_better: false,
};

/// As Markdown.
pub(crate) fn table(results: &Results) -> String {
    let mut out = String::new();
    let _infallible = writeln!(
        out,
        "{}; {}; load average {} at the beginning. `{}`\n",
        results.date, results.machine, results.load, results.command
    );
    let names: Vec<&str> = results.systems.iter().map(|s| s.name.as_str()).collect();
    let _infallible = writeln!(out, "| work | figure | {} |", names.join(" | "));
    let _infallible = writeln!(out, "| --- | --- |{}", " ---: |".repeat(names.len()));
    for work in &results.work {
        let columns: &[Column] = match work.kind {
            Kind::Throughput | Kind::Beside(_) => &[RATE, CPU, CLIENT, MEMORY, WRITTEN, SYNCED],
            Kind::CatchUp(Reading::BesideWriter) => &[RATE, P50, P99],
            Kind::CatchUp(_) => &[RATE, CPU, CLIENT],
            Kind::Failover(..) => &[GAP],
            Kind::Latency(..) | Kind::EndToEnd(_) => &[P50, P99, CPU],
        };
        for c in columns {
            row(&mut out, results, work, c);
        }
    }
    let memory = |s: &SystemResults| median(s.idle_memory_bytes.iter().copied()).map(|b| b / MIB);
    plain(&mut out, results, "memory of the idle servers, MiB", memory, 0);
    let one = |s: &SystemResults| s.one_process_memory_bytes.map(|b| b / MIB);
    plain(&mut out, results, "the same in one process, MiB", one, 0);
    let first = |s: &SystemResults| median(s.first_record_seconds.iter().copied());
    plain(&mut out, results, "start to the first acknowledged record, s", first, 2);
    out.push_str("\nMedians. In brackets: how many times better (above 1) or worse Tidemill is.\n\n");
    for s in &results.systems {
        let _infallible = writeln!(out, "- {}: {}", s.name, s.settings);
        for f in &s.failures {
            let _infallible = writeln!(out, "  - failed: {}", f.lines().next().unwrap_or_default());
        }
        for (work, runs) in &s.runs {
            if let Some(why) = runs.iter().find_map(|o| o.printed.first_failure.as_ref()) {
                let _infallible = writeln!(out, "  - {work}: a send failed: {why:.120}");
            }
        }
        if s.runs.values().flatten().any(|o| o.cut_short) {
            out.push_str("  - a run was cut short at the disk cap\n");
        }
    }
    for (name, why) in &results.missing {
        let _infallible = writeln!(out, "- {name}: missing: {}", why.lines().next().unwrap_or_default());
    }
    out + &limits::beside(results) + &settings(results)
}

/// What the clients of all systems were told.
fn settings(results: &Results) -> String {
    let mut out = format!(
        "\nProducers hold at most {} MiB of undecided records. In flight: {IN_FLIGHT} batches a partition for Tidemill, \
         {IN_FLIGHT} requests a connection for Kafka. Failovers meet servers that were just started, with their default time-outs. \
         A peer's start includes formatting its storage and starting its Java client.\n\n\
         | work | batch KiB | linger ms | warm-up s | measured s |\n| --- | ---: | ---: | ---: | ---: |\n",
        UNDECIDED >> 20
    );
    for w in results.work.iter().filter(|w| !matches!(w.kind, Kind::CatchUp(_))) {
        let (batch, linger) = (w.batch_bytes >> 10, w.linger.as_millis());
        let (warmup, time) = (w.warmup.as_secs_f64(), w.time.as_secs());
        let _infallible = writeln!(out, "| {} | {batch} | {linger} | {warmup:.1} | {time} |", w.name());
    }
    out
}

fn row(out: &mut String, results: &Results, work: &Work, c: &Column) {
    let counts = || results.systems.iter().map(|s| s.of(work).len()).filter(|n| *n > 0);
    let (least, most) = (counts().min().unwrap_or(0), counts().max().unwrap_or(0));
    let runs = if least == most { most.to_string() } else { format!("{least}–{most}") };
    let cells = cells(results, |s| s.median(work, c.of), c.digits, c.more_is_better);
    let _infallible = writeln!(out, "| {} (n={runs}) | {} | {cells} |", work.name(), c.what);
}

/// A figure of each system, with the ratio behind those of the peers.
fn cells(
    results: &Results,
    value: impl Fn(&SystemResults) -> Option<f64>,
    digits: usize,
    more_is_better: bool,
) -> String {
    let ours = results.systems.first().and_then(&value);
    let cells: Vec<String> = results
        .systems
        .iter()
        .enumerate()
        .map(|(i, s)| {
            let Some(v) = value(s) else { return "-".to_owned() };
            let shown = number(v, digits);
            match ours {
                Some(o) if i > 0 && v > 0.0 && o > 0.0 => {
                    let ratio = if more_is_better { o / v } else { v / o };
                    format!("{shown} ({ratio:.2})")
                }
                _ => shown,
            }
        })
        .collect();
    cells.join(" | ")
}

fn plain(
    out: &mut String,
    results: &Results,
    what: &str,
    of: impl Fn(&SystemResults) -> Option<f64>,
    digits: usize,
) {
    let _infallible = writeln!(out, "| {what} | | {} |", cells(results, of, digits, false));
}

/// With a space between thousands.
pub(crate) fn number(v: f64, digits: usize) -> String {
    let text = format!("{v:.digits$}");
    let (whole, rest) = text.split_at(text.find('.').unwrap_or(text.len()));
    let mut out = String::new();
    for (i, c) in whole.chars().enumerate() {
        if i > 0 && (whole.len() - i).is_multiple_of(3) && c.is_ascii_digit() {
            out.push(' ');
        }
        out.push(c);
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{args::Args, limits::Limit, outcome::Printed, work};

    fn system(name: &str, records: u64) -> SystemResults {
        let printed = Printed { records, seconds: 1.0, ..Printed::default() };
        let o = Outcome {
            printed,
            record_bytes: 100.0,
            all_records: 1e6,
            server_cpu_seconds: 0.5,
            ..Outcome::default()
        };
        let mut s = SystemResults::new(name.to_owned(), String::new());
        s.runs.insert("write 100 B, 8 partitions".to_owned(), vec![o]);
        s
    }

    #[test]
    fn ratios_say_how_much_better_we_are() {
        let results = Results {
            limit_runs: Vec::new(),
            machine: "m".into(),
            date: "d".into(),
            load: "0".into(),
            command: "c".into(),
            work: vec![work::reference(&Args::of(&[]))],
            systems: vec![
                system("Tidemill", 2_000_000),
                system("Kafka", 500_000),
                system("Pulsar, journal sync", 1_000_000),
            ],
            missing: vec![("Other".into(), "not there".into())],
            limits: vec![Limit {
                name: "write and fdatasync, 4096 KiB, 3 writers".into(),
                bytes_per_second: 1.2e9,
                p50_us: Some(300.0),
                p99_us: Some(900.0),
            }],
        };
        let t = table(&results);
        // A third of 1.2 GB/s are 4 M records of 100 bytes.
        assert!(t.contains("| 2 000 000 | 4 000 000 |") && t.contains("| 0.50 |\n"), "{t}");
        assert!(t.contains("| records/s | 2 000 000 | 500 000 (4.00) |"), "{t}");
        assert!(t.contains("| 0.50 | 0.50 (1.00) |") && t.contains("Other: missing: not there"), "{t}");
    }

    #[test]
    fn thousands_are_apart() {
        assert_eq!(number(1_234_567.0, 0), "1 234 567");
        assert_eq!(number(999.25, 2), "999.25");
        assert_eq!(number(12_345.6, 1), "12 345.6");
    }
}
