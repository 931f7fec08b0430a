//! The `.tar.gz` archives of a release: the binary, for people who run it without a container, and the manual.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use flate2::Compression;

use super::archive::{compress, tar};
use super::root::{Entry, read, stripped, with_parents};
use super::{Build, notices, version};
use crate::kube;
use crate::workspace::Workspace;

/// The files of the checkout that go into the archive beside the binary.
const FILES: [&str; 5] = [
    "CHANGELOG.md",
    "examples/quickstart/cluster.yaml",
    "examples/quickstart/group.yaml",
    "examples/quickstart/topic.yaml",
    "examples/schemas/payments.yaml",
];

/// The archive's own README. That of the checkout needs the sources.
const README: &str = include_str!("archive-readme.md");

/// Returns a `.tar.gz` archive with everything in `folder`. The binary must be built, from the workspace's version.
pub(crate) fn binary_archive(workspace: &Workspace, build: Build, folder: &str) -> anyhow::Result<Vec<u8>> {
    let binary = build.folder(workspace)?.join("tidemill");
    // This machine cannot run another architecture's binary.
    if build.cross_target().is_none() {
        let (found, expected) = (kube::output(Command::new(&binary).arg("--version"))?, version(workspace)?);
        ensure!(
            found.split_whitespace().any(|word| word == expected),
            "{} is not version {expected}: run the command without --prebuilt",
            binary.display()
        );
    }
    let mut entries =
        vec![Entry::program(&format!("{folder}/tidemill"), stripped(&binary, build.architecture)?)];
    entries.push(Entry::file(&format!("{folder}/README.md"), README.as_bytes().to_vec()));
    entries.extend(notices::entries(workspace, build, &["tidemill"], folder)?);
    for file in FILES {
        entries.push(Entry::file(&format!("{folder}/{file}"), read(&workspace.root().join(file))?));
    }
    compress(&tar(&with_parents(entries))?, build.profile.compression())
}

/// Returns a `.tar.gz` archive that has the `files` of `dir` in `folder`.
pub(crate) fn folder_archive(dir: &Path, files: &BTreeSet<String>, folder: &str) -> anyhow::Result<Vec<u8>> {
    let mut entries = Vec::new();
    for file in files {
        entries.push(Entry::file(&format!("{folder}/{file}"), read(&dir.join(file))?));
    }
    compress(&tar(&with_parents(entries))?, Compression::default())
}
