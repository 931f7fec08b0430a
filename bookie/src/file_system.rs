//! Warns of a data directory whose file system is not a recommended one. `docs/reference/servers.md` gives the reasons.

use std::path::{Path, PathBuf};

/// The magic numbers that `statfs` reports. ext2 and ext3 share that of ext4.
const EXT4: u32 = 0xEF53;
const XFS: u32 = 0x5846_5342;
const ZFS: u32 = 0x2FC1_2FC1;
const BTRFS: u32 = 0x9123_683E;
const TMPFS: u32 = 0x0102_1994;
const OVERLAYFS: u32 = 0x794C_7630;
const NFS: u32 = 0x6969;

/// Logs one warning for each such directory. The directories must exist.
pub(crate) fn warn_of_unsuitable(directories: &[PathBuf]) {
    for directory in directories {
        let problem = match magic_number(directory) {
            Ok(magic) => magic.and_then(problem),
            Err(error) => Some(format!("an unknown file system ({error})")),
        };
        if let Some(problem) = problem {
            tracing::warn!(
                directory = %directory.display(),
                "a data directory is on {problem}; use ext4 or XFS in production"
            );
        }
    }
}

#[cfg(target_os = "linux")]
fn magic_number(directory: &Path) -> std::io::Result<Option<u32>> {
    // The field's width and sign depend on the architecture, but the numbers have 32 bits.
    let magic = i128::from(rustix::fs::statfs(directory)?.f_type) & i128::from(u32::MAX);
    Ok(u32::try_from(magic).ok())
}

/// Other systems have neither of the recommended file systems, and serve only for development.
#[cfg(not(target_os = "linux"))]
fn magic_number(directory: &Path) -> std::io::Result<Option<u32>> {
    directory.metadata().map(|_| None)
}

/// The file system with its drawback, or `None` if it is recommended.
fn problem(magic: u32) -> Option<String> {
    let known = match magic {
        EXT4 | XFS => return None,
        ZFS => "ZFS, which cannot reserve the space that a bookie needs to restart on a full disk",
        BTRFS => "btrfs, where a small synced write causes many times more disk writes",
        TMPFS => "tmpfs, which loses all records when the machine restarts",
        OVERLAYFS => "overlayfs, which loses all records when the container is removed",
        NFS => "NFS, which is not tested",
        other => return Some(format!("a file system of type {other:#x}, which is not tested")),
    };
    Some(known.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ext4_and_xfs_have_no_problem() {
        assert_eq!([problem(EXT4), problem(XFS)], [None, None]);
        assert!(problem(ZFS).unwrap().starts_with("ZFS, "));
        assert!(problem(BTRFS).unwrap().starts_with("btrfs, "));
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
    fn a_real_file_system_is_identified() {
        let magic = magic_number(Path::new("/proc")).unwrap();
        assert_eq!(magic.and_then(problem).unwrap(), "a file system of type 0x9fa0, which is not tested");
        assert!(magic_number(Path::new("/proc/missing")).is_err());
    }
}
