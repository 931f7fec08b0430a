//! The sections that compare topics with Kafka's and Pulsar's.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};

use super::sheet::{Figures, OURS, Sheet};
use crate::{
    args::Args,
    load::{piece, transactions},
    machine::process::{self, Blow},
    outcome::{MIB, Outcome},
    system::{Kafka, KafkaListener, Owners, Pulsar, Running, System, Tidemill},
    work::{self, Kind, Reading, STRUCK_AFTER, TRICKLE, Work},
};

pub(super) const KAFKA: &str = "The first two columns use Kafka's Java client with the same settings, against three brokers. The Rust \
    client has one broker. All keep three replicas; Tidemill syncs before it acknowledges, and Kafka does not. Topics have 8 partitions \
    and records 100 bytes, unless stated. At full speed, every client uses batches of 256 KiB and a linger of 5 ms; small batches have \
    1 KiB and no linger. The write of 100 B takes twice as long as other loads, and all readers read the same number of its records. \
    CPU is in seconds per million records.";
pub(super) const TLS: &str = "The same loads with TLS on every connection, also between servers. Tidemill also authenticates its \
    clients and checks their grants; Kafka does not.";
pub(super) const PULSAR: &str = "Each system has one broker, three bookies that sync, an ack quorum of 2, and its own client. Both \
    clients use batches of 256 KiB. Pulsar's lingers at least 1 ms, and its readers acknowledge what they read.";
pub(super) const FAILOVER: &str = "Each case starts a new cluster with default timeouts, and stops an owner of partitions under 1,000 \
    records/s. The first two columns have three brokers, and their start includes that of Kafka's Java client. The Rust client has two \
    brokers. Tidemill has one metadata node, which is not stopped; each of Kafka's nodes is also a controller.";

const RUST_CLIENT: &str = "Tidemill, Rust client";
/// How long an idle system is left alone before its memory is read.
const IDLE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Case {
    EndToEnd,
    Acknowledge,
    Commit,
    Write,
    /// Of the records of `Write`.
    Read(Reading),
    LargeRecords,
    SmallBatches,
}

impl Case {
    /// Its name, and its load unless that is transactions.
    fn parts(self, args: &Args) -> (&'static str, Option<Work>) {
        let (time, full) = (args.time(), work::reference(args));
        let read = |reading| Work { kind: Kind::CatchUp(reading), ..full };
        let (name, work) = match self {
            Self::Commit => return ("Commit over 8 partitions", None),
            Self::EndToEnd => ("End to end at 1,000/s", work::at_once(Kind::EndToEnd(TRICKLE), time)),
            Self::Acknowledge => ("Acknowledgement at 1,000/s", work::at_once(Kind::Latency(TRICKLE), time)),
            // Longer, so that the reads take more than a moment.
            Self::Write => ("Write 100 B", Work { time: time * 2, ..full }),
            Self::Read(Reading::Cache) => ("Catch-up read, warm page cache", read(Reading::Cache)),
            Self::Read(Reading::Disk) => ("Catch-up read from disk", read(Reading::Disk)),
            Self::Read(Reading::BesideWriter) => {
                ("Acknowledgement during a catch-up read", read(Reading::BesideWriter))
            }
            Self::LargeRecords => ("Write 1 KiB", Work { record_bytes: 1 << 10, ..full }),
            Self::SmallBatches => {
                ("Write small batches", Work { batch_bytes: 1 << 10, linger: Duration::ZERO, ..full })
            }
        };
        (name, Some(work))
    }
}

/// A running system, and what its later cases need to know of the earlier ones.
struct Column<'a> {
    name: &'a str,
    system: &'a dyn System,
    running: Running,
    written: Option<u64>,
    /// The p99 of acknowledgements without other load.
    quiet_p99_ms: Option<f64>,
}

pub(super) fn kafka(args: &Args, sheet: &mut Sheet) -> anyhow::Result<()> {
    let (listener, kafka, native) = (KafkaListener::new(args)?, Kafka::new(args)?, Tidemill::new(args)?);
    // Light loads come first, because a disk is slow for a while after a full load.
    let first = [
        Case::EndToEnd,
        Case::Acknowledge,
        Case::Commit,
        Case::Write,
        Case::Read(Reading::Cache),
        Case::Read(Reading::Disk),
        Case::Read(Reading::BesideWriter),
    ];
    let systems: [(&str, &dyn System); 3] = [(OURS, &listener), ("Kafka", &kafka), (RUST_CLIENT, &native)];
    compare(args, sheet, &systems, &[&first, &[Case::SmallBatches, Case::LargeRecords]])
}

pub(super) fn tls(args: &Args, sheet: &mut Sheet) -> anyhow::Result<()> {
    let (listener, native) = (KafkaListener::new(args)?.secure(), Tidemill::new(args)?.secure());
    let certificate = std::path::absolute(args.data.join("certificate"))?;
    let issuer = native.start(Owners::Usual)?;
    native.keep_certificate(&certificate)?;
    drop(issuer);
    let kafka = Kafka::new(args)?.with_tls(&certificate);
    let systems: [(&str, &dyn System); 3] = [(OURS, &listener), ("Kafka", &kafka), (RUST_CLIENT, &native)];
    compare(args, sheet, &systems, &[&[Case::Write, Case::Read(Reading::Cache)]])
}

pub(super) fn pulsar(args: &Args, sheet: &mut Sheet) -> anyhow::Result<()> {
    let (native, pulsar) = (Tidemill::new(args)?, Pulsar::new(args)?);
    let systems: [(&str, &dyn System); 2] = [(OURS, &native), ("Pulsar", &pulsar)];
    compare(
        args,
        sheet,
        &systems,
        &[&[Case::EndToEnd, Case::Write, Case::Read(Reading::Disk)], &[Case::LargeRecords]],
    )
}

