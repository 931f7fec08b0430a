//! A light writer's latency, alone and beside a tenant that writes as much as it can.

use std::{thread, time::Duration};

use anyhow::Context;

use super::Row;
use crate::{
    args::Args,
    files,
    job::PATIENCE,
    limits,
    outcome::{Latency, MIB, as_f64},
    system::{Owners, Running, System, Tidemill},
    work::{self, Kind, Load, TRICKLE, Work},
};

/// The flood begins this long before the victim's warm-up.
const HEAD_START: Duration = Duration::from_secs(1);

pub(super) fn measure(args: &Args, secure: &Tidemill, row: Row<'_>) -> anyhow::Result<()> {
    let running = secure.start(Owners::Usual)?;
    let light = work::at_once(Kind::Latency(Load::Trickle, TRICKLE), args.time());
    // The flood is stopped when the victim has finished.
    let time = args.time() * 2 + PATIENCE;
    let flood = Work { record_bytes: 1 << 10, warmup: HEAD_START, time, ..work::reference(args) };
    secure.create(&running, &light)?;
    secure.create(&running, &flood)?;
    let grant = |work: &Work| format!("--allow=write:topic:{}", work.topic());
    let victim = secure.add_user(&running, "victim", &[&grant(&light)])?;
    let quota = format!("--quota-bytes-in={}MiB", args.flood_quota);
    let limited = secure.add_user(&running, "limited", &[&grant(&flood), &quota])?;
    let unlimited = secure.add_user(&running, "unlimited", &[&grant(&flood)])?;

    limits::settle(&args.data)?;
    let alone = latency(&victim, &running, &light)?;
    row(&format!("neighbour: {}, alone", light.name()), describe(alone));
    for (flooder, case) in [
        (limited, format!("neighbour: beside a flood with a quota of {} MiB/s", args.flood_quota)),
        (unlimited, "neighbour: beside a flood without quotas".to_owned()),
    ] {
        files::synced(&args.data)?;
        let job = flooder.load(&running, &flood, 0)?;
        thread::sleep(HEAD_START);
        let beside = latency(&victim, &running, &light)?;
        let flooded = job.finish(|| true)?.printed()?;
        // A slowed client writes the records of its warm-up long after that has ended.
        let seconds = flooded.seconds + HEAD_START.as_secs_f64();
        let rate = as_f64(flooded.all_records() * flood.record_bytes) / seconds / MIB;
        let (figures, ratio) = (describe(beside), beside.p99 / alone.p99);
        row(&case, format!("{figures}, {ratio:.2} times the p99 alone; the flood wrote {rate:.1} MiB/s"));
    }
    Ok(())
}

fn latency(victim: &Tidemill, running: &Running, work: &Work) -> anyhow::Result<Latency> {
    victim.load(running, work, 0)?.finish(|| false)?.printed()?.latency_us.context("no latencies")
}

fn describe(latency: Latency) -> String {
    format!("p50 {:.2} ms, p99 {:.2} ms", latency.p50 / 1e3, latency.p99 / 1e3)
}
