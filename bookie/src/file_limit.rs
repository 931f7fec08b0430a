//! The bookie's share of the process's limit on open files.

use tidemill_runtime::open_files;

/// Descriptors of the limit per cached segment. A segment can use three, `tidemill up` runs several bookies in one process, and
/// connections need the rest.
const DESCRIPTORS_PER_SEGMENT: u64 = 16;
const MIN_OPEN_SEGMENTS: usize = 8;
/// 1 TiB of segments of the default size. Reopening a file costs little compared with reading cold data from it.
const MAX_OPEN_SEGMENTS: usize = 4_096;

/// How many sealed segments may be open under the current limit.
pub(crate) fn max_open_segments() -> usize {
    let share = open_files::limit() / DESCRIPTORS_PER_SEGMENT;
    usize::try_from(share).unwrap_or(usize::MAX).clamp(MIN_OPEN_SEGMENTS, MAX_OPEN_SEGMENTS)
}
