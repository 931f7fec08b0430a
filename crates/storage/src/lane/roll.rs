//! From one segment to the next: seal the old one, only then open the new one, so that at most the last one has no footer (R18).

use std::{
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use tidemill_runtime::io::DurableError;
use uuid::Uuid;

use super::{
    core::{ActiveSegment, Core},
    early_roll::EarlyRoll,
    next_segment::{CreateError, NewSegment},
    reserve::Need,
    runway::Runway,
};
use crate::{
    counters::add,
    error::Poison,
    format::{
        BLOCK, block_up,
        control::{Control, Listed, segment_name},
        group::GROUP_HEAD,
        header::SegmentHeader,
        index::{ROWS_PER_PAGE, RUN},
    },
    rewrite::unlink,
    segment::Segment,
    shared::Shared,
};

/// Why there is no segment to write to.
#[derive(Debug)]
pub(crate) enum RollError {
    /// No room, or a write failed; tried again later. Nothing is lost.
    Stalled,
    /// A sync failed (R17).
    Fatal(Poison),
}

impl From<Poison> for RollError {
    fn from(p: Poison) -> Self {
        Self::Fatal(p)
    }
}

/// Bytes of a new segment: less than `most` by up to a quarter of what that has above 128 MiB, drawn from its uuid.
///
/// A roll takes several syncs. The bookies of an ensemble get the same bytes, and with equal segments all would roll at the same entry; while
/// only one does, the others make the ack quorum.
pub(super) fn staggered(most: u64, uuid: Uuid) -> u64 {
    let blocks = most.saturating_sub(128 << 20) / 4 / BLOCK;
    most - uuid.as_u64_pair().1 % (blocks + 1) * BLOCK
}

impl Core {
    /// Bytes that index, directory, checkpoint and footer of the active segment take, with `more` further records.
    pub(super) fn index_bytes(&self, rows: u64, more: u64) -> u64 {
        (rows + more).div_ceil(u64::from(ROWS_PER_PAGE)) * BLOCK
            + (self.touched.len() as u64 + more) * RUN as u64
            + 3 * BLOCK
    }

    /// Makes sure that a group of about `bytes` with `records` records fits into the active segment, with room for its index.
    pub(super) fn make_room(
        &mut self,
        shared: &Shared,
        bytes: u64,
        records: u64,
        need: Need,
    ) -> Result<(), RollError> {
        if let Some(a) = &self.active {
            let group = block_up(GROUP_HEAD as u64 + bytes);
            let index = self.index_bytes(a.rows, records);
            // A group that would not even fit into an empty segment goes into an empty one and makes it longer.
            let empty = !a.is_reserve && a.rows == 0 && a.data_end <= 4 * BLOCK;
            let fits = empty || a.data_end + group + index <= a.segment.len.load(Ordering::Relaxed);
            let open_to = match need {
                Need::Plain => !a.is_reserve && !a.is_full,
                Need::Essential => !a.is_reserve,
                Need::Urgent => true,
            };
            let (must_seal, has_room) = (a.must_seal, !a.must_seal && fits && open_to);
            if has_room && !self.is_early_roll_due() {
                return Ok(());
            }
            self.discard_next_segment_if_short(shared)?;
            if has_room {
                return if self.is_early_roll_due() { self.roll(shared, need) } else { Ok(()) };
            }
            // What is left in it stays for what must get through: it is sealed when there is another one to go on in.
            if !must_seal && need != Need::Urgent && !self.room_for_segment(shared, need) {
                if let Some(a) = &mut self.active {
                    a.is_full = true;
                }
                let error = io::Error::from(io::ErrorKind::StorageFull);
                return Err(self.stall(shared, "no room for another segment", &error));
            }
        }
        self.roll(shared, need)
    }

    /// Seals the active segment, if any, and opens a new one.
    pub(crate) fn roll(&mut self, shared: &Shared, need: Need) -> Result<(), RollError> {
        let (new, open_to) = match self.take_next_segment(shared)? {
            Some(new) => {
                self.seal_and_list(shared, &new)?;
                add(&shared.counters.prepared_rolls, 1);
                (new, Need::Plain)
            }
            None => {
                self.seal(shared, |_| {})?;
                self.create_segment(shared, need)?
            }
        };
        let first_group = new.header.first_group;
        self.next_group = first_group;
        let stale = new.stale;
        add(&shared.counters.reused_segments, u64::from(stale.is_some()));
        let segment = self.adopt(shared, new);
        let is_reserve = open_to == Need::Urgent;
        self.lane.segments.write().insert(segment.number, Arc::clone(&segment));
        self.active = Some(ActiveSegment {
            segment,
            data_end: BLOCK,
            last_group: first_group - 1,
            rows: 0,
            must_seal: false,
            is_reserve,
            is_full: open_to == Need::Essential,
            runway: Runway::written_up_to(stale.map_or(0, |stale| stale.end)),
            stale,
            early: EarlyRoll::default(),
        });
        if is_reserve {
            self.keep_reserve(shared);
        }
        Ok(())
    }

    /// A stall for want of room makes the lane full; other errors are tried again with the next operation.
    pub(super) fn stall(&mut self, shared: &Shared, what: &str, error: &io::Error) -> RollError {
        tracing::error!(%error, what, dir = %self.lane.dir.display(), "cannot write to this data directory; will retry");
        if error.kind() == io::ErrorKind::StorageFull {
            self.out_of_space(shared);
        }
        RollError::Stalled
    }

    /// The header of a new log segment, with a number that no other one gets.
    pub(super) fn new_header(&mut self, shared: &Shared, first_group: u64) -> SegmentHeader {
        let mut control = self.lane.control.lock();
        self.skipped_number = shared.packs().then(|| control.allocate());
        let number = control.allocate();
        drop(control);
        let uuid: Uuid = (shared.config.new_uuid)();
        SegmentHeader { lane: self.lane.uuid, uuid, number, rewritten: false, first_group }
    }

    /// An unused number between the log segment `after` and the active one, for a copy of its checkpoint. There is none once
    /// another log segment lies between them, because the copy would then pass for a newer checkpoint than that one's (R21).
    pub(crate) fn take_skipped_number(&mut self, after: u32) -> Option<u32> {
        let active = self.active.as_ref().filter(|_| !self.stopped)?.segment.number;
        let is_outdated =
            self.lane.segments.read().values().any(|s| !s.rewritten && after < s.number && s.number < active);
        self.skipped_number.take_if(|number| !is_outdated && after < *number && *number < active)
    }

    /// Marks the active segment as sealed and lists its prepared successor with one change of the control file.
    fn seal_and_list(&mut self, shared: &Shared, new: &NewSegment) -> Result<(), RollError> {
        debug_assert!(self.active.is_some(), "a segment is prepared only for an active one");
        let sealed = self.seal(shared, |control| list(control, new));
        if matches!(sealed, Err(RollError::Stalled)) {
            unlink(&*shared.disk, &new.path);
        }
        sealed
    }

    /// Creates and lists a segment. Also returns the lowest need that may use it.
    fn create_segment(&mut self, shared: &Shared, need: Need) -> Result<(NewSegment, Need), RollError> {
        let header = self.new_header(shared, self.next_group);
        let path = self.lane.dir.join(segment_name(header.number));
        let size = staggered(self.segment_bytes(shared), header.uuid);
        let (file, size, open_to) = self
            .segment_file(shared, &path, size, need)
            .map_err(|e| self.stall(shared, "new segment", &e))?;
        let new = match (NewSegment { header, path, file, size, stale: None })
            .initialise(&*shared.disk, self.lane.dir.clone())
        {
            Ok(new) => new,
            Err(CreateError::Write(error)) => {
                return Err(self.stall(shared, "header of a new segment", &error));
            }
            Err(CreateError::Sync(path, error)) => return Err(shared.poison("sync", &path, &error).into()),
        };
        Self::count_written(shared, BLOCK);
        // Listed before the first group: a listed segment that is missing is a loss, so it must exist durably first.
        let mut control = self.lane.control.lock();
        let changed = control.change(&*shared.disk, |c| list(c, &new));
        let control_path = control.path().to_path_buf();
        drop(control);
        match changed {
            Ok(()) => Ok((new, open_to)),
            Err(DurableError::Untouched(error)) => {
                unlink(&*shared.disk, &new.path);
                Err(self.stall(shared, "control file", &error))
            }
            Err(DurableError::Unknown(error)) => {
                Err(shared.poison("writing the control file", &control_path, &error).into())
            }
        }
    }

    fn adopt(&self, shared: &Shared, new: NewSegment) -> Arc<Segment> {
        Arc::new(Segment {
            lane: self.lane.index,
            number: new.header.number,
            uuid: new.header.uuid,
            rewritten: false,
            file: shared.files.adopt(new.path.clone(), new.file),
            path: new.path,
            first_group: new.header.first_group,
            len: AtomicU64::new(new.size),
            live: AtomicI64::new(0),
            live_entries: AtomicI64::new(0),
            copied_bytes: AtomicU64::new(0),
            keep: AtomicBool::new(false),
            footer: OnceLock::new(),
            notes: Mutex::default(),
        })
    }
}

fn list(control: &mut Control, new: &NewSegment) {
    control
        .segments
        .insert(new.header.number, Listed { uuid: new.header.uuid, sealed: false, rewritten: false });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_segments_differ_and_none_is_longer_than_configured() {
        let sizes =
            |most: u64| [0, 256, 8_192, 8_193].map(|n| staggered(most << 20, Uuid::from_u128(n)) >> 20);
        assert_eq!(sizes(256), [256, 255, 224, 256]);
        assert_eq!(sizes(32), [32; 4]);
    }
}
