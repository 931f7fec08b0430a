//! `cargo xtask bench --transactions`: what transactions cost, beside Kafka.

use std::{fs, time::Duration};

use anyhow::Context;
use serde::Deserialize;

use crate::{
    args::Args,
    files, process,
    report::Results,
    system::{self, Owners, Running, System},
};

/// What each system's client is told to do.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransactionLoad {
    pub(crate) rounds: u8,
    /// Records in each topic of a round.
    pub(crate) records: u64,
    pub(crate) warmup: Duration,
}

/// What the client prints: medians over the rounds. Rates are records per second.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Figures {
    plain_write: f64,
    transactional_write: f64,
    commit_ms: f64,
    plain_read: f64,
    committed_read: f64,
}

/// Prints a table and writes it to `transactions.md`.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    fs::create_dir_all(&args.out)?;
    let Results { date, machine, command, .. } = Results::new();
    let mut table = format!(
        "{date}; {machine}. `{command}`\n\n| system | write, records/s | with a commit every 100 ms | commit over 8 partitions, median ms \
         | read, records/s | with 10 % aborted |\n| --- | ---: | ---: | ---: | ---: | ---: |\n"
    );
    print!("{table}");
    for system in system::all(args)? {
        let figures = measure(args, system.as_ref()).with_context(|| system.name());
        files::removed(&args.data)?;
        let row = row(&system.name(), &figures?);
        print!("{row}");
        table += &row;
        fs::write(args.out.join("transactions.md"), &table)?;
    }
    Ok(())
}

fn measure(args: &Args, system: &dyn System) -> anyhow::Result<Figures> {
    system.fetch()?;
    let running = system.start(Owners::Usual)?;
    let load = TransactionLoad {
        rounds: args.rounds(),
        records: args.records.unwrap_or(if args.quick { 1_000_000 } else { 5_000_000 }),
        warmup: if system.compiles_as_it_runs() { args.run_in() } else { Duration::from_secs(1) },
    };
    figures(system, &running, load)
}

/// The median time of a commit over 8 partitions. Unmeasured rounds come first, until `warmup` has passed.
pub(crate) fn commit_ms(system: &dyn System, running: &Running, warmup: Duration) -> anyhow::Result<f64> {
    Ok(figures(system, running, TransactionLoad { rounds: 1, records: 10_000, warmup })?.commit_ms)
}

fn figures(system: &dyn System, running: &Running, load: TransactionLoad) -> anyhow::Result<Figures> {
    let client = system.transactions_client(running, load)?.context("it has no client for transactions")?;
    let printed = process::done(client)?;
    serde_json::from_str(&printed).with_context(|| format!("not a result: {printed}"))
}

fn row(system: &str, f: &Figures) -> String {
    let share = |rate: f64, plain: f64| format!("{rate:.0} ({:.0} %)", rate / plain * 100.0);
    let (write, read) = (share(f.transactional_write, f.plain_write), share(f.committed_read, f.plain_read));
    format!(
        "| {system} | {:.0} | {write} | {:.2} | {:.0} | {read} |\n",
        f.plain_write, f.commit_ms, f.plain_read
    )
}
