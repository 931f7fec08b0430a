//! Compares a generated page with the committed one.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// The top folder of the checkout.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Fails unless the file at `path` contains `page` and every table row in it has a description. With `UPDATE_DOCS` set, as by
/// `cargo xtask COMMAND`, it writes the file first.
pub(crate) fn check(path: &str, page: &str, command: &str) -> anyhow::Result<()> {
    if env::var_os("UPDATE_DOCS").is_some() {
        fs::write(root().join(path), page)?;
    }
    anyhow::ensure!(
        fs::read_to_string(root().join(path))? == page,
        "{path} is out of date: run `cargo xtask {command}`"
    );
    let undescribed: Vec<&str> =
        page.lines().filter(|line| line.starts_with("| ") && line.ends_with("|  |")).collect();
    anyhow::ensure!(undescribed.is_empty(), "add a comment to the declarations of {undescribed:#?}");
    Ok(())
}
