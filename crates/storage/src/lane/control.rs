//! The control file of a lane and its replacement on disk.

use std::path::PathBuf;

use tidemill_runtime::io::{Disk, DurableError, replace_durably};

use super::spare_blocks::with_spare_blocks;
use crate::format::control::{Control, NAME};

#[derive(Debug)]
pub(crate) struct ControlFile {
    dir: PathBuf,
    path: PathBuf,
    /// As it is on disk, but for `next_number`, which may be ahead.
    pub(crate) now: Control,
}

impl ControlFile {
    pub(crate) fn new(dir: &std::path::Path, now: Control) -> Self {
        Self { dir: dir.to_path_buf(), path: dir.join(NAME), now }
    }

    pub(crate) fn path(&self) -> &std::path::Path {
        &self.path
    }

    /// Gives a number away. It needs no write: a number that was used is in a file name, in the list or in a deletion.
    pub(crate) fn allocate(&mut self) -> u32 {
        let n = self.now.next_number;
        self.now.next_number += 1;
        n
    }

    /// Makes a change durable.
    ///
    /// # Errors
    /// `Untouched`: nothing changed. `Unknown`: the engine must stop (R17).
    pub(crate) fn change(
        &mut self,
        disk: &dyn Disk,
        change: impl FnOnce(&mut Control),
    ) -> Result<(), DurableError> {
        let mut new = self.now.clone();
        change(&mut new);
        let bytes = new.encode();
        with_spare_blocks(disk, &self.dir, None, || replace_durably(disk, &self.path, &bytes))?;
        self.now = new;
        Ok(())
    }
}
