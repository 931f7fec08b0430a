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
    // This build also updates Cargo.lock.
    let updated = pages::write(workspace, "version")?;
    if !updated {
        println!(
            "Cargo.toml has the new version, but other files may not: fix the error and run the command again"
        );
    }
    Ok(updated)
}

/// Returns the top-level `Cargo.toml` with another version.
fn with_version(manifest: &str, version: &str) -> anyhow::Result<String> {
    const START: &str = "[workspace.package]\nversion = \"";
    let missing = "[workspace.package] in Cargo.toml must start with the version";
    let (before, rest) = manifest.split_once(START).context(missing)?;
    let (_, after) = rest.split_once('"').context(missing)?;
    Ok(format!("{before}{START}{version}\"{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_version_of_the_workspace_changes() {
        let manifest = include_str!("../../Cargo.toml");
        let edited = with_version(manifest, "987.6.5").unwrap();
        let changed: Vec<_> = manifest.lines().zip(edited.lines()).filter(|(old, new)| old != new).collect();
        let current = format!("version = \"{}\"", env!("CARGO_PKG_VERSION"));
        assert_eq!(changed, [(current.as_str(), "version = \"987.6.5\"")]);
    }
}
