//! One piece of work on a running system, and what it cost.

use std::{
    thread,
    time::{Duration, Instant},
};

use crate::{
    args::Args,
    machine::{
        disk, files,
        job::Job,
        process::{self, Server, Strike},
    },
    outcome::{Outcome, as_f64},
    system::{Running, System},
    work::{self, Kind, Reading, STRUCK_AFTER, Work},
};

/// Between two looks at memory and disk.
const WATCH: Duration = Duration::from_secs(1);

/// Does it; a reader ends after `records`.
pub(crate) fn run(
    args: &Args,
    system: &dyn System,
    running: &mut Running,
    work: &Work,
    records: u64,
) -> anyhow::Result<Outcome> {
    // What the work before left in the page cache is not this one's to write.
    files::synced(&args.data)?;
    match work.kind {
        Kind::CatchUp(Reading::Cache) => {}
        Kind::CatchUp(Reading::Disk | Reading::BesideWriter) => files::uncached(&args.data)?,
        _ => system.create(running, work)?,
    }
    if work.rate() > 0 || work.writer_beside().is_some() {
        disk::settle(&args.data)?;
    }
    let writer = work.writer_beside().map(|w| warm_writer(system, running, &w)).transpose()?;
    let mut strike = match work.kind {
        Kind::Failover(blow, _) => Some(Strike { pids: system.owner(running, work)?, blow }),
        _ => None,
    };
    let before = process::cost(&running.servers);
    let (begin, mut looked, mut peak) = (Instant::now(), Instant::now(), 0.0_f64);
    let done = system.load(running, work, records)?.finish(|| {
        if let Some(strike) = strike.take_if(|_| begin.elapsed() >= work.warmup + STRUCK_AFTER) {
            strike.now(&mut running.servers);
        }
        if looked.elapsed() < WATCH {
            return false;
        }
        looked = Instant::now();
        // Walking the pages of a process holds it up, which would show in latencies.
        if matches!(work.kind, Kind::Throughput | Kind::CatchUp(Reading::Disk | Reading::Cache)) {
            peak = peak.max(process::cost(&running.servers).memory_bytes);
        }
        files::room(&args.data, args.cap_bytes()) == 0
    })?;
    let mut printed = done.printed()?;
    if let Some(writer) = writer {
        printed.latency_us = writer.finish(|| true)?.printed()?.latency_us;
    }
    running.servers.iter_mut().try_for_each(Server::check)?;
    let after = process::cost(&running.servers);
    Ok(Outcome {
        all_records: as_f64(printed.all_records()),
        printed,
        record_bytes: as_f64(work.record_bytes),
        server_cpu_seconds: after.cpu_seconds - before.cpu_seconds,
        client_cpu_seconds: done.cpu_seconds,
        written_bytes: after.written_bytes - before.written_bytes,
        peak_memory_bytes: peak.max(after.memory_bytes),
        cut_short: done.stopped,
    })
}

/// The load client is a Java program too, so it also needs a warm-up when the server does not.
pub(crate) fn warm_up(args: &Args, system: &dyn System, running: &mut Running) -> anyhow::Result<()> {
    let warmup = if system.compiles_as_it_runs() { args.run_in() } else { args.run_in() / 3 };
    let mut written = 0;
    for work in work::run_in(warmup) {
        written = run(args, system, running, &work, written)?.printed.all_records();
    }
    Ok(())
}

/// Starts a writer and lets its warm-up pass.
fn warm_writer(system: &dyn System, running: &Running, work: &Work) -> anyhow::Result<Job> {
    system.create(running, work)?;
    let writer = system.load(running, work, 0)?;
    thread::sleep(work.warmup);
    Ok(writer)
}
