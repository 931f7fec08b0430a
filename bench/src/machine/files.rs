//! Folders that are emptied and measured.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::Context;

/// An empty folder.
pub(crate) fn emptied(dir: &Path) -> anyhow::Result<()> {
    removed(dir)?;
    fs::create_dir_all(dir).with_context(|| format!("cannot make {}", dir.display()))
}

/// A file that only its owner may read.
pub(crate) fn write_private(file: &Path, text: &str) -> anyhow::Result<()> {
    use std::{io::Write, os::unix::fs::OpenOptionsExt};
    let opened = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(file);
    opened
        .and_then(|mut f| f.write_all(text.as_bytes()))
        .with_context(|| format!("cannot write {}", file.display()))
}

/// No folder.
pub(crate) fn removed(dir: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => {
            Err(e).with_context(|| format!("cannot remove {}", dir.display()))
        }
        _ => Ok(()),
    }
}

/// The files below a folder that have this extension, sorted.
pub(crate) fn with_extension(dir: &Path, extension: &str) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("cannot list {}", dir.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(with_extension(&path, extension)?);
        } else if path.extension().is_some_and(|own| own == extension) {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Blocks in use below a folder, bytes. What vanishes meanwhile counts as nothing.
pub(crate) fn used(dir: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    entries
        .flatten()
        .filter_map(|e| {
            let meta = e.metadata().ok()?;
            Some(if meta.is_dir() { used(&e.path()) } else { meta.blocks() * 512 })
        })
        .sum()
}

/// Bytes that may still be written into a folder: up to its cap, and never the last 4 GiB of its disk.
pub(crate) fn room(dir: &Path, cap: u64) -> u64 {
    let free = rustix::fs::statvfs(dir).map_or(u64::MAX, |s| s.f_bavail * s.f_frsize);
    free.saturating_sub(4 << 30).min(cap.saturating_sub(used(dir)))
}

/// Nothing of the folder's file system waits to be written.
#[cfg(target_os = "linux")]
pub(crate) fn synced(dir: &Path) -> anyhow::Result<()> {
    rustix::fs::syncfs(fs::File::open(dir)?).with_context(|| format!("cannot sync {}", dir.display()))
}

/// The page cache forgets what it has of the files below `path`, as far as they are [`synced`] and not mapped.
#[cfg(target_os = "linux")]
pub(crate) fn uncached(path: &Path) -> io::Result<()> {
    let done = if path.is_dir() {
        fs::read_dir(path).and_then(|mut all| all.try_for_each(|entry| uncached(&entry?.path())))
    } else if path.is_file() {
        fs::File::open(path).and_then(|f| Ok(rustix::fs::fadvise(f, 0, None, rustix::fs::Advice::DontNeed)?))
    } else {
        Ok(())
    };
    // The servers go on, and remove files.
    done.or_else(|e| if e.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(e) })
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn synced(dir: &Path) -> anyhow::Result<()> {
    anyhow::bail!("syncing the file system of {} needs Linux", dir.display())
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn uncached(_: &Path) -> io::Result<()> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "dropping files from the page cache needs Linux"))
}
