//! Records and unpacks the data directories in `e2e/fixtures`, one for each feature level.

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use flate2::read::GzDecoder;
use tidemill_e2e::{Options, security::SecureCluster};
use tokio::runtime::Runtime;

use super::{LIMIT, data, wait_until};

/// A fixture has the same objects twice, with these prefixes. One set is in the snapshot of the metadata, and the other only in the
/// log after it.
pub(super) const IN_SNAPSHOT: &str = "in-snapshot";
pub(super) const IN_LOG: &str = "in-log";
/// A fixture's part of the data directory. Certificates expire, so they are not in it.
const STORED: [&str; 3] = ["meta-0", "bookie-0", "up.json"];

/// The fixture of this feature level.
#[derive(Clone, Copy)]
pub(super) struct Fixture(pub(super) u32);

impl Fixture {
    fn path(self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("fixtures/level-{}.tar.gz", self.0))
    }

    pub(super) fn check_absent(self) -> Result<()> {
        ensure!(!self.path().exists(), "{} exists", self.path().display());
        Ok(())
    }

    pub(super) fn unpack(self, folder: &Path) -> Result<()> {
        Ok(tar::Archive::new(GzDecoder::new(File::open(self.path())?)).unpack(folder)?)
    }

    /// A stopped cluster with the fixture's data, and with new certificates.
    pub(super) fn open_secure(self, options: Options) -> Result<SecureCluster> {
        let bookies = (0..options.bookies).map(|n| format!("bookie-{n}"));
        let mut secure = SecureCluster::start(options)?;
        secure.cluster.kill_all()?;
        let data = secure.cluster.data();
        for member in bookies.chain(["meta-0".to_owned()]) {
            fs::remove_dir_all(data.join(member))?;
        }
        self.unpack(&data)?;
        Ok(secure)
    }

    /// Writes the fixture from the data directory of a stopped cluster, with the further `entries` of that directory.
    pub(super) fn record(self, data: &Path, entries: &[&str]) -> Result<()> {
        self.archive(data, &[&STORED[..], entries].concat())
    }

    /// Writes the fixture from exactly these entries of a folder. It needs GNU tar.
    pub(super) fn archive(self, folder: &Path, entries: &[&str]) -> Result<()> {
        let mut tar = Command::new("tar");
        tar.args(["--sparse", "--sort=name", "--owner=0", "--group=0", "-czf"]).arg(self.path());
        tidemill_e2e::run(tar.arg("-C").arg(folder).args(entries), b"", LIMIT)?.ok().map(drop)
    }
}

/// A cluster with a small data directory.
pub(super) fn options() -> Options {
    let set =
        ["broker.internal-partitions=1", "bookie.segment-bytes=32MiB", "bookie.disk-reserve-bytes=1MiB"];
    Options { bookies: 1, set: set.map(str::to_owned).to_vec(), ..data::options() }
}

/// [`options`] with further values for `--set`.
pub(super) fn options_with(settings: impl IntoIterator<Item = String>, snapshot_often: bool) -> Options {
    let often = snapshot_often.then(|| "meta.snapshot-every=10".to_owned());
    Options { set: options().set.into_iter().chain(settings).chain(often).collect(), ..options() }
}

pub(super) fn options_with_amqp(amqp: SocketAddr, snapshot_often: bool) -> Options {
    options_with([format!("broker.amqp-listen={amqp}")], snapshot_often)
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

/// Checks that the snapshot of the metadata has all these texts, and nothing of the second set.
pub(super) fn check_first_set_is_in_snapshot<'a>(
    data: &Path,
    texts: impl IntoIterator<Item = &'a str>,
) -> Result<()> {
    for text in texts {
        ensure!(is_in_a_snapshot(data, text)?, "{text} is not in the snapshot");
    }
    ensure!(!is_in_a_snapshot(data, IN_LOG)?, "{IN_LOG} is in the snapshot");
    Ok(())
}

/// Returns once a snapshot of the metadata has every earlier change. Each new credential of the user `marker` is a log entry.
pub(super) fn force_snapshot(secure: &SecureCluster, runtime: &Runtime, marker: &str) -> Result<()> {
    wait_until("a snapshot of the metadata", || {
        runtime.block_on(secure.user(marker, &[]))?;
        is_in_a_snapshot(&secure.cluster.data(), marker)
    })
}
