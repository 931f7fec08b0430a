//! Replaces files that can hold secrets.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

/// Only the owner can read the file.
pub const PRIVATE: u32 = 0o600;
/// Everybody can read the file.
pub const PUBLIC: u32 = 0o644;

/// Writes and syncs a temporary file, and then renames it. The file never exists with wider permissions than `mode`.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        return Err(io::Error::other("it is not a regular file"));
    }
    let temp = path.with_added_extension(format!("{}.tmp", std::process::id()));
    // In a container, an earlier process can have had the same id.
    if temp.exists() {
        fs::remove_file(&temp)?;
    }
    let mut file = File::options().write(true).create_new(true).mode(mode).open(&temp)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&temp, path));
    if written.is_err() {
        // The first error is the one to report.
        drop(fs::remove_file(&temp));
    }
    written?;
    File::open(std::path::absolute(path)?.parent().unwrap_or(path))?.sync_all()
}
