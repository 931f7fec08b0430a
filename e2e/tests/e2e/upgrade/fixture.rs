//! The data directories in `e2e/fixtures`, one for each feature level.

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use serde_json::Value;
use tidemill_e2e::{Options, security::SecureCluster};

use super::{archive, data, set::Set};

/// A fixture has the same objects twice, usually with these prefixes. One set is in the snapshot of the metadata, and the other only
/// in the log after it.
pub(super) const IN_SNAPSHOT: &str = "in-snapshot";
pub(super) const IN_LOG: &str = "in-log";
/// A fixture's part of the data directory. Certificates expire, so they are not in it.
const STORED: [&str; 3] = ["meta-0", "bookie-0", "up.json"];

/// The fixture of a feature level.
#[derive(Clone, Copy)]
pub(super) struct Fixture {
    pub(super) level: u32,
    /// The prefixes of the set in the snapshot, and of the set in the log.
    pub(super) prefixes: [&'static str; 2],
    /// Texts that the snapshot of the metadata contains.
    pub(super) in_snapshot: &'static [&'static str],
    /// A text of the second set, which the snapshot does not contain.
    pub(super) only_in_log: &'static str,
}

impl Fixture {
    pub(super) const fn new(level: u32, in_snapshot: &'static [&'static str]) -> Self {
        Self { level, prefixes: [IN_SNAPSHOT, IN_LOG], in_snapshot, only_in_log: IN_LOG }
    }

    pub(super) fn path(self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("fixtures/level-{}.tar.gz", self.level))
    }

    pub(super) fn check_absent(self) -> Result<()> {
        ensure!(!self.path().exists(), "{} exists", self.path().display());
        Ok(())
    }

    /// Checks that the snapshot of the metadata in the directory `data` has the first set, and not the second.
    pub(super) fn check_snapshot(self, data: &Path) -> Result<()> {
        for text in self.in_snapshot {
            ensure!(is_in_a_snapshot(data, text)?, "{text} is not in the snapshot");
        }
        ensure!(!is_in_a_snapshot(data, self.only_in_log)?, "{} is in the snapshot", self.only_in_log);
        Ok(())
    }

    pub(super) fn unpack(self, folder: &Path) -> Result<()> {
        archive::unpack(&File::open(self.path())?, folder)
    }

    /// A stopped cluster with the fixture's data, and with new certificates and ports.
    pub(super) fn open(self, options: Options) -> Result<SecureCluster> {
        let bookies = (0..options.bookies).map(|n| format!("bookie-{n}"));
        let mut secure = SecureCluster::start(options)?;
        secure.cluster.kill_all()?;
        let data = secure.cluster.data();
        for member in bookies.chain(["meta-0".to_owned()]) {
            fs::remove_dir_all(data.join(member))?;
        }
        // Tests that run at the same time can have the same recorded ports, so each keeps those that it has just chosen.
        let layout = data.join("up.json");
        let mut own: Value = serde_json::from_slice(&fs::read(&layout)?)?;
        self.unpack(&data)?;
        let mut recorded: Value = serde_json::from_slice(&fs::read(&layout)?)?;
        recorded["ports"] = own["ports"].take();
        fs::write(&layout, recorded.to_string())?;
        self.check_snapshot(&data)?;
        Ok(secure)
    }

    /// A running cluster with the fixture's data.
    pub(super) fn start(self, options: Options) -> Result<SecureCluster> {
        let mut secure = self.open(options)?;
        secure.cluster.up()?;
        Ok(secure)
    }

    /// Both sets of objects in a cluster with the fixture's data.
    pub(super) fn sets(self, secure: &SecureCluster) -> [Set<'_>; 2] {
        self.prefixes.map(|prefix| Set { secure, prefix })
    }

    /// Writes the fixture from the data directory of a stopped cluster, with the further `entries` of that directory.
    pub(super) fn write(self, data: &Path, entries: &[&str]) -> Result<()> {
        self.check_snapshot(data)?;
        archive::pack(&self.path(), data, &[&STORED[..], entries].concat())
    }
}

/// A cluster with a small data directory.
pub(super) fn options() -> Options {
    let set =
        ["broker.internal-partitions=1", "bookie.segment-bytes=32MiB", "bookie.disk-reserve-bytes=1MiB"];
    Options { bookies: 1, set: set.map(str::to_owned).to_vec(), ..data::options() }
}

/// [`options`] with further values for `--set`.
pub(super) fn options_with(settings: impl IntoIterator<Item = String>) -> Options {
    Options { set: options().set.into_iter().chain(settings).collect(), ..options() }
}

pub(super) fn options_with_amqp(amqp: SocketAddr) -> Options {
    options_with([format!("broker.amqp-listen={amqp}")])
}

pub(super) fn is_in_a_snapshot(data: &Path, name: &str) -> Result<bool> {
    for entry in fs::read_dir(data.join("meta-0/snapshot"))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "snap")
            // A running member may just have replaced the file.
            && let Ok(bytes) = fs::read(path)
            && bytes.windows(name.len()).any(|part| part == name.as_bytes())
        {
            return Ok(true);
        }
    }
    Ok(false)
}
