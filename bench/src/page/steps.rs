//! Finds the highest rate of batched writes whose p99 meets the goal.
//!
//! It climbs instead of bisecting, because one stall of the disk fails a step, and a higher rate can still pass.

use anyhow::{Context, bail};

use super::sheet::{Sheet, rounded};
use crate::{
    args::Args,
    machine::{disk, files},
    outcome::{Latency, as_f64},
    system::{Running, System},
    work,
};

/// The goal for the p99 of batched writes.
pub(super) const GOAL_MS: f64 = 10.0;
/// After two steps in a row with a p99 above this, no higher rate is tried.
const HOPELESS_MS: f64 = 25.0;
/// Records per second.
const RATES: [u64; 11] =
    [10_000, 25_000, 50_000, 100_000, 200_000, 400_000, 700_000, 1_000_000, 1_500_000, 2_000_000, 3_000_000];
/// An unmeasured step at this rate comes first. It is high enough for the client's partitioner to open every partition.
const FIRST_RATE: u64 = 100_000;
/// What a record's header adds to its value in a large batch, in bytes.
const RECORD_OVERHEAD: u64 = 10;

/// Adds one round to the sheet.
pub(super) fn measure(
    args: &Args,
    system: &dyn System,
    running: &Running,
    column: &str,
    sheet: &mut Sheet,
) -> anyhow::Result<()> {
    let run = |work: &work::Work| system.load(running, work, 0)?.finish(|| false)?.printed();
    let first = work::step(args, FIRST_RATE);
    system.create(running, &first)?;
    run(&work::Work { time: first.warmup, ..first })?;
    files::synced(&args.data)?;
    disk::settle(&args.data)?;
    add_steps(column, sheet, |rate| {
        let printed = run(&work::step(args, rate))?;
        if let Some(why) = printed.first_failure {
            bail!("a send failed: {why}");
        }
        // Latency counts from when a record was due, so a client that falls behind its rate fails the step too.
        printed.latency_us.context("no latencies")
    })
}

/// Adds one round of the disk without any server: it syncs the bytes of the same steps in three files.
pub(super) fn measure_disk(args: &Args, sheet: &mut Sheet) -> anyhow::Result<()> {
    files::emptied(&args.data)?;
    add_steps("Disk alone", sheet, |rate| {
        // The previous step has deleted its files.
        disk::settle(&args.data)?;
        let step = work::step(args, rate);
        disk::replicated_latency(&args.data, rate * (step.record_bytes + RECORD_OVERHEAD), step.time)
    })
}

fn add_steps(
    column: &str,
    sheet: &mut Sheet,
    mut step: impl FnMut(u64) -> anyhow::Result<Latency>,
) -> anyhow::Result<()> {
    let highest = climb(|rate| {
        let latency = step(rate)?;
        let figures = vec![("p50 ms", latency.p50 / 1e3), ("p99 ms", latency.p99 / 1e3)];
        sheet.add(&format!("Batches at {} records/s", rounded(as_f64(rate))), column, Ok(figures))?;
        Ok(latency.p99 / 1e3)
    })?;
    sheet.add("Highest rate with a p99 under 10 ms", column, Ok(vec![("records/s", as_f64(highest))]))
}

/// The highest of [`RATES`] whose p99 is below the goal, or 0.
fn climb(mut p99_ms: impl FnMut(u64) -> anyhow::Result<f64>) -> anyhow::Result<u64> {
    let (mut highest, mut hopeless) = (0, 0);
    for rate in RATES {
        let p99_ms = p99_ms(rate)?;
        if p99_ms < GOAL_MS {
            highest = rate;
        }
        hopeless = if p99_ms > HOPELESS_MS { hopeless + 1 } else { 0 };
        if hopeless == 2 {
            break;
        }
    }
    Ok(highest)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if the search asks for more steps than are given.
    fn highest(p99_ms: &[f64]) -> u64 {
        let mut steps = p99_ms.iter();
        climb(|_| steps.next().copied().context("a step too many")).unwrap()
    }

    #[test]
    fn one_slow_step_does_not_end_the_search_and_two_do() {
        assert_eq!(highest(&[5.0, 80.0, 9.0, 12.0, 30.0, 200.0]), 50_000);
        assert_eq!(highest(&[40.0, 60.0]), 0);
        assert_eq!(highest(&[5.0; RATES.len()]), 3_000_000);
    }
}
