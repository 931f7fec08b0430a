//! `cargo xtask version`: sets the workspace's version. The test in `xtask/tests/xtask/version.rs` then updates the files that repeat it.

use std::fs;

use anyhow::{Context, ensure};

use crate::pages;
use crate::workspace::Workspace;

/// Arguments of `cargo xtask version`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The new version
    #[arg(value_name = "X.Y.Z")]
    version: String,
}

/// Runs the command and returns whether it succeeded.
pub(crate) fn run(workspace: &Workspace, args: &Args) -> anyhow::Result<bool> {
    let is_number = |part: &&str| part.parse::<u64>().is_ok_and(|number| number.to_string() == *part);
    let parts: Vec<&str> = args.version.split('.').collect();
    ensure!(
        parts.len() == 3 && parts.iter().all(is_number),
        "invalid version {:?}: expected three numbers, such as 1.2.0",
        args.version
    );
    let path = workspace.root().join("Cargo.toml");
    let manifest = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    fs::write(&path, with_version(&manifest, &args.version)?).with_context(|| path.display().to_string())?;
    let path = workspace.root().join("client/Cargo.toml");
    let manifest = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    fs::write(&path, with_dependencies_at(&manifest, &args.version))
        .with_context(|| path.display().to_string())?;
    // This build also updates Cargo.lock.
    let updated = pages::write(workspace, "version")?;
    if !updated {
        println!(
            "Cargo.toml has the new version, but other files may not: fix the error and run the command again"
        );
    }
    Ok(updated)
}

/// Returns the top-level `Cargo.toml` with another version. The current one is accepted, so that a failed run can be repeated.
fn with_version(manifest: &str, version: &str) -> anyhow::Result<String> {
    const START: &str = "[workspace.package]\nversion = \"";
    let missing = "[workspace.package] in Cargo.toml must start with the version";
    let (before, rest) = manifest.split_once(START).context(missing)?;
    let (current, after) = rest.split_once('"').context(missing)?;
    ensure!(
        numbers(version)? >= numbers(current)?,
        "invalid version {version:?}: it is lower than the current version, {current}"
    );
    Ok(with_dependencies_at(&format!("{before}{START}{version}\"{after}"), version))
}

/// Sets the version that a manifest requires of Tidemill's own crates. Cargo builds nothing while that is another than theirs.
fn with_dependencies_at(manifest: &str, version: &str) -> String {
    const KEY: &str = ", version = \"";
    let edited = |line: &str| {
        let (before, rest) = line.split_once(KEY).filter(|_| line.starts_with("tidemill-"))?;
        Some(format!("{before}{KEY}{version}\"{}", rest.split_once('"')?.1))
    };
    manifest.split_inclusive('\n').map(|line| edited(line).unwrap_or_else(|| line.to_owned())).collect()
}

fn numbers(version: &str) -> anyhow::Result<Vec<u64>> {
    let numbers: Result<Vec<u64>, _> = version.split('.').map(str::parse).collect();
    numbers.with_context(|| format!("invalid version {version:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_versions_of_the_workspace_and_its_crates_change() {
        let manifest = include_str!("../../Cargo.toml");
        let edited = with_version(manifest, "987.6.5").unwrap();
        let changed: Vec<_> = manifest.lines().zip(edited.lines()).filter(|(old, new)| old != new).collect();
        let current = format!("version = \"{}\"", env!("CARGO_PKG_VERSION"));
        assert_eq!(changed[0], (current.as_str(), "version = \"987.6.5\""));
        for (old, new) in &changed[1..] {
            assert!(old.starts_with("tidemill-"), "{old}");
            assert_eq!(*new, old.replace(&current, "version = \"987.6.5\""));
        }
        assert!(!edited.lines().any(|line| line.starts_with("tidemill-") && line.contains(&current)));
    }

    #[test]
    fn a_lower_version_is_refused() {
        let manifest = "[workspace.package]\nversion = \"1.10.2\"\n";
        for lower in ["1.10.1", "1.9.3", "0.11.0"] {
            let error = with_version(manifest, lower).unwrap_err().to_string();
            assert!(error.contains("lower than the current version, 1.10.2"), "{error}");
        }
        for allowed in ["1.10.2", "1.10.10", "2.0.0"] {
            with_version(manifest, allowed).unwrap();
        }
    }
}
