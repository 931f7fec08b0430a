//! `cargo xtask bench --queues`: work queues beside RabbitMQ, NATS and ElasticMQ, and what large and idle queues cost.

mod backlog;
mod native;
mod sqs;

use std::{fs, time::Duration};

use anyhow::ensure;
use tokio::runtime::Runtime;

pub(crate) use self::backlog::create_idle;
use crate::{
    args::{Args, PeerName},
    files,
    outcome::{Printed, as_f64},
    process,
    report::{Results, number},
    system::{self, Owners, Running, System, Tidemill},
    work::TRICKLE,
};

const MESSAGE_BYTES: usize = 1 << 10;
/// Messages that are sent and not yet received, in the throughput case.
const IN_FLIGHT: u32 = 4_000;

/// One line of the results for each measurement, printed and saved as it is added.
struct Table<'a> {
    args: &'a Args,
    text: String,
}

/// How long a load runs before it is measured, and how long it is measured.
#[derive(Clone, Copy)]
struct Timing {
    warmup: Duration,
    measured: Duration,
}

/// Prints a table and writes it to `queues.md`.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let is_queue =
        |peer: &PeerName| matches!(peer, PeerName::Nats | PeerName::Rabbitmq | PeerName::Elasticmq);
    ensure!(args.peers.iter().all(is_queue), "--queues compares only with rabbitmq, nats and elasticmq");
    fs::create_dir_all(&args.out)?;
    let Results { date, machine, command, .. } = Results::new();
    let mut table = Table { args, text: String::new() };
    table.append(&format!(
        "{date}; {machine}. `{command}`\n\n| Case | System | Result |\n| --- | --- | --- |\n"
    ))?;
    let runtime = Runtime::new()?;
    let systems = system::all(args)?;
    systems.iter().try_for_each(|system| system.fetch())?;
    for round in 1..=args.rounds() {
        for system in &systems {
            compare(&mut table, round, system.as_ref())?;
        }
        compare_sqs(&mut table, round)?;
    }
    backlog::run(&mut table, &runtime)?;
    files::removed(&args.data)
}

fn compare(table: &mut Table<'_>, round: u8, system: &dyn System) -> anyhow::Result<()> {
    let args = table.args;
    for (case, rate) in
        [("throughput", 0), ("latency", TRICKLE)].into_iter().filter(|(case, _)| args.wants(case))
    {
        let printed = system.start(Owners::Usual).and_then(|running| load(args, &running, "jobs", rate));
        let result = printed.map(|printed| match printed.latency_us {
            Some(us) => format!("p50 {:.2} ms, p99 {:.2} ms at {rate}/s", us.p50 / 1e3, us.p99 / 1e3),
            None => per_second(&printed),
        });
        table.row(&format!("{case}, round {round}"), &system.name(), result)?;
    }
    Ok(())
}

/// Measures latency at `rate`, or throughput if that is 0. Tidemill must be empty; a peer gets a new queue named `peer_queue`.
pub(crate) fn load(args: &Args, running: &Running, peer_queue: &str, rate: u64) -> anyhow::Result<Printed> {
    let timing = Timing { warmup: args.time(), measured: args.time() };
    if running.has_java_client() {
        peer_load(running, peer_queue, rate, timing)
    } else if rate == 0 {
        Runtime::new()?.block_on(native::throughput(&running.address, timing))
    } else {
        Runtime::new()?.block_on(native::latency(&running.address, rate, timing))
    }
}

fn peer_load(running: &Running, queue: &str, rate: u64, timing: Timing) -> anyhow::Result<Printed> {
    running.call(&format!("{queue} create queue=1 partitions=1"), Duration::ZERO)?.finish(|| false)?;
    let line = format!(
        "{queue} {} queue=1 partitions=1 rate={rate} bytes={MESSAGE_BYTES} inFlightRecords={IN_FLIGHT} warmupMs={} ms={}",
        if rate == 0 { "cycle" } else { "e2e" },
        timing.warmup.as_millis(),
        timing.measured.as_millis()
    );
    running.call(&line, timing.warmup + timing.measured)?.finish(|| false)?.printed()
}

fn compare_sqs(table: &mut Table<'_>, round: u8) -> anyhow::Result<()> {
    let (args, case) = (table.args, format!("SQS API, round {round}"));
    if !args.wants("SQS API") {
        return Ok(());
    }
    let ports = process::ports(2)?;
    let load = |port, warmup| {
        sqs::throughput(port, Timing { warmup, measured: args.time() }).map(|p| per_second(&p))
    };
    let ours = Tidemill::new(args)?.with_sqs(ports[0]).start(Owners::Usual);
    table.row(&case, "Tidemill", ours.and_then(|_running| load(ports[0], args.time())))?;
    if args.peers.contains(&PeerName::Elasticmq) {
        let theirs = system::elasticmq::start(args, ports[1]);
        table.row(
            &case,
            "ElasticMQ, in memory",
            theirs.and_then(|_servers| load(ports[1], args.run_in())),
        )?;
    }
    Ok(())
}

fn per_second(printed: &Printed) -> String {
    format!("{} messages/s", number(as_f64(printed.records) / printed.seconds, 0))
}

impl Table<'_> {
    /// A failure is a result too, so that one system's failure does not discard the others' measurements.
    fn row(&mut self, case: &str, system: &str, result: anyhow::Result<String>) -> anyhow::Result<()> {
        let result =
            result.unwrap_or_else(|error| format!("**failed**: {error:#}").replace(['\n', '|'], " "));
        self.append(&format!("| {case} | {system} | {result} |\n"))
    }

    fn append(&mut self, text: &str) -> anyhow::Result<()> {
        print!("{text}");
        self.text += text;
        Ok(fs::write(self.args.out.join("queues.md"), &self.text)?)
    }
}
