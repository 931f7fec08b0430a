//! The memory limit that the process's cgroup sets.

use std::{fs, io, path::Path};

use crate::world;

/// cgroup v1 reports "no limit" as `i64::MAX` rounded down to a page.
const UNLIMITED: u64 = 1 << 62;

/// The lowest memory limit, in bytes, of this process's cgroup and its ancestors (cgroup v1 or v2).
///
/// `None` without a limit, without cgroups, and in a simulation. A file that exists but cannot be read is logged and skipped.
#[must_use]
pub fn cgroup_limit() -> Option<u64> {
    if world::simulated() {
        return None;
    }
    limit(&read(Path::new("/proc/self/cgroup"))?, Path::new("/sys/fs/cgroup"))
}

/// `membership` has one `id:controllers:path` line per hierarchy; v2 names no controllers.
fn limit(membership: &str, mount: &Path) -> Option<u64> {
    let of_hierarchy = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => (mount.to_owned(), "memory.max"),
            _ if controllers.split(',').any(|c| c == "memory") => {
                (mount.join("memory"), "memory.limit_in_bytes")
            }
            _ => return None,
        };
        // A container without a cgroup namespace sees the host's path, while its own group is mounted at the root.
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        groups.filter_map(|group| read_limit(&root.join(group).join(file))).min()
    };
    membership.lines().filter_map(of_hierarchy).min()
}

fn read_limit(path: &Path) -> Option<u64> {
    let text = read(path).filter(|text| text.trim() != "max")?;
    let bytes = text.trim().parse::<u64>();
    bytes
        .inspect_err(|error| tracing::warn!(path = %path.display(), %error, "invalid cgroup memory limit"))
        .ok()
        .filter(|bytes| *bytes < UNLIMITED)
}

fn read(path: &Path) -> Option<String> {
    match fs::read_to_string(path) {
        Ok(text) => Some(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "cannot read the cgroup memory limit");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(membership: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = mount.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        limit(membership, mount.path())
    }

    #[test]
    fn v2_takes_the_lowest_limit_of_the_group_and_its_ancestors() {
        let files = [("pod/app/memory.max", "max\n"), ("pod/memory.max", "2000\n"), ("memory.max", "3000\n")];
        assert_eq!(limit_with("0::/pod/app\n", &files), Some(2_000));
        assert_eq!(limit_with("0::/\n", &files), Some(3_000));
        assert_eq!(limit_with("0::/\n", &[("memory.max", "max\n")]), None);
    }

    #[test]
    fn v1_works_with_and_without_the_hosts_path() {
        let membership = "5:cpu,cpuacct:/other\n4:memory:/pod/app\n0::/\n";
        let unlimited = ("memory/memory.limit_in_bytes", "9223372036854771712\n");
        let own = ("memory/pod/app/memory.limit_in_bytes", "4096\n");
        assert_eq!(limit_with(membership, &[unlimited, own]), Some(4_096));
        assert_eq!(limit_with(membership, &[("memory/memory.limit_in_bytes", "8192\n")]), Some(8_192));
        assert_eq!(limit_with(membership, &[unlimited]), None);
    }
}
