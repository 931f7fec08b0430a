//! Many brokers and bookies: first writes, idling, a low rate, and the loss of a third of the brokers.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use rustix::process::Signal;
use tokio::runtime::Runtime;

use super::{
    fleet::{Fleet, REQUEST_TIMEOUT, total},
    progress::Progress,
    table::Table,
    usage::{idle, measure},
};
use crate::{
    args::{Args, Size},
    load::partitions::write_to_each,
    machine::process,
};

const TOPIC: &str = "tidemill-bench";
/// Records per second for each broker.
const RATE: u32 = 2;
/// Longer than new brokers wait for partitions, and than the work that follows a write.
const SETTLE: Duration = Duration::from_secs(3);

pub(super) fn run(args: &Args, table: &mut Table) -> anyhow::Result<()> {
    let Size { brokers, bookies, partitions, .. } = args.size;
    let mut fleet = Fleet::start(args, brokers, bookies)?;
    table.row("start", "niceness of the quorum", fleet.priorities.quorum.into());
    table.row("start", "niceness of the others", fleet.priorities.others.into());
    thread::sleep(SETTLE);
    measure(&fleet, table, "create the topic", || {
        fleet.call(&["topic", "create", TOPIC, &format!("--partitions={partitions}")])?;
        fleet.wait_for_owners(partitions)
    })?;
    let slowest = measure(&fleet, table, "first writes", || {
        Runtime::new()?.block_on(Box::pin(write_to_each(&fleet.brokers[0].address, TOPIC, REQUEST_TIMEOUT)))
    })?;
    table.row("first writes", "longest wait, seconds", slowest.as_secs_f64());
    ensure_no_expiries(&fleet)?;
    thread::sleep(SETTLE);
    idle(&fleet, table, "idle", args.time())?;
    let paced = write_paced(args, &fleet, table)?;
    ensure_no_expiries(&fleet)?;
    take_over(&mut fleet, table, partitions)?;
    thread::sleep(SETTLE);
    idle(&fleet, table, "idle after the takeover", args.time())?;
    // The reader ends with the topic, and fails when no record arrives within the timeout.
    let reader = format!("consume --duration={}s", 3 * REQUEST_TIMEOUT.as_secs());
    let read = measure(&fleet, table, "read everything", || fleet.bench(&reader))?.all_records();
    let written = u64::from(partitions) + paced;
    ensure!(read == written, "{read} records were read, but {written} were written");
    // The quorum's count now includes the killed brokers.
    let lost = total(&fleet.brokers, "broker_sessions_lost_total")?
        + total(&fleet.bookies, "bookie_sessions_lost_total")?;
    ensure!(lost < 1.0, "running brokers and bookies lost {lost} sessions");
    Ok(())
}

fn ensure_no_expiries(fleet: &Fleet<'_>) -> anyhow::Result<()> {
    let expired = total(&fleet.quorum, "meta_expiries_total")?;
    ensure!(expired < 1.0, "{expired} sessions expired, although no member was stopped");
    Ok(())
}

/// Returns the number of records.
fn write_paced(args: &Args, fleet: &Fleet<'_>, table: &mut Table) -> anyhow::Result<u64> {
    let rate = RATE * args.size.brokers;
    let step = format!("{rate} records/s");
    let writer = format!(
        "produce --rate={rate} --keys={} --duration={}s --delivery-timeout={}s",
        args.size.partitions,
        args.time().as_secs(),
        REQUEST_TIMEOUT.as_secs()
    );
    let printed = measure(fleet, table, &step, || fleet.bench(&writer))?;
    table.row(&step, "longest wait, seconds", printed.latency_us.context("no latencies")?.max / 1e6);
    Ok(printed.all_records())
}

fn take_over(fleet: &mut Fleet<'_>, table: &mut Table, partitions: u32) -> anyhow::Result<()> {
    const STEP: &str = "takeover";
    let killed = fleet.brokers.split_off(fleet.brokers.len() - fleet.brokers.len() / 3);
    let takeovers = || total(&fleet.brokers, "broker_take_overs_total");
    let (lost, before) = (total(&killed, "broker_partitions_owned")?, takeovers()?);
    measure(fleet, table, STEP, || {
        for broker in &killed {
            process::signal(broker.server.pid(), Signal::KILL);
        }
        fleet.wait_for_owners(partitions)?;
        // A slow recovery no longer counts as opening.
        let mut progress = Progress::new(Instant::now());
        loop {
            let done = takeovers()? - before;
            if done >= lost {
                return Ok(());
            }
            progress
                .check(done, Instant::now())
                .with_context(|| format!("{done} of {lost} partitions were recovered"))?;
            thread::sleep(process::LOOK);
        }
    })?;
    table.row(STEP, "partitions of the killed brokers", lost);
    table.row(STEP, "partitions that were taken over", takeovers()? - before);
    Ok(())
}
