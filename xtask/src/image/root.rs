//! The files of the image.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use super::archive::Image;
use super::libraries::{self, Package};
use super::{Architecture, Build, Profile, notices, sbom, system};
use crate::workspace::Workspace;

/// The binaries, as packages and programs are called alike.
pub(super) const BINARIES: [&str; 2] = ["tidemill", "tidemill-operator"];

/// A file or a folder.
pub(crate) struct Entry {
    /// Relative to the root, without a leading slash.
    pub(super) path: String,
    pub(super) mode: u32,
    pub(super) folder: bool,
    pub(super) bytes: Vec<u8>,
}

impl Entry {
    pub(super) fn folder(path: &str) -> Self {
        Self { path: path.to_owned(), mode: 0o755, folder: true, bytes: Vec::new() }
    }

    pub(super) fn file(path: &str, bytes: Vec<u8>) -> Self {
        Self { path: path.to_owned(), mode: 0o644, folder: false, bytes }
    }

    pub(super) fn program(path: &str, bytes: Vec<u8>) -> Self {
        Self { mode: 0o755, ..Self::file(path, bytes) }
    }
}

/// The test program that uses nothing but generated gRPC stubs.
pub(super) const TEST_CLIENT: &str = "tidemill-e2e-client";

/// Everything that goes into the image. The binaries must be built.
pub(super) fn entries(workspace: &Workspace, build: Build) -> anyhow::Result<Vec<Entry>> {
    let (mut entries, mut packages) = programs(workspace, build, &BINARIES)?;
    // A new Docker volume takes the mode of its mount point, and would otherwise be writable only by root.
    entries.push(Entry { mode: 0o1777, ..Entry::folder("data") });
    // Brokers verify the object store's certificate.
    let (bundle, package) = libraries::root_certificates()?;
    entries.push(Entry::file("etc/ssl/certs/ca-certificates.crt", bundle));
    packages.insert(package.clone());
    entries.extend(system::entries(&packages)?);
    entries.extend(notices::entries(workspace, build, &BINARIES, "usr/share/doc/tidemill")?);
    let binaries: Vec<(&str, &[u8])> = entries
        .iter()
        .filter_map(|entry| Some((entry.path.strip_prefix("usr/bin/")?, entry.bytes.as_slice())))
        .collect();
    let list = sbom::of_image(workspace, build, &binaries, &package)?;
    entries.push(Entry::file("usr/share/tidemill/sbom.cdx.json", list));
    Ok(with_parents(entries))
}

/// The files of the test client's image, which is never distributed. It must be built.
pub(super) fn test_client_entries(workspace: &Workspace) -> anyhow::Result<Vec<Entry>> {
    Ok(with_parents(programs(workspace, Profile::Dev.on_host(), &[TEST_CLIENT])?.0))
}

/// The named programs with the files that they need to run, and the packages of those files.
fn programs(
    workspace: &Workspace,
    build: Build,
    names: &[&str],
) -> anyhow::Result<(Vec<Entry>, BTreeSet<Package>)> {
    let folder = build.folder(workspace)?;
    let built: Vec<PathBuf> = names.iter().map(|name| folder.join(name)).collect();
    for path in &built {
        ensure!(path.is_file(), "{} does not exist: run the command without --prebuilt", path.display());
    }
    let found = libraries::of(&built, build.architecture)?;
    let mut entries = vec![
        Entry::folder("etc"),
        // Nothing but these two tells the C library how to find names and who it runs as.
        Entry::file("etc/nsswitch.conf", b"hosts: files dns\n".to_vec()),
        Entry::file("etc/passwd", b"tidemill:x:65532:65532::/:/sbin/nologin\n".to_vec()),
        Entry { mode: 0o1777, ..Entry::folder("tmp") },
    ];
    for (name, path) in names.iter().zip(&built) {
        entries.push(Entry::program(&format!("usr/bin/{name}"), stripped(path, build.architecture)?));
    }
    let mut packages = BTreeSet::new();
    for library in found {
        entries.push(Entry::program(library.path.trim_start_matches('/'), read(Path::new(&library.real))?));
        packages.insert(library.package);
    }
    Ok((entries, packages))
}

