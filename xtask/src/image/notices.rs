//! The licences and notices that must accompany the binaries: Tidemill's, those of the crates, and those of Rust's standard library.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use cargo_metadata::{MetadataCommand, Package};

use super::Build;
use super::crates::{Graph, Id};
use super::root::{Entry, read};
use crate::kube::output;
use crate::site::files;
use crate::workspace::Workspace;

/// The licences under which the image is distributed, as an SPDX expression. Where a crate offers a choice, one of these is taken.
pub(super) const LICENSES: &str = "Apache-2.0 AND BSD-2-Clause AND BSD-3-Clause AND GPL-3.0-or-later WITH GCC-exception-3.1 \
    AND ISC AND LGPL-2.1-or-later AND MIT AND MPL-2.0 AND Unicode-3.0 AND Zlib";

const INTRODUCTION: &str = "Third-party software in Tidemill\n\n\
    Tidemill's binaries contain the crates that this file names, each with its licences and notices. They also contain Rust's\n\
    standard library, whose notices are in RUST-COPYRIGHT.html. Tidemill's own licence is in LICENSE.\n";

/// The files, in `folder`, for these binaries.
pub(super) fn entries(
    workspace: &Workspace,
    build: Build,
    binaries: &[&str],
    folder: &str,
) -> anyhow::Result<Vec<Entry>> {
    let sysroot = output(&mut workspace.program("rustc", &["--print", "sysroot"], "."))?;
    let rust = Path::new(sysroot.trim_end()).join("share/doc/rust");
    let crates = of_crates(workspace, build, binaries, &rust.join("licenses"))?;
    Ok(vec![
        Entry::file(&format!("{folder}/LICENSE"), read(&workspace.root().join("LICENSE"))?),
        Entry::file(&format!("{folder}/THIRD-PARTY-NOTICES.txt"), crates.into_bytes()),
        Entry::file(&format!("{folder}/RUST-COPYRIGHT.html"), read(&rust.join("COPYRIGHT-library.html"))?),
    ])
}

/// Each distinct text once, after the crates that have it. `standard` is a folder with the texts of common licences.
fn of_crates(
    workspace: &Workspace,
    build: Build,
    binaries: &[&str],
    standard: &Path,
) -> anyhow::Result<String> {
    let (graph, packages) = (Graph::resolve(workspace, build)?, packages(workspace, build)?);
    let mut linked = BTreeMap::new();
    for binary in binaries {
        linked.extend(graph.below(graph.member(binary)?.1));
    }
    let mut texts = BTreeMap::<String, BTreeSet<String>>::new();
    for (id, part) in linked.into_iter().filter(|(_, part)| part.checksum.is_some()) {
        let name = format!("{} {} ({})", id.0, id.1, part.license);
        let package = packages.get(id).with_context(|| format!("cargo metadata does not list {name}"))?;
        let folder = package.manifest_path.parent().with_context(|| format!("{name} has no folder"))?;
        let found = legal_files(folder.as_std_path())?;
        for file in &found {
            let text = read(folder.join(file).as_std_path())?;
            texts
                .entry(String::from_utf8_lossy(&text).trim().to_owned())
                .or_default()
                .insert(format!("{name}: {file}"));
        }
        if !found.iter().any(|file| !file.contains('/') && !file.to_lowercase().starts_with("notice")) {
            let text = standard_text(standard, &part.license)
                .with_context(|| format!("{name} has no licence file"))?;
            texts.entry(text).or_default().insert(format!("{name}: {}", holders(package)));
        }
    }
    let mut sections: Vec<_> = texts.into_iter().map(|(text, crates)| (crates, text)).collect();
    sections.sort();
    let (mut all, rule) = (INTRODUCTION.to_owned(), "=".repeat(100));
    for (crates, text) in sections {
        write!(all, "\n{rule}\n{}\n{rule}\n\n{text}\n", crates.into_iter().collect::<Vec<_>>().join("\n"))?;
    }
    Ok(all)
}

