//! Copies a lane's checkpoint into an empty log segment, so that the segment which had it can be sorted before the next roll (R21).
//!
//! The directory then looks as it does after two rolls in a row, but writes do not pause for the second.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
};

use parking_lot::Mutex;
use tidemill_runtime::io::File;

use super::{
    Stop,
    copy::{index_error, kept},
    unlink, unlist,
};
use crate::{
    counters::add,
    format::{
        BLOCK,
        control::{Listed, segment_name},
        header::SegmentHeader,
        index,
        states::States,
    },
    lane::{Lane, seal},
    segment::Segment,
    shared::Shared,
};

/// Lists a segment with the checkpoint of `newest`, the newest sealed log segment. Does nothing if the roll left no number for it.
pub(super) fn copy_checkpoint(shared: &Shared, lane: &Lane, newest: &Segment) -> Result<(), Stop> {
    let Some(footer) = newest.footer.get() else { return Ok(()) };
    let number = shared.cores[usize::from(lane.index)].lock().take_skipped_number(newest.number);
    let Some(number) = number else { return Ok(()) };
    let states = newest.read_states(footer).map_err(|error| index_error(&error, newest))?;
    let path = lane.dir.join(segment_name(number));
    let file = shared.disk.create(&path, 0).map_err(|error| kept(&error, newest))?;
    let segment = Segment {
        lane: lane.index,
        number,
        uuid: (shared.config.new_uuid)(),
        rewritten: false,
        file: shared.files.adopt(path.clone(), file),
        path,
        first_group: footer.last_group + 1,
        len: AtomicU64::new(0),
        live: AtomicI64::new(0),
        live_entries: AtomicI64::new(0),
        copied_bytes: AtomicU64::new(0),
        keep: AtomicBool::new(false),
        footer: OnceLock::new(),
        notes: Mutex::default(),
    };
    let entry = Listed { uuid: segment.uuid, sealed: true, rewritten: false };
    let listed = write(shared, lane, &segment, &states).and_then(|()| {
        unlist(shared, lane, &[], |control| {
            control.segments.insert(number, entry);
        })
    });
    if matches!(listed, Err(Stop::Kept)) {
        unlink(&*shared.disk, &segment.path);
    }
    listed?;
    lane.segments.write().insert(number, Arc::new(segment));
    Ok(())
}

/// Writes a sealed segment without groups, durably.
fn write(shared: &Shared, lane: &Lane, segment: &Segment, states: &States) -> Result<(), Stop> {
    let &Segment { uuid, number, first_group, .. } = segment;
    let header = SegmentHeader { lane: lane.uuid, uuid, number, rewritten: false, first_group };
    let tail = seal::tail(segment, first_group - 1, BLOCK, &index::build(uuid, &[]), Some(states));
    segment
        .file
        .write_blocks_at(&[&header.encode(), &tail.bytes], 0)
        .map_err(|error| kept(&error, segment))?;
    segment.file.sync_data().map_err(|error| shared.poison("sync", &segment.path, &error))?;
    shared.disk.sync_dir(&lane.dir).map_err(|error| shared.poison("sync", &lane.dir, &error))?;
    add(&shared.counters.rewritten_bytes, tail.footer.file_len());
    segment.len.store(tail.footer.file_len(), Ordering::Relaxed);
    segment.set_sealed(tail.footer);
    Ok(())
}
