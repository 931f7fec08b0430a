//! Reads the data directory of a stopped member, and writes nothing to it.

use std::{
    fs::{File, TryLockError},
    io,
    path::Path,
};

use tidemill_runtime::io::{Disk, RealDisk};
use tidemill_types::ErrorCode;

use super::{Survivor, SurvivorError, replay};
use crate::{MetaStartError, identity, log, machine};

/// Whether `dir` is the data directory of a quorum member, even a damaged one.
#[must_use]
pub fn is_member_directory(dir: &Path) -> bool {
    (dir.join("log").is_dir() && dir.join("snapshot").is_dir()) || dir.join("vote").is_file()
}

/// Reads a backup from the data directory of a stopped member. The member cannot start meanwhile.
///
/// # Errors
/// The member is running, or the directory is empty, damaged or not that of a member.
pub fn read_stopped(dir: &Path) -> Result<Survivor, SurvivorError> {
    RealDisk.list(dir).map_err(|e| MetaStartError::io("listing", dir, e))?;
    if !is_member_directory(dir) {
        let why = format!(
            "{} is not the data directory of a quorum member, which contains `identity`, `log` and `snapshot`",
            dir.display()
        );
        return Err(SurvivorError::new(ErrorCode::BadDirectory, why));
    }
    let _lock = lock_shared(dir)?;
    read(&RealDisk, dir)
}

/// A shared lock needs no write access, unlike the member's own. A copy of the directory may lack the file.
fn lock_shared(dir: &Path) -> Result<Option<File>, SurvivorError> {
    let path = dir.join("LOCK");
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(MetaStartError::io("opening", path, e).into()),
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => {
            Err(SurvivorError::new(ErrorCode::Conflict, format!("a running member uses {}", dir.display())))
        }
        Err(TryLockError::Error(e)) => Err(MetaStartError::io("locking", path, e).into()),
    }
}

fn read(disk: &dyn Disk, dir: &Path) -> Result<Survivor, SurvivorError> {
    let identity = identity::read(disk, dir)?
        .ok_or_else(|| MetaStartError::corrupt(&dir.join("identity"), dir, "it is missing"))?;
    let (state, applied) = machine::read_newest_snapshot(disk, dir)?;
    let stored = log::read_stored(disk, dir, identity.node())?;
    if stored.purged.map(|id| id.index) > applied.map(|id| id.index) {
        let why = format!("{} lacks the snapshot that its log continues", dir.display());
        return Err(SurvivorError::new(ErrorCode::Corrupt, why));
    }
    let survivor = replay(state, applied, stored.committed, &stored.entries).map_err(|e| match e.code {
        // Unlike a running member, a directory does not get its data by waiting.
        ErrorCode::NotReady => SurvivorError::new(ErrorCode::BadDirectory, e.why),
        _ => e,
    })?;
    match identity.cluster.zip(survivor.state.cluster()) {
        Some((identity, state)) if identity != state => {
            Err(MetaStartError::MixedUp { identity, state }.into())
        }
        _ => Ok(survivor),
    }
}

impl From<MetaStartError> for SurvivorError {
    fn from(error: MetaStartError) -> Self {
        let why = match &error {
            // Its own text advises emptying the member.
            MetaStartError::Corrupt { path, offset, why, .. } => {
                format!("{} is damaged at byte {offset}: {why}", path.display())
            }
            other => other.to_string(),
        };
        Self::new(error.code(), why)
    }
}
