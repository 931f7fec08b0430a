//! The process's limit on open files.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors of the limit per cached segment. A segment can use three, `tidemill up` runs several bookies in one process, and
/// connections need the rest.
const DESCRIPTORS_PER_SEGMENT: u64 = 16;
const MIN_OPEN_SEGMENTS: usize = 8;
/// 1 TiB of segments of the default size. Reopening a file costs little compared with reading cold data from it.
const MAX_OPEN_SEGMENTS: usize = 4_096;

/// Raises the soft limit to the hard limit. containerd and systemd start processes with a soft limit of 1024.
pub(crate) fn raise() {
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::warn!(%error, limit = limit.current, "cannot raise the limit on open files; fewer segment files are kept open");
    }
}

/// How many sealed segments may be open under the current limit.
pub(crate) fn max_open_segments() -> usize {
    let share = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / DESCRIPTORS_PER_SEGMENT;
    usize::try_from(share).unwrap_or(usize::MAX).clamp(MIN_OPEN_SEGMENTS, MAX_OPEN_SEGMENTS)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_is_raised_to_the_hard_limit() {
        let hard = getrlimit(Resource::Nofile).maximum;
        // Only one less, because other tests may share this process.
        setrlimit(Resource::Nofile, Rlimit { current: hard.map(|n| n - 1), maximum: hard }).unwrap();
        raise();
        assert_eq!(getrlimit(Resource::Nofile).current, hard);
    }
}
