//! Records the two sets of a fixture: the first before a snapshot of the metadata, and the second after it.

use anyhow::Result;
use tidemill_e2e::{Cluster, Options, security::SecureCluster};
use tokio::runtime::Runtime;

use super::{
    fixture::{Fixture, is_in_a_snapshot},
    set::Set,
    wait_until,
};

const SNAPSHOT_OFTEN: &str = "meta.snapshot-every=10";

/// A running cluster whose data becomes a fixture.
pub(super) struct Recording {
    pub(super) secure: SecureCluster,
    pub(super) runtime: Runtime,
    fixture: Fixture,
    /// The prefix of the set that is being recorded.
    prefix: &'static str,
}

impl Recording {
    /// Begins the first set. `secure` must have been started with [`snapshot_often`].
    pub(super) fn new(fixture: Fixture, secure: SecureCluster) -> Result<Self> {
        fixture.check_absent()?;
        Ok(Self { secure, runtime: Runtime::new()?, fixture, prefix: fixture.prefixes[0] })
    }

    /// Begins the first set on an empty cluster.
    pub(super) fn start(fixture: Fixture, options: Options) -> Result<Self> {
        Self::new(fixture, SecureCluster::start(snapshot_often(options))?)
    }

    /// The set that is being recorded.
    pub(super) fn set(&self) -> Set<'_> {
        Set { secure: &self.secure, prefix: self.prefix }
    }

    /// Begins the second set: forces a snapshot, ends the cluster with `end`, and starts it again without frequent snapshots.
    pub(super) fn restart(&mut self, end: fn(&mut Cluster) -> Result<()>) -> Result<()> {
        // The marker is new also in a fixture that continues an earlier one.
        force_snapshot(&self.secure, &self.runtime, &format!("last-of-level-{}", self.fixture.level))?;
        let cluster = &mut self.secure.cluster;
        end(cluster)?;
        cluster.options_mut().set.retain(|setting| setting != SNAPSHOT_OFTEN);
        self.prefix = self.fixture.prefixes[1];
        cluster.up()
    }

    /// Kills the cluster, and writes the fixture with the further `entries` of its data directory.
    pub(super) fn finish(mut self, entries: &[&str]) -> Result<()> {
        self.secure.cluster.kill_all()?;
        self.fixture.write(&self.secure.cluster.data(), entries)
    }
}

pub(super) fn snapshot_often(mut options: Options) -> Options {
    options.set.push(SNAPSHOT_OFTEN.to_owned());
    options
}

/// Returns once a snapshot of the metadata has every earlier change. Each new credential of the user `marker` is a log entry.
pub(super) fn force_snapshot(secure: &SecureCluster, runtime: &Runtime, marker: &str) -> Result<()> {
    wait_until("a snapshot of the metadata", || {
        runtime.block_on(secure.user(marker, &[]))?;
        is_in_a_snapshot(&secure.cluster.data(), marker)
    })
}
