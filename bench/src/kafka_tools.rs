//! `cargo xtask bench --kafka-tools`: the same Java client against Tidemill's Kafka listener and against Kafka.

use std::{fs, process::Command, time::Duration};

use anyhow::{Context, ensure};

use crate::{
    args::{Args, PeerName},
    files,
    outcome::as_f64,
    piece, process,
    report::{Results, number},
    system::{self, KafkaListener, Owners, Running, System},
    work::{self, Blow, Kind, STRUCK_AFTER, TRICKLE},
};

/// One run of `ProducerPerformance`.
struct Write {
    name: &'static str,
    record_bytes: u64,
    /// Measured records. Half as many come first, to warm up the client.
    records: u64,
    settings: &'static [&'static str],
}

const LARGE: [&str; 2] = ["batch.size=262144", "linger.ms=5"];
const WRITES: [Write; 5] = [
    Write { name: "100 B", record_bytes: 100, records: 4_000_000, settings: &LARGE },
    Write { name: "1 KiB", record_bytes: 1024, records: 500_000, settings: &LARGE },
    Write {
        name: "100 B, 1 KiB batches, no linger",
        record_bytes: 100,
        records: 400_000,
        settings: &["batch.size=1024", "linger.ms=0"],
    },
    Write {
        name: "100 B, lz4",
        record_bytes: 100,
        records: 3_000_000,
        settings: &[LARGE[0], LARGE[1], "compression.type=lz4"],
    },
    Write {
        name: "100 B, zstd",
        record_bytes: 100,
        records: 2_000_000,
        settings: &[LARGE[0], LARGE[1], "compression.type=zstd"],
    },
];

/// Prints a table and writes it to `kafka-tools.md`.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let is_kafka = |peer: &PeerName| matches!(peer, PeerName::Kafka | PeerName::KafkaFlush);
    ensure!(args.peers.iter().all(is_kafka), "--kafka-tools compares only with kafka and kafka-flush");
    fs::create_dir_all(&args.out)?;
    let Results { date, machine, command, .. } = Results::new();
    let mut table =
        format!("{date}; {machine}. `{command}`\n\n| Case | System | Result |\n| --- | --- | --- |\n");
    print!("{table}");
    let mut systems = system::all(args)?;
    systems[0] = Box::new(KafkaListener::new(args)?);
    for round in 1..=args.rounds() {
        for system in &systems {
            let measured = measure(args, system.as_ref(), &mut |case, result| {
                let row = format!("| {case}, round {round} | {} | {result} |\n", system.name());
                print!("{row}");
                table += &row;
            });
            fs::write(args.out.join("kafka-tools.md"), &table)?;
            files::removed(&args.data)?;
            measured.with_context(|| system.name())?;
        }
    }
    Ok(())
}

/// The load client is a Java program too, so it also needs a warm-up when the server does not.
pub(crate) fn warm_up(args: &Args, system: &dyn System, running: &mut Running) -> anyhow::Result<()> {
    let warmup = if system.compiles_as_it_runs() { args.run_in() } else { args.run_in() / 3 };
    let mut written = 0;
    for work in work::run_in(warmup) {
        written = piece::run(args, system, running, &work, written)?.printed.all_records();
    }
    Ok(())
}

/// Only the first write, and the read of its records.
pub(crate) fn write_and_read(
    args: &Args,
    system: &dyn System,
    running: &Running,
    row: &mut dyn FnMut(&str, String),
) -> anyhow::Result<()> {
    let (topic, write) = ("tools", &WRITES[0]);
    let records = if args.quick { write.records / 10 } else { write.records };
    row("ProducerPerformance, 100 B", produce(args, system, running, topic, write, records)?);
    row("ConsumerPerformance, 100 B", consume(args, system, running, topic, records + records / 2)?);
    Ok(())
}

