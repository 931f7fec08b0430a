//! `cargo xtask bench --scaling`: what many partitions, clients and interleaved ledgers cost, each on a cluster of its own.

mod cluster;

use std::{
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};

use self::cluster::Cluster;
use crate::{args::Args, files, process, report::Results, system::Owners};

type Case = fn(&mut Cluster<'_>) -> anyhow::Result<()>;

const CASES: [(&str, Owners, Case); 6] = [
    ("metadata", Owners::Usual, metadata),
    ("take-over", Owners::Several, take_over),
    ("clients", Owners::Usual, clients),
    ("interleaved, 1 ledger", Owners::Usual, |c| interleaved(c, 1)),
    ("interleaved, 1000 ledgers", Owners::Usual, |c| interleaved(c, 1_000)),
    ("interleaved, 50000 ledgers", Owners::Usual, |c| interleaved(c, 50_000)),
];

/// Prints a table and writes it to `scaling.md`.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    // For ten thousand connections; servers and clients inherit it.
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    let Results { date, machine, command, .. } = Results::new();
    let mut table = format!(
        "{date}; {machine}. `{command}`\n\n| case | step | s | server CPU s | peak memory of the servers and its bound, MiB | |\n\
         | --- | --- | ---: | ---: | ---: | --- |\n"
    );
    print!("{table}");
    for (name, owners, case) in CASES.into_iter().filter(|(name, ..)| args.wants(name)) {
        let rows = Cluster::start(args, name, owners).and_then(|mut c| case(&mut c).map(|()| c.rows));
        files::removed(&args.data)?;
        table += &rows.context(name)?;
        fs::write(args.out.join("scaling.md"), &table)?;
    }
    Ok(())
}

fn metadata(c: &mut Cluster<'_>) -> anyhow::Result<()> {
    let before = c.memory();
    c.step("100 topics of 1 000 partitions are made", |c| {
        for topic in 0..100 {
            c.call(&format!("topic create t{topic} --partitions=1000"))?;
        }
        Ok(format!("{:.1} KiB a partition", (c.memory() - before) / 1e5 / 1024.0))
    })?;
    c.restart()
}

fn take_over(c: &mut Cluster<'_>) -> anyhow::Result<()> {
    c.written_partitions = 20_000;
    // Twenty keys a partition: each has an open ledger to be recovered.
    c.load(
        "20 000 partitions on two brokers are written",
        "produce --partitions=20000 --keys=400000 --records=400000",
    )?;
    let done = |c: &Cluster<'_>| c.ours.metric("broker-0", "tidemill_broker_take_overs_total");
    let lost = c.ours.metric("broker-1", "tidemill_broker_partitions_owned")?;
    let all = done(c)? + lost;
    process::signal(c.ours.pid("broker-1")?, Signal::KILL);
    c.step("`kill -9` of one, until the other serves all", |c| {
        let end = Instant::now() + Duration::from_secs(120);
        while done(c)? < all {
            ensure!(Instant::now() < end, "{} partitions were not taken over", all - done(c)?);
            std::thread::sleep(2 * process::LOOK);
        }
        Ok(format!("{lost} partitions"))
    })?;
    c.read("all is read back", "", 400_000)
}

fn clients(c: &mut Cluster<'_>) -> anyhow::Result<()> {
    let before = c.memory();
    c.step("10 000 connections are opened, idle for 5 s, and asked", |c| {
        c.call("bench connections --connections=10000 --duration=5s")?;
        Ok(format!("{:.0} KiB a connection", (c.peak - before) / 1e4 / 1024.0))
    })?;
    c.load(
        "1 000 producers, 5 records a second each",
        "produce --producers=1000 --partitions=64 --rate=5000 --warmup=3s --duration=5s",
    )?;
    c.load("1 000 producers, as fast as they can", "produce --producers=1000 --records=3000000")?;
    c.call("bench produce --topic=read --partitions=64 --keys=10000 --records=10000")?;
    c.read("1 000 consumers read 10 000 records each", "--topic=read --consumers=1000", 10_000_000)
}

fn interleaved(c: &mut Cluster<'_>, ledgers: usize) -> anyhow::Result<()> {
    const RECORDS: u64 = 2_000_000;
    c.written_partitions = ledgers;
    let write =
        format!("produce --partitions={ledgers} --keys={RECORDS} --records={RECORDS} --batch-bytes=16KiB");
    c.load("two million records of 100 B are written", &write)?;
    // No cache of the servers has them any more.
    c.restart()?;
    c.step("until all partitions are recovered", |c| {
        c.call("consume tidemill-bench --from=latest --until-end").map(|_| String::new())
    })?;
    files::uncached(&c.args.data)?;
    c.read("read from disk", "", RECORDS)
}
