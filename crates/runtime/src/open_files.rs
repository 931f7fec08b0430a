//! The process's limit on open files, which includes its connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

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
