//! The section with the CPU use of clusters that have no load.

use std::{
    thread,
    time::{Duration, Instant},
};

use tokio::runtime::Runtime;

use super::{
    OURS,
    sheet::{Figures, Sheet},
};
use crate::{
    args::Args,
    mirror, process, queues,
    system::{Owners, Running, System, Tidemill},
};

pub(super) const METHOD: &str = "A cluster with one broker and no load is left alone for the usual time, and measured for six times that. \
    The empty one holds a single record. Each queue was used once, at least 35 s before. Each mirrored partition is a topic with one record, and the figures \
    are those of the target.";

/// A queue keeps waiting for records for up to this long after a request.
const QUEUE_LINGER: Duration = Duration::from_secs(35);

pub(super) fn measure(args: &Args, sheet: &mut Sheet) -> anyhow::Result<()> {
    let (ours, runtime) = (Tidemill::new(args)?, Runtime::new()?);
    for _ in 0..args.rounds() {
        let running = ours.start(Owners::Usual)?;
        sheet.add("Empty cluster", OURS, cpu(args, &ours, &running))?;
        runtime.block_on(queues::create_idle(&running.address, 1_000))?;
        thread::sleep(QUEUE_LINGER.saturating_sub(args.time()));
        sheet.add("1,000 queues", OURS, cpu(args, &ours, &running))?;
        drop(running);
        let (_source, target) = runtime.block_on(Box::pin(mirror::idle_topics(args)))?;
        sheet.add("1,000 mirrored partitions", OURS, cpu(args, &target.system, &target.running))?;
    }
    Ok(())
}

fn cpu(args: &Args, ours: &Tidemill, running: &Running) -> anyhow::Result<Figures> {
    let (meta, broker) = (ours.pid("meta-0")?, ours.pid("broker-0")?);
    let seconds = || [process::cpu(meta), process::cpu(broker), process::cost(&running.servers).cpu_seconds];
    thread::sleep(args.time());
    let (before, begin) = (seconds(), Instant::now());
    thread::sleep(6 * args.time());
    let (after, elapsed) = (seconds(), begin.elapsed().as_secs_f64());
    let names = ["metadata node, % of a core", "broker, % of a core", "all servers, % of a core"];
    Ok((0..3).map(|index| (names[index], (after[index] - before[index]) / elapsed * 100.0)).collect())
}