/// Writes the files into an empty folder.
pub(super) fn write(entries: &[Entry], dir: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
    ensure!(fs::read_dir(dir)?.next().is_none(), "{} is not empty", dir.display());
    let mut sorted: Vec<&Entry> = entries.iter().collect();
    sorted.sort_by(|a, b| a.path.cmp(&b.path));
    for entry in sorted {
        let path = dir.join(&entry.path);
        if entry.folder { fs::create_dir(&path) } else { fs::write(&path, &entry.bytes) }
            .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(entry.mode)))
            .with_context(|| path.display().to_string())?;
    }
    Ok(())
}

/// An image of one static program, for the cluster's own needs.
pub(crate) fn single(program: &Path, name: &str, to: &Path) -> anyhow::Result<()> {
    let file = program.file_name().and_then(|name| name.to_str()).context("a program needs a name")?;
    let entries = [Entry::program(file, read(program)?)];
    let entrypoint = format!("/{file}");
    let image = Image {
        name,
        version: "0",
        architecture: Architecture::HOST,
        entrypoint: &[entrypoint.as_str()],
        user: "65535:65535",
        entries: &entries,
        compression: Profile::Dev.compression(),
    };
    fs::write(to, image.archive()?.archive).with_context(|| to.display().to_string())
}

/// Builds the image's binaries.
pub(crate) fn compile(workspace: &Workspace, build: Build) -> anyhow::Result<()> {
    let mut cargo = workspace.cargo(&["build", "--locked"]);
    if build.profile != Profile::Dev {
        cargo.args(["--profile", build.profile.folder()]);
    }
    if let Some(target) = build.cross_target() {
        let linker = format!("--config=target.{target}.linker='{}'", build.architecture.tool("gcc"));
        cargo.args(["--target", &target, &linker]);
    }
    let status = cargo.args(build.selection()).status()?;
    ensure!(status.success(), "the binaries did not build");
    Ok(())
}

/// A binary without its symbols, which are two thirds of it.
pub(super) fn stripped(path: &Path, architecture: Architecture) -> anyhow::Result<Vec<u8>> {
    // Another command may be packing the same binary.
    let to = path.with_extension(format!("stripped-{}", std::process::id()));
    let strip = architecture.tool("strip");
    let status = Command::new(&strip)
        .arg("-o")
        .arg(&to)
        .arg(path)
        .status()
        .with_context(|| format!("{strip} (from binutils)"))?;
    ensure!(status.success(), "strip of {} ended with {status}", path.display());
    let bytes = read(&to)?;
    fs::remove_file(&to)?;
    Ok(bytes)
}

pub(super) fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    fs::read(path).with_context(|| path.display().to_string())
}

/// Adds the folders that the files lie in.
pub(super) fn with_parents(mut entries: Vec<Entry>) -> Vec<Entry> {
    let mut missing: Vec<String> = Vec::new();
    for entry in &entries {
        let parents =
            Path::new(&entry.path).ancestors().skip(1).filter_map(Path::to_str).filter(|p| !p.is_empty());
        missing.extend(parents.map(str::to_owned));
    }
    missing.sort();
    missing.dedup();
    missing.retain(|path| entries.iter().all(|entry| entry.path != *path));
    entries.extend(missing.iter().map(|path| Entry::folder(path)));
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_are_added_once() {
        let made = with_parents(vec![Entry::file("a/b/c", Vec::new()), Entry::file("a/d", Vec::new())]);
        let mut paths: Vec<&str> = made.iter().map(|entry| entry.path.as_str()).collect();
        paths.sort_unstable();
        assert_eq!(paths, ["a", "a/b", "a/b/c", "a/d"]);
    }

    #[test]
    fn a_root_is_written_with_its_modes_and_only_into_an_empty_folder() {
        let dir = tempfile::tempdir().unwrap();
        let entries = with_parents(vec![Entry::program("bin/x", b"1".to_vec())]);
        write(&entries, dir.path()).unwrap();
        let mode = fs::metadata(dir.path().join("bin/x")).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o755);
        assert!(write(&entries, dir.path()).unwrap_err().to_string().contains("not empty"));
    }
}
