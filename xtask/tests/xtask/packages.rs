//! The Rust client and the crates under it can be packaged, and their packages have every file that a build reads.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use flate2::read::GzDecoder;

use crate::generated::root;

const PACKAGES: [&str; 6] = [
    "tidemill-aio",
    "tidemill-types",
    "tidemill-proto",
    "tidemill-record",
    "tidemill-runtime",
    "tidemill-client",
];

/// The files of a package, by their paths in it.
fn unpack(target: &Path, package: &str) -> Result<BTreeMap<PathBuf, String>> {
    let file = File::open(target.join(format!("package/{package}-{}.crate", env!("CARGO_PKG_VERSION"))))?;
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(GzDecoder::new(file)).entries()? {
        let mut entry = entry?;
        let mut bytes = Vec::new();
        entry.read_to_end(&mut bytes)?;
        files.insert(entry.path()?.iter().skip(1).collect(), String::from_utf8_lossy(&bytes).into_owned());
    }
    Ok(files)
}

/// The paths that a source file names in `include_str!`, `include_bytes!` and `#[path]`.
fn included(source: &str) -> impl Iterator<Item = &str> {
    let starts = ["include_str!(\"", "include_bytes!(\"", "#[path = \""];
    starts.into_iter().flat_map(|start| source.split(start).skip(1)).filter_map(|rest| rest.split('"').next())
}

/// `None` if `relative` leaves the package.
fn resolve(file: &Path, relative: &str) -> Option<PathBuf> {
    let mut path = file.parent()?.to_owned();
    for part in relative.split('/') {
        if part == ".." {
            path = path.parent()?.to_owned();
        } else {
            path.push(part);
        }
    }
    Some(path)
}

/// Verifying the packages would compile all their dependencies a second time, so this looks into them instead.
#[test]
fn the_packages_of_the_client_are_complete() -> Result<()> {
    let target = tempfile::tempdir()?;
    let output = Command::new(env!("CARGO"))
        .args(["package", "--no-verify", "--exclude-lockfile", "--allow-dirty", "--offline", "--target-dir"])
        .arg(target.path())
        .args(PACKAGES.iter().flat_map(|package| ["--package", package]))
        .current_dir(root())
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let licence = fs::read_to_string(root().join("LICENSE"))?;
    for package in PACKAGES {
        let files = unpack(target.path(), package).context(package)?;
        ensure!(files.get(Path::new("LICENSE")) == Some(&licence), "{package} lacks the licence");
        for (path, source) in files.iter().filter(|(path, _)| path.extension().is_some_and(|e| e == "rs")) {
            for name in included(source) {
                let is_present = resolve(path, name).is_some_and(|path| files.contains_key(&path));
                ensure!(is_present, "{package} lacks {name}, which {} includes", path.display());
            }
        }
        let build = files.get(Path::new("build.rs")).map_or("", String::as_str);
        for name in build.split('"').filter(|text| text.ends_with(".proto")) {
            ensure!(files.contains_key(&Path::new("proto").join(name)), "{package} lacks proto/{name}");
        }
    }
    Ok(())
}