/// Starts and warms each system once. They take turns at each case, so that a slow minute affects all of them, and the others are idle
/// meanwhile. Each group of cases starts without topics, which limits the disk space.
fn compare(
    args: &Args,
    sheet: &mut Sheet,
    systems: &[(&str, &dyn System)],
    groups: &[&[Case]],
) -> anyhow::Result<()> {
    systems.iter().try_for_each(|(_, system)| system.fetch())?;
    let mut columns = Vec::new();
    for &(name, system) in systems {
        println!("  starting {name}");
        let mut running = system.start(Owners::Usual).with_context(|| format!("cannot start {name}"))?;
        if running.has_java_client() {
            piece::warm_up(args, system, &mut running).with_context(|| format!("cannot warm up {name}"))?;
        }
        if system.compiles_as_it_runs() && groups.iter().any(|cases| cases.contains(&Case::Commit)) {
            transactions::commit_ms(system, &running, args.run_in() / 4)?;
        }
        columns.push(Column { name, system, running, written: None, quiet_p99_ms: None });
    }
    for cases in (0..args.rounds()).flat_map(|_| groups) {
        for column in &mut columns {
            column.system.clear(&mut column.running)?;
            (column.written, column.quiet_p99_ms) = (None, None);
        }
        for &case in *cases {
            // The newest third stays unread, because servers have caches of their own.
            let to_read = columns.iter().filter_map(|column| column.written).min().unwrap_or(0) / 3 * 2;
            for column in &mut columns {
                sheet.add(case.parts(args).0, column.name, column.measure(args, case, to_read))?;
            }
        }
    }
    Ok(())
}

impl Column<'_> {
    fn measure(&mut self, args: &Args, case: Case, to_read: u64) -> anyhow::Result<Figures> {
        let Some(work) = case.parts(args).1 else {
            let warmup = Duration::from_secs(1);
            return Ok(vec![("p50 ms", transactions::commit_ms(self.system, &self.running, warmup)?)]);
        };
        ensure!(!matches!(case, Case::Read(_)) || self.written.is_some(), "the write before it failed");
        let outcome = piece::run(args, self.system, &mut self.running, &work, to_read)?;
        ensure!(!outcome.cut_short, "the disk is nearly full, or --cap was reached");
        ensure!(outcome.printed.records > 0, "no record was measured");
        if let Some(why) = &outcome.printed.first_failure {
            bail!("a send failed: {why}");
        }
        match case {
            Case::Acknowledge => self.quiet_p99_ms = outcome.p99_ms(),
            Case::Write => self.written = Some(outcome.printed.all_records()),
            _ => {}
        }
        figures(case, &outcome, self.quiet_p99_ms).context("a figure is missing")
    }
}

fn figures(case: Case, outcome: &Outcome, quiet_p99_ms: Option<f64>) -> Option<Figures> {
    let mut all = vec![
        ("records/s", outcome.rate()),
        ("server CPU", outcome.cpu_per_million()),
        ("client CPU", outcome.client_cpu_per_million()),
    ];
    match case {
        Case::EndToEnd | Case::Acknowledge => {
            all = vec![("p50 ms", outcome.p50_ms()?), ("p99 ms", outcome.p99_ms()?)];
        }
        Case::Read(Reading::BesideWriter) => {
            let p99 = outcome.p99_ms()?;
            all = vec![
                ("p99 ms", p99),
                ("times the p99 without it", p99 / quiet_p99_ms?),
                ("records read/s", outcome.rate()),
            ];
        }
        Case::LargeRecords => {
            all.push(("peak server memory, MiB", outcome.peak_memory_bytes / MIB));
            all.push(("disk bytes per payload byte and replica", outcome.write_amplification()?));
        }
        _ => {}
    }
    Some(all)
}

pub(super) fn failover(args: &Args, sheet: &mut Sheet) -> anyhow::Result<()> {
    let (listener, kafka, native) = (KafkaListener::new(args)?, Kafka::new(args)?, Tidemill::new(args)?);
    let cases: [(&str, &dyn System, Blow); 4] = [
        (OURS, &listener, Blow::Kill),
        ("Kafka", &kafka, Blow::Kill),
        (RUST_CLIENT, &native, Blow::Kill),
        (RUST_CLIENT, &native, Blow::Freeze),
    ];
    cases.iter().try_for_each(|(_, system, _)| system.fetch())?;
    for (column, system, blow) in (0..args.rounds()).flat_map(|_| cases) {
        let begin = Instant::now();
        let mut running = system.start(Owners::Several).with_context(|| format!("cannot start {column}"))?;
        if blow == Blow::Kill {
            let seconds = begin.elapsed().as_secs_f64();
            thread::sleep(IDLE);
            let memory = process::cost(&running.servers).memory_bytes / MIB;
            sheet.add(
                "Start",
                column,
                Ok(vec![("seconds to the first acknowledgement", seconds), ("idle memory, MiB", memory)]),
            )?;
        }
        let work = work::at_once(Kind::Failover(blow, TRICKLE), args.time() + STRUCK_AFTER);
        let figures = piece::run(args, system, &mut running, &work, 0).and_then(|outcome| {
            Ok(vec![("longest wait, s", outcome.longest_seconds().context("no latencies")?)])
        });
        sheet.add(&format!("`{}` of an owner", blow.name()), column, figures)?;
    }
    Ok(())
}
