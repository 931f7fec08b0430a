//! `cargo xtask bench --amqp`: RabbitMQ's PerfTest and Java client, against the AMQP listener and against RabbitMQ.

mod declarations;
pub(crate) mod perf_test;

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::ensure;

use self::perf_test::{Load, NAME};
use crate::{
    args::{Args, PeerName},
    files,
    outcome::MIB,
    process,
    report::Results,
    system::{self, Owners, Running, System, Tidemill},
    work::TRICKLE,
};

/// The broker's memory budget in the backlog case: a quarter of a full run's backlog.
const BACKLOG_MEMORY_MIB: u64 = 256;
const BACKLOG_MESSAGES: u64 = 1 << 20;
/// Reading a process's memory holds up its page faults, so it is done seldom.
const SAMPLE_EVERY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
enum Case {
    Load(Load),
    Cycles,
    Creation,
    Backlog,
}

const CASES: [(&str, Case); 7] = [
    ("one queue", Case::Load(Load { queues: 1, in_flight: 1_000, rate: None })),
    ("fan-out to 10 queues", Case::Load(Load { queues: 10, in_flight: 1_000, rate: None })),
    ("one in flight", Case::Load(Load { queues: 1, in_flight: 1, rate: None })),
    ("latency", Case::Load(Load { queues: 1, in_flight: 1_000, rate: Some(TRICKLE) })),
    ("exclusive queues", Case::Cycles),
    ("stored queues", Case::Creation),
    ("backlog", Case::Backlog),
];

/// A running system, and what its Java clients need.
pub(crate) struct Target<'a> {
    args: &'a Args,
    jars: &'a Path,
    pub(crate) running: Running,
    uri: String,
    /// Tidemill's broker process.
    broker: Option<u32>,
}

impl Target<'_> {
    fn java(&self) -> Command {
        let mut java = Command::new("java");
        // PerfTest formats its numbers for the locale.
        java.args(["-Xms1g", "-Xmx1g", "-XX:+UseParallelGC", "-Duser.language=en", "-cp"]);
        java.arg(self.jars.join("*"));
        java
    }
}

/// Prints a table and writes it to `amqp.md`. Each case starts each system with an empty directory.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    ensure!(args.peers.iter().all(|peer| *peer == PeerName::Rabbitmq), "--amqp compares only with rabbitmq");
    fs::create_dir_all(&args.out)?;
    let jars = system::maven_packages(args, "perf-test")?;
    Tidemill::new(args)?.fetch()?;
    let rabbit = if args.peers.is_empty() { None } else { Some(system::current_rabbitmq(args)?) };
    rabbit.iter().try_for_each(|rabbit| rabbit.fetch())?;

    let Results { date, machine, command, .. } = Results::new();
    let mut table =
        format!("{date}; {machine}. `{command}`\n\n| Case | System | Result |\n| --- | --- | --- |\n");
    print!("{table}");
    for round in 1..=args.rounds() {
        for (name, case) in CASES.into_iter().filter(|(name, _)| args.wants(name)) {
            // A failure is a result too, so that it does not discard the other measurements.
            let mut row = |system: &str, target: anyhow::Result<Target<'_>>| {
                let result = target
                    .and_then(|target| measure(&target, case))
                    .unwrap_or_else(|error| format!("**failed**: {error:#}").replace(['\n', '|'], " "));
                let row = format!("| {name}, round {round} | {system} | {result} |\n");
                print!("{row}");
                table += &row;
                fs::write(args.out.join("amqp.md"), &table)?;
                files::removed(&args.data)
            };
            row("Tidemill", start_tidemill(args, &jars, matches!(case, Case::Backlog)))?;
            if let Some(rabbit) = &rabbit {
                row(&rabbit.name(), start_rabbitmq(args, &jars, rabbit.as_ref()))?;
            }
        }
    }
    Ok(())
}

pub(crate) fn start_tidemill<'a>(
    args: &'a Args,
    jars: &'a Path,
    for_backlog: bool,
) -> anyhow::Result<Target<'a>> {
    let port = process::ports(1)?[0];
    let mut flags = vec![format!("--amqp=127.0.0.1:{port}"), "--amqp-management=off".to_owned()];
    if for_backlog {
        flags.push(format!("--set=broker.memory-bytes={BACKLOG_MEMORY_MIB}MiB"));
    }
    let ours = Tidemill::new(args)?.with_flags(flags);
    let running = ours.start(Owners::Usual)?;
    let (uri, broker) = (format!("amqp://127.0.0.1:{port}"), Some(ours.pid("broker-0")?));
    Ok(Target { args, jars, running, uri, broker })
}

/// The clients use the first node, which then leads their queues. That spares RabbitMQ a hop, as one broker does Tidemill.
pub(crate) fn start_rabbitmq<'a>(
    args: &'a Args,
    jars: &'a Path,
    rabbit: &dyn System,
) -> anyhow::Result<Target<'a>> {
    let running = rabbit.start(Owners::Usual)?;
    let uri = format!("amqp://{}", running.address.split(',').next().unwrap_or_default());
    Ok(Target { args, jars, running, uri, broker: None })
}

fn measure(target: &Target<'_>, case: Case) -> anyhow::Result<String> {
    files::synced(&target.args.data)?;
    match case {
        Case::Load(load) => Ok(perf_test::measure(target, NAME, load)?.text()),
        Case::Cycles => declarations::cycle(target),
        Case::Creation => declarations::create(target),
        Case::Backlog => backlog(target),
    }
}

/// Fills a queue that has no consumer, and returns the peaks of memory.
fn backlog(target: &Target<'_>) -> anyhow::Result<String> {
    let messages = if target.args.quick { BACKLOG_MESSAGES / 10 } else { BACKLOG_MESSAGES };
    let (mut servers, mut broker) = (0.0_f64, 0.0_f64);
    let mut sample = || {
        servers = servers.max(process::cost(&target.running.servers).memory_bytes / MIB);
        broker = broker.max(target.broker.map_or(0.0, process::memory) / MIB);
    };
    let mut due = Instant::now();
    perf_test::fill(target, messages)?.finish(|| {
        if Instant::now() >= due {
            sample();
            due = Instant::now() + SAMPLE_EVERY;
        }
        false
    })?;
    let waiting = declarations::count(target, perf_test::FIRST_QUEUE)?;
    sample();
    // PerfTest does not wait for its last confirms.
    let is_complete = waiting + perf_test::FILL_IN_FLIGHT >= messages;
    ensure!(is_complete, "the queue has {waiting} of {messages} messages");
    let mut result = format!("{waiting} messages, at most {servers:.0} MiB in all servers");
    if target.broker.is_some() {
        result += &format!(", and {broker:.0} MiB in the broker with memory-bytes={BACKLOG_MEMORY_MIB}MiB");
    }
    Ok(result)
}
