//! A cluster on which steps are done, each with a row that says what it cost.

use std::time::{Duration, Instant};

use anyhow::ensure;
use tidemill_runtime::defaults;

use crate::{
    args::Args,
    job::{Done, Job},
    outcome::{MIB, Outcome, as_f64},
    process,
    report::number,
    system::{Owners, Running, System, Tidemill},
};

/// For one command, beside what every job is given.
const TIME: Duration = Duration::from_secs(180);

/// What `tidemill up` gives its broker for queues and caches, bytes.
const BROKER_MEMORY: usize = 256 << 20;
/// What all servers together may need on top for a partition that is written, bytes.
const PER_PARTITION: usize = 24 << 10;

/// What the settings allow the queues and caches of a broker and three bookies, and so many partitions beside them, MiB.
fn memory_bound(partitions: usize) -> f64 {
    let bookie = defaults::ADD_QUEUE_BYTES
        + defaults::READ_IN_FLIGHT_BYTES
        + defaults::RECENT_BYTES
        + defaults::SEALED_INDEX_CACHE;
    as_f64((BROKER_MEMORY + 3 * bookie + partitions * PER_PARTITION) as u64) / MIB
}

pub(super) struct Cluster<'a> {
    pub(super) args: &'a Args,
    pub(super) ours: Tidemill,
    /// As Markdown.
    pub(super) rows: String,
    /// Most memory that was seen in this step, bytes.
    pub(super) peak: f64,
    /// Where the case writes to many.
    pub(super) written_partitions: usize,
    case: &'a str,
    running: Running,
}

impl<'a> Cluster<'a> {
    pub(super) fn start(args: &'a Args, case: &'a str, owners: Owners) -> anyhow::Result<Self> {
        let ours = Tidemill::new(args)?;
        ours.fetch()?;
        Ok(Self {
            args,
            running: ours.start(owners)?,
            ours,
            rows: String::new(),
            peak: 0.0,
            written_partitions: 0,
            case,
        })
    }

    /// Of all servers now, bytes.
    pub(super) fn memory(&self) -> f64 {
        process::cost(&self.running.servers).memory_bytes
    }

    /// Does something that answers a remark for its row.
    pub(super) fn step(
        &mut self,
        what: &str,
        step: impl FnOnce(&mut Self) -> anyhow::Result<String>,
    ) -> anyhow::Result<()> {
        let (begin, before) = (Instant::now(), process::of(self.running.servers.first()));
        let before: Vec<_> = before.into_iter().map(|pid| (pid, process::cpu(pid))).collect();
        self.peak = 0.0;
        let remark = step(self)?;
        let (seconds, after) = (begin.elapsed().as_secs_f64(), process::cost(&self.running.servers));
        // A server that has ended is in neither sum.
        let cpu =
            after.cpu_seconds - before.iter().map(|(pid, cpu)| cpu.min(process::cpu(*pid))).sum::<f64>();
        let memory = self.peak.max(after.memory_bytes) / MIB;
        let bound = memory_bound(self.written_partitions);
        let over = if memory > bound { ", **above the bound**" } else { "" };
        let row = format!(
            "| {} | {what} | {seconds:.1} | {cpu:.1} | {memory:.0} of {bound:.0}{over} | {remark} |\n",
            self.case
        );
        print!("{row}");
        self.rows += &row;
        Ok(())
    }

    /// Runs `tidemill` with these words to its end.
    pub(super) fn call(&mut self, words: &str) -> anyhow::Result<Done> {
        let mut command = self.ours.command();
        command.args(["--server", &self.running.address, "--timeout=3m"]).args(words.split_whitespace());
        let mut looked = Instant::now();
        Job::spawn(command, TIME)?.finish(|| {
            if looked.elapsed() > Duration::from_millis(500) {
                (self.peak, looked) = (self.peak.max(self.memory()), Instant::now());
            }
            false
        })
    }

    /// A step of `tidemill bench`; how many records it had.
    pub(super) fn load(&mut self, what: &str, words: &str) -> anyhow::Result<u64> {
        let mut outcome = Outcome::default();
        self.step(what, |c| {
            outcome.printed = c.call(&format!("bench {words} --json"))?.printed()?;
            let p99 = outcome.p99_ms().map(|ms| format!(", p99 {ms:.0} ms")).unwrap_or_default();
            Ok(format!("{} records/s{p99}", number(outcome.rate(), 0)))
        })?;
        Ok(outcome.printed.records)
    }

    /// A step that reads to the end, which has to come after so many records.
    pub(super) fn read(&mut self, what: &str, flags: &str, records: u64) -> anyhow::Result<()> {
        let read = self.load(what, &format!("consume {flags} --duration={}s", TIME.as_secs()))?;
        ensure!(read == records, "{what}: {read} records instead of {records}");
        Ok(())
    }

    /// A step.
    pub(super) fn restart(&mut self) -> anyhow::Result<()> {
        self.running.servers.clear();
        self.step("`kill -9` of all, start to an acknowledged record", |c| {
            c.running = c.ours.resume(Owners::Usual)?;
            Ok(String::new())
        })
    }
}
