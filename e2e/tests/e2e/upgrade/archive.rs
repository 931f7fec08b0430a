//! The `.tar.gz` files in which fixtures and releases keep their data directories.

use std::{fs::File, path::Path, process::Command};

use anyhow::Result;
use flate2::read::GzDecoder;

use super::LIMIT;

/// Writes these entries of `folder` to `archive`. It needs GNU tar, because segments are preallocated and mostly empty.
pub(super) fn pack(archive: &Path, folder: &Path, entries: &[&str]) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--sparse", "--sort=name", "--owner=0", "--group=0", "-czf"]).arg(archive);
    tidemill_e2e::run(tar.arg("-C").arg(folder).args(entries), b"", LIMIT)?.ok().map(drop)
}

pub(super) fn unpack(archive: &File, folder: &Path) -> Result<()> {
    Ok(tar::Archive::new(GzDecoder::new(archive)).unpack(folder)?)
}
