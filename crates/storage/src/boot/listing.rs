//! Which segment files of a lane count: those that the control file names.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use tidemill_runtime::io::{Disk, File, OpenMode, TEMP_SUFFIX, read_all};
use tidemill_types::MemberId;

use crate::{
    error::OpenError,
    format::{
        BLOCK_LEN,
        control::{self, Control, Listed},
        header::SegmentHeader,
        scan::has_groups,
    },
    report::Loss,
};

/// The control file, checked against the folder.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(crate) control: Control,
    /// Left over from a crash: removed when the boot is finished.
    pub(crate) leftovers: Vec<PathBuf>,
    /// Hold data and are not named: moved aside.
    pub(crate) strays: Vec<PathBuf>,
}

pub(crate) fn read_header(file: &dyn File) -> Option<SegmentHeader> {
    let mut block = vec![0; BLOCK_LEN];
    file.read_exact_at(&mut block, 0).ok()?;
    SegmentHeader::decode(&block)
}

fn of_this_lane(dir: &Path, found: MemberId, expected: MemberId) -> Result<(), OpenError> {
    if found == expected {
        Ok(())
    } else {
        Err(OpenError::OtherLane { path: dir.to_path_buf(), found, expected })
    }
}

/// The header of a segment, `None` when it cannot be understood. A whole one that names another place is refused.
pub(crate) fn header_of(
    file: &dyn File,
    path: &Path,
    place: (MemberId, u32),
) -> Result<Option<SegmentHeader>, OpenError> {
    match read_header(file) {
        Some(h) if (h.lane, h.number) != place => {
            Err(OpenError::OtherSegment { path: path.to_path_buf(), lane: h.lane, number: h.number })
        }
        header => Ok(header),
    }
}

/// Whether every listed segment that is there belongs there. Reads a block of each.
pub(crate) fn check_segments(disk: &dyn Disk, dir: &Path, control: &Control) -> Result<(), OpenError> {
    for &number in control.segments.keys() {
        let path = dir.join(control::segment_name(number));
        match disk.open(&path, OpenMode::Read) {
            Ok(file) => header_of(&*file, &path, (control.lane, number)).map(drop)?,
            // A loss, which the boot tells.
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
            Err(e) => return Err(OpenError::io("opening", &path, e)),
        }
    }
    Ok(())
}

/// `None`: there is none that can be understood. One of another lane is refused: the cookie that names this one does not belong here.
pub(crate) fn read_control(
    disk: &dyn Disk,
    dir: &Path,
    lane: MemberId,
) -> Result<Option<Control>, OpenError> {
    let path = dir.join(control::NAME);
    let bytes = read_all(disk, &path, control::MAX_LEN).map_err(|e| OpenError::io("reading", &path, e))?;
    let Some(bytes) = bytes else { return Ok(None) };
    match Control::decode(&bytes) {
        Ok(c) => of_this_lane(dir, c.lane, lane).map(|()| Some(c)),
        Err(why) => {
            tracing::error!(path = %path.display(), %why, "the control file cannot be understood");
            Ok(None)
        }
    }
}

/// Reads the control file. Without one all segments of this lane are taken, and that is a loss if the lane had data.
pub(crate) fn list(
    disk: &dyn Disk,
    dir: &Path,
    lane: MemberId,
    had_data: bool,
    losses: &mut Vec<Loss>,
) -> Result<Listing, OpenError> {
    let items = disk.list(dir).map_err(|e| OpenError::io("listing", dir, e))?;
    let found = read_control(disk, dir, lane)?;
    let adopt = found.is_none();
    if adopt && had_data {
        losses.push(Loss::ControlMissing { path: dir.to_path_buf() });
    }
    let mut control = found.unwrap_or(Control { lane, next_number: 1, segments: Default::default() });
    let known_below = control.next_number;
    let newest_log =
        control.segments.iter().rev().find(|(_, s)| !s.rewritten).map_or(0, |(number, _)| *number);
    let (mut leftovers, mut strays) = (Vec::new(), Vec::new());
    for item in items {
        let path = dir.join(&item.name);
        if item.name.ends_with(TEMP_SUFFIX) {
            leftovers.push(path);
            continue;
        }
        let Some(number) = control::segment_number(&item.name) else { continue };
        if control.segments.contains_key(&number) {
            continue;
        }
        let file = disk.open(&path, OpenMode::Read).map_err(|e| OpenError::io("opening", &path, e))?;
        let file: Arc<dyn File> = file;
        // A foreign one that nobody lists would be taken for left over, and removed.
        let header = if adopt { read_header(&*file) } else { header_of(&*file, &path, (lane, number))? };
        if adopt && let Some(h) = header {
            of_this_lane(dir, h.lane, lane)?;
            let listed = Listed { uuid: h.uuid, sealed: false, rewritten: h.rewritten };
            control.segments.insert(number, listed);
        } else if !adopt && number < known_below.min(newest_log) && header.is_some() {
            // It was listed, or being made, and was taken off the list before it was removed. That never happens to a log segment
            // with groups after the newest listed one, although a prepared segment's number is already known.
            leftovers.push(path);
        } else if !adopt && header.is_some_and(|h| h.rewritten) {
            leftovers.push(path);
        } else if has_groups(&*file, header.map(|h| h.uuid))
            .map_err(|e| OpenError::io("reading", &path, e))?
        {
            // A header that cannot be parsed means keep (R21); groups that no list knows mean that the list is old.
            // Groups with another uuid than the header's are stale bytes of a reused file.
            losses.push(Loss::SegmentUnlisted { path: path.clone() });
            strays.push(path);
        } else {
            leftovers.push(path);
        }
        control.next_number = control.next_number.max(number + 1);
    }
    Ok(Listing { control, leftovers, strays })
}
