//! A release's archive in a temporary folder.

use std::{
    fs::File,
    io::read_to_string,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use anyhow::Result;
use flate2::read::GzDecoder;
use serde_json::Value;
use tidemill_e2e::{Cluster, Options};

use super::{archive::unpack, data};

/// The unpacked `data.tar.gz`. It must outlive the clusters that it starts.
pub(super) struct Unpacked {
    root: tempfile::TempDir,
    /// The data directory names its members' ports, so tests that use the same release take turns.
    _lock: File,
}

impl Unpacked {
    pub(super) fn new(release: &Path) -> Result<Self> {
        let archive = File::open(release.join("data.tar.gz"))?;
        archive.lock()?;
        let root = tempfile::tempdir()?;
        unpack(&archive, root.path())?;
        Ok(Self { root, _lock: archive })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Starts the release's cluster with further arguments for `tidemill up`. Its bucket is the folder `bucket`, if that exists.
    pub(super) fn start(&self, args: &[&str]) -> Result<Cluster> {
        let bucket = self.path("bucket");
        // The cluster has moved here from where it was recorded.
        if bucket.join("writer").exists() {
            std::fs::remove_file(bucket.join("writer"))?;
        }
        let offload = bucket.is_dir().then(|| format!("broker.offload={}", bucket.display()));
        // Taking over 200 partitions on a busy machine can outlast the default session, and would then start again and again.
        // The start waits this long for the session of the recorded broker to expire.
        let fixed = ["meta.session-ttl-ms=12000", data::KEEP_OFFSETS].map(str::to_owned);
        let set = offload.into_iter().chain(fixed).collect();
        let link = |own: &Path| Ok(symlink(self.path("data"), own.join("data"))?);
        Cluster::with_data_and_args(Options { set, ..data::options() }, args, link)
    }
}

/// The values in a compressed file of JSON lines.
pub(super) fn recorded(release: &Path, name: &str) -> Result<Vec<Value>> {
    data::json_lines(&read_to_string(GzDecoder::new(File::open(release.join(name))?))?)
}
