//! What large backlogs and idle queues cost. `--quick` divides the numbers by 100.

use std::time::{Duration, Instant};

use anyhow::ensure;
use rustix::process::Signal;
use tidemill_client::{Queues, v1};
use tokio::{runtime::Runtime, task::JoinSet};

use super::{
    Table,
    native::{self, QUEUE},
};
use crate::{
    args::Args,
    job::PATIENCE,
    outcome::MIB,
    process,
    system::{Owners, System, Tidemill},
};

const BATCH: u64 = 1_000;
const BODY: &[u8] = &[b'x'; 100];
/// Tasks that create queues at the same time.
const CREATORS: u64 = 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Backlog {
    Waiting,
    Delayed,
    Groups,
}

pub(super) fn run(table: &mut Table<'_>, runtime: &Runtime) -> anyhow::Result<()> {
    let args = table.args;
    for (count, what, backlog) in [
        (10_000_000, "waiting messages", Some(Backlog::Waiting)),
        (1_000_000, "delayed messages", Some(Backlog::Delayed)),
        (100_000, "FIFO groups", Some(Backlog::Groups)),
        (10_000, "idle queues", None),
    ] {
        let count = if args.quick { count / 100 } else { count };
        if args.wants(what) {
            let result = match backlog {
                Some(backlog) => runtime.block_on(large(args, backlog, count)),
                None => runtime.block_on(idle(args, count)),
            };
            table.row(&format!("{count} {what}"), "Tidemill", result)?;
        }
    }
    Ok(())
}

/// Fills one queue, kills its owner, and waits until the other broker has indexed every message.
async fn large(args: &Args, backlog: Backlog, count: u64) -> anyhow::Result<String> {
    let ours = Tidemill::new(args)?;
    let running = ours.start(Owners::Several)?;
    let queues = native::connect(&running.address).await?;
    native::create(&queues, QUEUE, backlog == Backlog::Groups).await?;
    indexed(&queues, 0).await?;
    let owner = ours.owner_of(&running, QUEUE)?;
    let before = process::memory(owner);
    let message = |index: u64| v1::OutgoingMessage {
        delay_ms: (backlog == Backlog::Delayed).then_some(3_600_000 + index),
        key: (backlog == Backlog::Groups).then(|| index.to_string().into()),
        dedup_id: if backlog == Backlog::Groups { index.to_string() } else { String::new() },
        ..native::message(BODY)
    };
    for batch in 0..count / BATCH {
        native::send(&queues, (batch * BATCH..(batch + 1) * BATCH).map(message).collect()).await?;
    }
    indexed(&queues, count).await?;
    let growth = (process::memory(owner) - before) / MIB;
    let killed = Instant::now();
    process::signal(owner, Signal::KILL);
    indexed(&queues, count).await?;
    Ok(format!("{growth:.0} MiB more broker memory, takeover in {:.1} s", killed.elapsed().as_secs_f64()))
}

async fn indexed(queues: &Queues, count: u64) -> anyhow::Result<()> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let counts = queues.describe(QUEUE).await?.counts.unwrap_or_default();
        if counts.available + counts.delayed == count {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "expected {count} messages, but the queue has {counts:?}");
        tokio::time::sleep(process::LOOK).await;
    }
}

/// Creates empty queues, and makes the broker load them.
pub(crate) async fn create_idle(address: &str, count: u64) -> anyhow::Result<()> {
    let queues = native::connect(address).await?;
    let mut creators = JoinSet::new();
    for creator in 0..CREATORS {
        let queues = queues.clone();
        creators.spawn(async move {
            for index in 0..count / CREATORS {
                let name = format!("idle-{creator}-{index}");
                native::create(&queues, &name, false).await?;
                // A queue that nobody has asked for might not be loaded.
                queues.receive(&name, 1, Duration::ZERO).await?;
            }
            anyhow::Ok(())
        });
    }
    creators.join_all().await.into_iter().collect()
}

async fn idle(args: &Args, count: u64) -> anyhow::Result<String> {
    let ours = Tidemill::new(args)?;
    let running = ours.start(Owners::Usual)?;
    let broker = ours.pid("broker-0")?;
    let before = process::memory(broker);
    create_idle(&running.address, count).await?;
    tokio::time::sleep(args.time()).await;
    let settled = process::cost(&running.servers).written_bytes;
    tokio::time::sleep(args.time()).await;
    let written = (process::cost(&running.servers).written_bytes - settled) / 1024.0;
    let growth = (process::memory(broker) - before) / MIB;
    Ok(format!(
        "{growth:.0} MiB more broker memory, {written:.0} KiB written by all servers in {:?}",
        args.time()
    ))
}