fn packages(workspace: &Workspace, build: Build) -> anyhow::Result<BTreeMap<Id, Package>> {
    let options = ["--locked".to_owned(), format!("--filter-platform={}", build.architecture.rust_target())];
    let metadata = MetadataCommand::new().current_dir(workspace.root()).other_options(options).exec();
    let packages = metadata.context("cargo metadata")?.packages.into_iter();
    Ok(packages.map(|package| ((package.name.to_string(), package.version.to_string()), package)).collect())
}

/// The licences and notices anywhere in a crate, which may bundle other projects' code.
fn legal_files(folder: &Path) -> anyhow::Result<Vec<String>> {
    let is_legal = |file: &String| {
        let path = file.to_lowercase();
        let is_named = |part: &str| {
            ["license", "licence", "unlicense", "copying", "copyright", "notice"]
                .iter()
                .any(|start| part.starts_with(start))
        };
        let is_code = Path::new(&path)
            .extension()
            .is_some_and(|end| ["rs", "c", "h", "toml"].iter().any(|code| end == *code));
        path.split('/').any(is_named) && !is_code
    };
    Ok(files(folder)?.into_iter().filter(is_legal).collect())
}

/// The text of a licence that `expression` offers, for a crate that was published without it.
fn standard_text(folder: &Path, expression: &str) -> anyhow::Result<String> {
    ensure!(!expression.contains(" AND "), "it needs the texts of several licences");
    let offered: BTreeSet<PathBuf> =
        expression.split(" OR ").map(|id| folder.join(format!("{id}.txt"))).collect();
    let file = offered.iter().find(|file| file.is_file());
    let file = file.with_context(|| format!("{} has no text of {expression}", folder.display()))?;
    Ok(fs::read_to_string(file).with_context(|| file.display().to_string())?.trim().to_owned())
}

fn holders(package: &Package) -> String {
    let authors =
        if package.authors.is_empty() { "its authors".to_owned() } else { package.authors.join(", ") };
    let source = package.repository.as_ref().map(|url| format!(", {url}")).unwrap_or_default();
    format!("copyright {authors}{source}")
}

#[cfg(test)]
mod tests {
    use super::super::{Profile, root::BINARIES, sbom::DEBIAN_LICENSES};
    use super::*;

    #[test]
    fn every_linked_crate_has_a_licence_text_that_the_label_covers() {
        let (workspace, build) = (Workspace::find().unwrap(), Profile::Dist.on_host());
        let written = entries(&workspace, build, &BINARIES, "doc").unwrap();
        let notices = String::from_utf8_lossy(&written[1].bytes);
        let label: Vec<&str> = LICENSES.split(" AND ").collect();
        let graph = Graph::resolve(&workspace, build).unwrap();
        for binary in BINARIES {
            for ((name, version), part) in graph.below(graph.member(binary).unwrap().1) {
                assert!(
                    part.checksum.is_none() || notices.contains(&format!("\n{name} {version} (")),
                    "{name}"
                );
                for choice in part.license.split(" AND ") {
                    let mut offered = choice.trim_matches(['(', ')']).split(" OR ");
                    assert!(offered.any(|id| label.contains(&id)), "add a licence of {name} to the label");
                }
            }
        }
        assert!(DEBIAN_LICENSES.iter().all(|(_, license)| label.contains(license)));
        // The notice of object_store, and the licence of the C library inside zstd-sys.
        assert!(notices.contains(": NOTICE.txt\n") && notices.contains("The Apache Software Foundation"));
        assert!(notices.contains(": zstd/LICENSE\n"));
    }

    #[test]
    fn a_crate_without_a_licence_file_needs_a_standard_text() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("MIT.txt"), "text\n").unwrap();
        assert_eq!(standard_text(folder.path(), "Zlib OR MIT").unwrap(), "text");
        assert!(standard_text(folder.path(), "Zlib").is_err());
        assert!(standard_text(folder.path(), "MIT AND Zlib").is_err());
    }
}
