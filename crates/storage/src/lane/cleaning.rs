//! The room that a lane gives to the cleaner, which has to copy a segment before it can free one.
//!
//! A writable lane gives its free space. A full one also gives its reserve and the unused end of its active segment, and segments
//! are kept small enough to be copied there.

use std::{io, path::Path, sync::Arc};

use tidemill_runtime::io::{File, Space};

use super::{
    core::Core,
    reserve::{Need, margin},
    roll::RollError,
};
use crate::{format::BLOCK, rewrite::Stop, shared::Shared};

/// A segment may take one part in this many of its disk. That is less than the 2% which no write uses.
const SEGMENT_SHARE: u64 = 64;
/// An upper bound of what a segment takes in the control file, in bytes.
const LISTED_BYTES: u64 = 32;

impl Core {
    /// The size of the largest segment that this disk can still copy when it is full.
    pub(crate) fn largest_segment_bytes(&self, shared: &Shared) -> u64 {
        let share = shared.disk.space(&self.lane.dir).map_or(u64::MAX, |space| space.total / SEGMENT_SHARE);
        (share.max(self.whole_reserve(shared)) / BLOCK * BLOCK).min(shared.config.segment_bytes)
    }

    /// The most bytes that [`Self::copy_file`] can provide.
    pub(crate) fn copy_room(&self, shared: &Shared) -> u64 {
        let Ok(space) = shared.disk.space(&self.lane.dir) else { return u64::MAX };
        if !self.is_short_of_space() {
            return space.free.saturating_sub(margin(shared));
        }
        (space.free + self.reserve + self.open_bytes()).saturating_sub(self.listing_bytes())
    }

    /// What has to stay free beside a copy, so that the control file can list it.
    fn listing_bytes(&self) -> u64 {
        2 * BLOCK + self.lane.segments.read().len() as u64 * LISTED_BYTES
    }

    /// Creates the file of a rewritten segment. [`Self::has_cleaned`] must follow.
    pub(crate) fn copy_file(&mut self, shared: &Shared, path: &Path, size: u64) -> io::Result<Arc<dyn File>> {
        let (dir, needed) = (self.lane.dir.clone(), size + self.listing_bytes());
        let lacks_room = || shared.disk.space(&dir).is_ok_and(|space| space.free < needed);
        if self.is_short_of_space() && lacks_room() {
            if self.copy_room(shared) < size {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.give_up_reserve(shared)?;
            if lacks_room() {
                self.seal_for_room(shared)?;
            }
        }
        let file = shared.disk.create(path, size)?;
        if !self.is_short_of_space() {
            self.copy_bytes = size;
        }
        Ok(file)
    }

    /// Sealing cuts off the unused end of the active segment. The next write opens another one.
    fn seal_for_room(&mut self, shared: &Shared) -> io::Result<()> {
        if self.stopped {
            return Err(io::Error::other("the bookie is stopping"));
        }
        let discarded = self.discard_next_segment(shared).map_err(RollError::Fatal);
        discarded.and_then(|()| self.seal(shared, |_| {})).map_err(|error| match error {
            RollError::Stalled => io::Error::other("the active segment cannot be sealed"),
            RollError::Fatal(poison) => io::Error::other(poison.why),
        })
    }

    /// The space without the cleaner's copy, which frees more than it takes. Otherwise cleaning would stop writes.
    pub(super) fn without_copy(&self, space: Space) -> Space {
        Space { free: (space.free + self.copy_bytes).min(space.total), ..space }
    }

    /// Rolls, so that the newest sealed segment can be cleaned, and the active one after the next roll (R21).
    pub(crate) fn release_newest(&mut self, shared: &Shared) -> Result<(), Stop> {
        if self.stopped || shared.poisoned().is_some() {
            return Err(Stop::Kept);
        }
        let was_open = self.active.is_some();
        match self.roll(shared, Need::Urgent) {
            Ok(()) => Ok(()),
            // The seal has released a segment, although there is no room for another one yet.
            Err(RollError::Stalled) if was_open && self.active.is_none() => Ok(()),
            Err(RollError::Stalled) => Err(Stop::Kept),
            Err(RollError::Fatal(poison)) => Err(Stop::Fatal(poison)),
        }
    }

    /// Ends a step of the cleaner. The reserve and writes get the freed space at once, and the next step gets current figures.
    pub(crate) fn has_cleaned(&mut self, shared: &Shared) {
        self.copy_bytes = 0;
        if !self.stopped && shared.poisoned().is_none() {
            self.look_at_space(shared, shared.config.clock.boottime());
        }
    }
}