fn measure(args: &Args, system: &dyn System, row: &mut dyn FnMut(&str, String)) -> anyhow::Result<()> {
    system.fetch()?;
    let mut running = system.start(Owners::Several)?;
    warm_up(args, system, &mut running)?;

    let latency = work::at_once(Kind::EndToEnd(TRICKLE), args.time());
    if args.wants("end to end") {
        let outcome = piece::run(args, system, &mut running, &latency, 0)?;
        let (p50, p99) = outcome.p50_ms().zip(outcome.p99_ms()).context("no latencies")?;
        row(&latency.name(), format!("p50 {p50:.2} ms, p99 {p99:.2} ms"));
    }
    for (index, write) in WRITES.iter().enumerate().filter(|(_, write)| args.wants(write.name)) {
        let topic = format!("tools-{index}");
        let records = if args.quick { write.records / 10 } else { write.records };
        row(&format!("write {}", write.name), produce(args, system, &running, &topic, write, records)?);
        if index == 0 {
            row("catch-up read, 100 B", consume(args, system, &running, &topic, records + records / 2)?);
        }
    }
    if args.wants("failover") {
        let failover = work::at_once(Kind::Failover(Blow::Kill, TRICKLE), args.time() + STRUCK_AFTER);
        let outcome = piece::run(args, system, &mut running, &failover, 0)?;
        let longest = outcome.longest_seconds().context("no latencies")?;
        let failure = outcome.printed.first_failure.map(|error| format!("; a send failed: {error}"));
        row(&failover.name(), format!("longest wait {longest:.2} s{}", failure.unwrap_or_default()));
    }
    Ok(())
}

fn tool(args: &Args, system: &dyn System, running: &Running, class: &str, topic: &str) -> Command {
    let mut java = Command::new("java");
    java.args([
        "-Xms1g",
        "-Xmx1g",
        "-XX:+UseParallelGC",
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
        "-cp",
    ])
    .arg(args.packages.join("kafka/*"))
    .arg(format!("org.apache.kafka.tools.{class}"))
    .args(["--bootstrap-server", &running.address, "--topic", topic]);
    if let Some(file) = system.client_properties() {
        java.arg("--command-config").arg(file);
    }
    java
}

fn produce(
    args: &Args,
    system: &dyn System,
    running: &Running,
    topic: &str,
    write: &Write,
    records: u64,
) -> anyhow::Result<String> {
    running.call(&format!("{topic} create partitions=8"), Duration::ZERO)?.finish(|| false)?;
    files::synced(&args.data)?;
    let (warmup, all) = (records / 2, records + records / 2);
    let mut java = tool(args, system, running, "ProducerPerformance", topic);
    java.args([
        "--throughput",
        "-1",
        "--num-records",
        &all.to_string(),
        "--warmup-records",
        &warmup.to_string(),
    ])
    .args(["--record-size", &write.record_bytes.to_string()])
    .args(["--command-property", "acks=all", "send.buffer.bytes=-1"])
    .args(write.settings);
    let before = process::cost(&running.servers).cpu_seconds;
    let printed = process::done(java)?;
    let cpu = (process::cost(&running.servers).cpu_seconds - before) / as_f64(all) * 1e6;
    let rate = steady_rate(&printed, records)
        .with_context(|| format!("not a result for {records} records: {printed}"))?;
    Ok(format!("{} records/s, {cpu:.2} server CPU seconds per million", number(rate, 0)))
}

/// The rate after the warm-up, provided that all of these records were acknowledged.
fn steady_rate(printed: &str, records: u64) -> Option<f64> {
    let start = format!("{records} steady state records sent, ");
    printed.lines().find_map(|line| line.strip_prefix(&start)?.split(' ').next()?.parse().ok())
}

fn consume(
    args: &Args,
    system: &dyn System,
    running: &Running,
    topic: &str,
    records: u64,
) -> anyhow::Result<String> {
    let mut java = tool(args, system, running, "ConsumerPerformance", topic);
    java.args(["--num-records", &records.to_string(), "--timeout", "60000"])
        .args(["--command-property", "receive.buffer.bytes=-1"]);
    let printed = process::done(java)?;
    let rate = fetch_rate(&printed, records)
        .with_context(|| format!("not a result for {records} records: {printed}"))?;
    Ok(format!("{} records/s", number(rate, 0)))
}

/// The rate without the time to join the group, provided that all records were read.
fn fetch_rate(printed: &str, records: u64) -> Option<f64> {
    let columns: Vec<&str> = printed.lines().last()?.split(", ").collect();
    (columns.get(4)?.parse() == Ok(records)).then(|| columns.get(9)?.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_counts_only_if_every_record_was_handled() {
        let written = "15 records sent, 3.0 records/sec (0 MB/sec)\n10 steady state records sent, 4.5 records/sec (0 MB/sec)\n";
        assert_eq!((steady_rate(written, 10), steady_rate(written, 11)), (Some(4.5), None));
        let read = "header\nstart, end, 1.0, 1.0, 15, 3.0, 100, 2000, 1.0, 7.5\n";
        assert_eq!((fetch_rate(read, 15), fetch_rate(read, 16)), (Some(7.5), None));
    }
}
