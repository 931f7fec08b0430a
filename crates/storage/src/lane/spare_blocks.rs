//! Frees a few preallocated blocks when another program has taken the last free one.
//!
//! Cookies and control files are replaced through a second copy, so a lane cannot start, open a segment or delete one without a
//! free block. The reserve file and the unused end of an unsealed segment have some to give.

use std::{
    io,
    path::{Path, PathBuf},
};

use tidemill_runtime::io::{Disk, DurableError, OpenMode};

use super::reserve;
use crate::format::BLOCK;

/// The first retry frees this many bytes, and each further one twice as many.
const FIRST_STEP: u64 = 2 * BLOCK;
/// If a write fails with this many bytes free, more will not help.
const ENOUGH: u64 = 4 << 20;

/// A file whose bytes after `used` may be cut off.
#[derive(Debug)]
pub(crate) struct Donor {
    pub(crate) path: PathBuf,
    pub(crate) used: u64,
}

impl Donor {
    /// Shortens the file by up to `bytes`, and returns whether it had any to give.
    fn give(&self, disk: &dyn Disk, bytes: u64) -> io::Result<bool> {
        let file = match disk.open(&self.path, OpenMode::ReadWrite) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            opened => opened?,
        };
        let len = file.len()?;
        let shorter = len.saturating_sub(bytes).max(self.used);
        if shorter >= len {
            return Ok(false);
        }
        file.set_len(shorter)?;
        // Some file systems reuse blocks only once that is durable.
        file.sync_data()?;
        Ok(true)
    }
}

/// Runs `write`. While that fails for lack of space, it shortens `first` or else the reserve file in `dir`, and retries.
///
/// A running lane must hold the lock of its control file, so that the reserve is not written to as a segment meanwhile.
pub(crate) fn with_spare_blocks(
    disk: &dyn Disk,
    dir: &Path,
    first: Option<&Donor>,
    mut write: impl FnMut() -> Result<(), DurableError>,
) -> Result<(), DurableError> {
    let mut step = FIRST_STEP;
    loop {
        let error = match write() {
            Err(DurableError::Untouched(error)) if error.kind() == io::ErrorKind::StorageFull => error,
            done => return done,
        };
        let reserve = Donor { path: dir.join(reserve::NAME), used: 0 };
        let give = |donor: &Donor| donor.give(disk, step).map_err(DurableError::Untouched);
        let may_help = step <= ENOUGH && disk.space(dir).is_ok_and(|space| space.free < ENOUGH);
        if !(may_help && (first.map_or(Ok(false), give)? || give(&reserve)?)) {
            return Err(DurableError::Untouched(error));
        }
        tracing::warn!(bytes = step, dir = %dir.display(), "the disk has no free block; using reserved space");
        step *= 2;
    }
}
