//! One system's turn in a round: all work once, on servers that are started anew whenever the work before has spoilt them.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use crate::{
    args::Args,
    files,
    outcome::Outcome,
    piece, process,
    report::SystemResults,
    system::{Owners, Running, System},
    work::{self, Kind, Reading, Work},
};

/// How long an idle system is left alone before its memory is read.
pub(crate) const IDLE: Duration = Duration::from_secs(2);
/// Running in for servers that were compiled ahead: connections, caches, and their client's hottest code.
const SHORT_RUN_IN: Duration = Duration::from_secs(6);

pub(crate) struct Turn<'a> {
    args: &'a Args,
    system: &'a dyn System,
    running: Option<Running>,
    /// Records that the next reader takes.
    to_read: u64,
    /// Most bytes that one piece has added to the directory.
    largest: u64,
}

impl<'a> Turn<'a> {
    pub(crate) fn new(args: &'a Args, system: &'a dyn System) -> Self {
        Self { args, system, running: None, to_read: 0, largest: 0 }
    }

    /// Does one piece; what a start on the way shows goes into `results`.
    pub(crate) fn work(&mut self, work: &Work, results: &mut SystemResults) -> anyhow::Result<Outcome> {
        let Self { args, system, .. } = *self;
        match work.kind {
            Kind::Failover(..) => {
                self.running = None;
                return piece::run(args, system, &mut system.start(Owners::Several)?, work, 0);
            }
            Kind::CatchUp(_) => {
                ensure!(self.running.is_some() && self.to_read > 0, "nothing was written to be read");
            }
            _ if files::room(&args.data, args.cap_bytes()) < self.largest / 2 * 3 => self.running = None,
            _ => {}
        }
        // Servers on which something failed are not used again.
        let mut running = match self.running.take() {
            Some(running) => running,
            None => self.start(results)?,
        };
        let before = files::used(&args.data);
        let outcome = piece::run(args, system, &mut running, work, self.to_read)?;
        self.largest = self.largest.max(files::used(&args.data).saturating_sub(before));
        self.running = Some(running);
        match work.kind {
            // The newest third stays unread: servers have caches of their own, which emptying the page cache does not reach.
            Kind::Throughput => self.to_read = system.readable(outcome.printed.all_records() / 3 * 2),
            // Only so much is in the caches.
            Kind::CatchUp(Reading::Disk) => self.to_read = self.to_read.min(outcome.printed.records),
            _ => {}
        }
        Ok(outcome)
    }

    fn start(&self, results: &mut SystemResults) -> anyhow::Result<Running> {
        let Self { args, system, .. } = *self;
        files::emptied(&args.data)?;
        files::synced(&args.data)?;
        let begin = Instant::now();
        let mut running = system.start(Owners::Usual)?;
        results.first_record_seconds.push(begin.elapsed().as_secs_f64());
        std::thread::sleep(IDLE);
        results.idle_memory_bytes.push(process::cost(&running.servers).memory_bytes);
        let time = if system.compiles_as_it_runs() { args.run_in() } else { args.run_in().min(SHORT_RUN_IN) };
        let mut to_read = 0;
        for work in work::run_in(time) {
            let done = piece::run(args, system, &mut running, &work, to_read).context("running in")?;
            to_read = system.readable(done.printed.all_records());
        }
        Ok(running)
    }
}
