//! The process's limit on open files, which includes its connections.

use std::{fs::File, os::fd::AsRawFd};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The share of the limit from which the first ports refuse connections.
pub(crate) const CLIENT_SIXTEENTHS: u64 = 10;

/// Raises the soft limit to the hard limit. containerd and systemd start processes with a soft limit of 1024.
pub fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::warn!(%error, limit = limit.current, "cannot raise the limit on open files");
    }
}

/// The current soft limit.
#[must_use]
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// How many files are open at least, and the number from which the first ports refuse connections. `None` if that is unknown.
#[must_use]
pub fn usage() -> Option<(u64, u64)> {
    if crate::world::simulated() {
        return None;
    }
    // The kernel assigns the lowest free descriptor, as it would to the next connection.
    let open = File::open("/dev/null").ok()?.as_raw_fd().unsigned_abs();
    Some((u64::from(open), limit() / 16 * CLIENT_SIXTEENTHS))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_is_raised_to_the_hard_limit() {
        let hard = getrlimit(Resource::Nofile).maximum;
        // Only one less, because other tests may share this process.
        setrlimit(Resource::Nofile, Rlimit { current: hard.map(|n| n - 1), maximum: hard }).unwrap();
        raise_limit();
        assert_eq!(limit(), hard.unwrap_or(u64::MAX));
    }
}
