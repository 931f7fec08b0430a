//! Notices a disk operation that does not return.
//!
//! The watchdog counts seconds itself instead of reading a clock. An operation therefore costs no clock reading, and time in which the
//! whole process was frozen is not held against the disk.

mod stalls;
#[cfg(test)]
mod tests;
mod watched;

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_types::disk::DiskCondition;
use tokio::time::Instant;

use self::{
    stalls::{STALL_SECONDS, Stalls},
    watched::WatchedDisk,
};
use super::{Disk, OpenMode};
use crate::{Health, Supervisor, work, world};

/// How often each data directory is synced, so that an idle member notices a hung disk too.
const PROBE_EVERY: Duration = Duration::from_secs(5);

/// Watches all disks of one member. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct DiskWatchdog {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// Seconds since the start.
    now: u64,
    next_id: u64,
    /// Oldest first. Each one blocks a thread, so there are few.
    running: Vec<Running>,
    stalls: Stalls,
    /// One in each data directory.
    lock_files: Vec<PathBuf>,
    /// The start of the probe that is running, and how long the one before it took.
    probing_since: Option<Instant>,
    last_probe: Option<Duration>,
}

#[derive(Debug)]
struct Running {
    id: u64,
    since: u64,
    kind: &'static str,
    path: Arc<Path>,
}

impl State {
    fn waited(&self) -> u64 {
        // An operation may have begun just before the second that followed it.
        self.running.first().map_or(0, |oldest| (self.now - oldest.since).saturating_sub(1))
    }
}

/// An operation on a disk, which ends when this is dropped.
#[derive(Debug)]
#[must_use = "the operation ends when this is dropped"]
pub struct Operation<'a> {
    watchdog: &'a DiskWatchdog,
    id: u64,
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        self.watchdog.state.lock().running.retain(|running| running.id != self.id);
    }
}

impl DiskWatchdog {
    /// The same disk, with all operations on it and on its files watched.
    #[must_use]
    pub fn watch(&self, disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        Arc::new(WatchedDisk { disk, watchdog: self.clone() })
    }

    /// Watches an operation, such as a `sync`. A watched disk calls this itself, and a simulation around the delay of its disk.
    pub fn begin(&self, kind: &'static str, path: &Path) -> Operation<'_> {
        self.begin_shared(kind, path.into())
    }

    fn begin_shared(&self, kind: &'static str, path: Arc<Path>) -> Operation<'_> {
        let mut state = self.state.lock();
        let (id, since) = (state.next_id, state.now);
        state.next_id += 1;
        state.running.push(Running { id, since, kind, path });
        Operation { watchdog: self, id }
    }

    /// The condition of the worst disk.
    #[must_use]
    pub fn condition(&self) -> DiskCondition {
        self.state.lock().stalls.condition()
    }

    /// How long the last probe took to sync the disks, or the running one if that is longer. `None` before the first.
    #[must_use]
    pub fn sync_time(&self) -> Option<Duration> {
        let state = self.state.lock();
        state.last_probe.max(state.probing_since.map(|since| since.elapsed()))
    }

    /// Runs a probe, and keeps its duration for [`Self::sync_time`]. A simulation calls this around the delay of its disk.
    pub async fn time_probe<T>(&self, probe: impl Future<Output = T>) -> T {
        let began = Instant::now();
        self.state.lock().probing_since = Some(began);
        let result = probe.await;
        let mut state = self.state.lock();
        (state.probing_since, state.last_probe) = (None, Some(began.elapsed()));
        result
    }

    /// The name, the help and the value of each gauge.
    #[must_use]
    pub fn gauges(&self) -> [(&'static str, &'static str, u64); 2] {
        let state = self.state.lock();
        let is_sick = state.stalls.condition().is_sick();
        [
            ("disk_stalled", "1 from the stall of a disk until it has recovered", u64::from(is_sick)),
            ("disk_wait_seconds", "Age of the oldest disk operation that has not returned", state.waited()),
        ]
    }

    /// Runs until `supervisor` stops. While a disk is stalled, the process is not ready because of `health_key`. `disk` is the result
    /// of [`Self::watch`].
    pub fn start(&self, disk: Arc<dyn Disk>, supervisor: &Supervisor, health_key: String) {
        let (this, health, stop) = (self.clone(), supervisor.health().clone(), supervisor.token().clone());
        supervisor.spawn("disk watchdog", async move {
            while stop.run_until_cancelled(tokio::time::sleep(Duration::from_secs(1))).await.is_some() {
                this.tick(&health, &health_key);
            }
            health.has(&health_key);
        });
        // A simulated disk returns at once.
        if !world::simulated() {
            supervisor.spawn_until_stop("disk probe", self.clone().probe(disk));
        }
    }

    /// Counts one second.
    fn tick(&self, health: &Health, key: &str) {
        let mut state = self.state.lock();
        state.now += 1;
        let (was_sick, waited, now) = (state.stalls.condition().is_sick(), state.waited(), state.now);
        state.stalls.step(waited, now);
        let condition = state.stalls.condition();
        let oldest = state.running.first().map(|oldest| (oldest.kind, oldest.path.clone()));
        drop(state);
        match (condition, oldest) {
            (DiskCondition::Stalled, Some((kind, path))) => {
                let path = path.display();
                if !was_sick {
                    tracing::warn!(%path, "a disk has stalled: a {kind} has not returned for {STALL_SECONDS} seconds");
                }
                health.waits_for(key, &format!("the disk has stalled: a {kind} of {path} does not return"));
            }
            (DiskCondition::Stalled | DiskCondition::Recovering, _) => {
                health.waits_for(key, "the disk has stalled recently; waiting until it keeps responding");
            }
            (DiskCondition::Working | DiskCondition::Slow, _) => health.has(key),
        }
    }

    /// Syncs the lock files. They hold no data, so this writes nothing, and cannot hide the failed sync of another file (R17).
    async fn probe(self, disk: Arc<dyn Disk>) {
        let mut was_failing = false;
        loop {
            tokio::time::sleep(PROBE_EVERY).await;
            let (disk, paths) = (disk.clone(), self.state.lock().lock_files.clone());
            let synced = self.time_probe(work::blocking(move || sync_all(&*disk, &paths))).await;
            let error = synced.unwrap_or_else(|error| Err(io::Error::other(error))).err();
            if let Some(error) = &error
                && !was_failing
            {
                tracing::warn!(%error, "cannot check whether the disk responds; will retry");
            }
            was_failing = error.is_some();
        }
    }
}

fn sync_all(disk: &dyn Disk, paths: &[PathBuf]) -> io::Result<()> {
    let mut result = Ok(());
    for path in paths {
        match disk.open(path, OpenMode::Read).and_then(|file| file.sync_data()) {
            // A lock file that is gone says nothing about the disk.
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                result = Err(io::Error::new(error.kind(), format!("{}: {error}", path.display())));
            }
            _ => {}
        }
    }
    result
}
