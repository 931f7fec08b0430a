//! Who runs the lanes: their own threads, or a task in a simulation, which has one thread.

use std::{path::Path, sync::Arc, time::Duration};

use tidemill_runtime::{io::DiskWatchdog, world};
use tidemill_storage::{Driver, Engine};
use tokio::sync::Notify;

/// A lane has something to do by itself at least this often: its closing group, a look at the free space.
const TURN: Duration = Duration::from_millis(20);

/// How the engine's lanes are to be run; `work` is told when there is some.
pub(super) fn driver(work: &Arc<Notify>) -> Driver {
    if world::simulated() {
        let work = work.clone();
        Driver::Inline { wake: Arc::new(move || work.notify_one()) }
    } else {
        Driver::Threads
    }
}

/// Starts what the driver promised.
pub(super) fn run(engine: &Engine, work: &Arc<Notify>, watchdog: &DiskWatchdog) {
    if !world::simulated() {
        return;
    }
    let (engine, work, watchdog) = (engine.clone(), work.clone(), watchdog.clone());
    tokio::spawn(async move {
        while !engine.stopped() {
            let syncing = watchdog.begin("sync", Path::new("the simulated disk"));
            // A thread has looked at the space and is busy with the disk when others are refused: they get their answers first.
            let half = world::current().map_or(Duration::ZERO, |w| w.disk_delay()) / 2;
            let sync = async {
                tokio::time::sleep(half).await;
                engine.look();
                tokio::time::sleep(half).await;
            };
            watchdog.time_probe(sync).await;
            drop(syncing);
            engine.step();
            let _turn = tokio::time::timeout(TURN, work.notified()).await;
        }
    });
}
