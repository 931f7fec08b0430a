//! The shared libraries of a binary, and the Debian packages that they come from.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};

use super::Architecture;
use crate::kube::output;

/// A shared library of this machine.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Library {
    /// Where the binary looks for it.
    pub(super) path: String,
    /// The file behind all links.
    pub(super) real: PathBuf,
    pub(super) package: Package,
}

/// A package of the machine that the image is built on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Package {
    pub(super) name: String,
    pub(super) version: String,
    pub(super) architecture: String,
    /// The source package, under whose name vulnerabilities are tracked.
    pub(super) source: String,
    pub(super) source_version: String,
}

/// All libraries that the binaries need, each once. `ldd` cannot tell them for another architecture.
pub(super) fn of(binaries: &[PathBuf], architecture: Architecture) -> anyhow::Result<Vec<Library>> {
    let (mut unread, mut found) = (binaries.to_vec(), BTreeMap::new());
    while let Some(file) = unread.pop() {
        let mut readelf = Command::new("readelf");
        readelf.args(["--program-headers", "--dynamic"]).arg(file).env("LC_ALL", "C");
        // The loader's path comes first, so it is known by the time that a library asks for it by name.
        for needed in output(&mut readelf).context("readelf (Debian: binutils)")?.lines().filter_map(needed) {
            let name = needed.rsplit_once('/').map_or(needed, |(_, name)| name);
            if !found.contains_key(name) {
                let library = find(needed, name, architecture)?;
                unread.push(library.real.clone());
                found.insert(name.to_owned(), library);
            }
        }
    }
    Ok(found.into_values().collect())
}

/// The public root certificates as one PEM file, and their package. The machine's own bundle is not used, because it may contain
/// private authorities.
pub(super) fn root_certificates() -> anyhow::Result<(Vec<u8>, Package)> {
    let folder = Path::new("/usr/share/ca-certificates/mozilla");
    let listed =
        fs::read_dir(folder).with_context(|| format!("{} (Debian: ca-certificates)", folder.display()))?;
    let files = listed.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<BTreeSet<PathBuf>>>()?;
    let mut bundle = Vec::new();
    for file in &files {
        bundle.extend(fs::read(file).with_context(|| file.display().to_string())?);
        bundle.push(b'\n');
    }
    Ok((bundle, owner(&[folder])?))
}

/// The loader's path or a library's name, if this line of `readelf` has one.
fn needed(line: &str) -> Option<&str> {
    let (_, rest) =
        line.split_once("program interpreter: ").or_else(|| line.split_once("Shared library: ["))?;
    rest.strip_suffix(']')
}

/// Prefers the architecture's own package, which gets security updates, to the cross compiler's copy.
fn find(needed: &str, name: &str, architecture: Architecture) -> anyhow::Result<Library> {
    let places = [
        format!("/lib/{architecture}-linux-gnu/{name}"),
        format!("/usr/{architecture}-linux-gnu/lib/{name}"),
    ];
    let file = places.iter().map(Path::new).find(|file| file.exists());
    let file = file
        .with_context(|| format!("none of {places:?} exists: the image takes its libraries from Debian"))?;
    let real = fs::canonicalize(file).with_context(|| file.display().to_string())?;
    let package = owner(&[file, real.as_path()])?;
    let path = if needed.starts_with('/') { needed } else { &places[0] };
    Ok(Library { path: path.to_owned(), real, package })
}

/// The package that owns one of the paths: where /lib is a link to /usr/lib, it knows a file by either name.
fn owner(paths: &[&Path]) -> anyhow::Result<Package> {
    let mut asked = Vec::new();
    for path in paths {
        asked.push(path.to_path_buf());
        if !path.starts_with("/usr") {
            asked.extend(path.strip_prefix("/").ok().map(|rest| Path::new("/usr").join(rest)));
        }
        asked.extend(path.strip_prefix("/usr").ok().map(|rest| Path::new("/").join(rest)));
    }
    for path in &asked {
        let Ok(told) = output(Command::new("dpkg-query").arg("--search").arg(path)) else { continue };
        let Some(name) = owning_package(&told) else { continue };
        let format = "--showformat=${Package} ${Version} ${Architecture} ${source:Package} ${source:Version}";
        let shown = output(Command::new("dpkg-query").args(["--show", format, name]))?;
        let fields: Vec<String> = shown.split_whitespace().map(str::to_owned).collect();
        let Ok([name, version, architecture, source, source_version]) = <[String; 5]>::try_from(fields)
        else {
            bail!("unexpected output of dpkg-query: {shown}");
        };
        return Ok(Package { name, version, architecture, source, source_version });
    }
    bail!("no Debian package owns any of {asked:?}: the image takes its C library from one")
}

/// The first package in the output of `dpkg-query --search`, with its architecture if it has one. Lines about diversions
/// name no owner; they start with several words, while an owner's line starts with `PACKAGE[, PACKAGE]: `.
fn owning_package(search_output: &str) -> Option<&str> {
    search_output.lines().find_map(|line| {
        let first = line.split_once(": ")?.0.split(", ").next()?;
        (!first.contains(' ')).then_some(first)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn diversions_are_not_taken_for_packages() {
        let diversions = "diversion by libc6 from: /lib64/ld-linux-x86-64.so.2\n\
                          diversion by libc6 to: /lib64/ld-linux-x86-64.so.2.usr-is-merged\n\
                          local diversion from: /lib64/ld-linux-x86-64.so.2\n";
        assert_eq!(owning_package(diversions), None);
        let with_owner = format!("{diversions}libc6:amd64: /lib64/ld-linux-x86-64.so.2\n");
        assert_eq!(owning_package(&with_owner), Some("libc6:amd64"));
        assert_eq!(owning_package("libc6, libc-bin: /usr/lib/libc.so.6\n"), Some("libc6"));
    }

    #[test]
    fn lines_of_readelf_are_read() {
        assert_eq!(needed("  [Requesting program interpreter: /lib/ld.so.1]"), Some("/lib/ld.so.1"));
        assert_eq!(needed(" 0x01 (NEEDED)   Shared library: [libc.so.6]"), Some("libc.so.6"));
        assert_eq!(needed(" 0x0e (SONAME)   Library soname: [libm.so.6]"), None);
    }
}
