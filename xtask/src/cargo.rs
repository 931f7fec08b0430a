//! How the project's commands start cargo. `xtask/launch` includes this file too, so it uses only the standard library.

use std::env;
use std::path::Path;
use std::process::Command;

/// The package that gives every development build the same features. See `xtask/features/Cargo.toml`.
pub(crate) const FEATURES: &str = "tidemill-features";
/// Compiles the tests with clippy's driver, and some of them without optimisation.
const RUSTC_WRAPPER: &str = "xtask/rustc-wrapper.sh";

/// Cargo, started in the top folder `root`.
pub(crate) fn command(root: &Path) -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root);
    // The checkout of an older revision may lack the script.
    let wrapper = root.join(RUSTC_WRAPPER);
    if env::var_os("RUSTC_WRAPPER").is_none() && wrapper.is_file() {
        command.env("RUSTC_WRAPPER", wrapper);
    }
    forget_own_build(&mut command);
    command
}

/// `cargo run` describes the package it runs in the environment. Handed on, that would look like a change of input to
/// build scripts and rebuild their packages.
pub(crate) fn forget_own_build(command: &mut Command) {
    const OWN: [&str; 5] = ["CARGO_PKG_", "CARGO_MANIFEST_", "CARGO_CRATE_", "CARGO_BIN_", "CARGO_PRIMARY_"];
    for (name, _) in env::vars_os() {
        if name.to_str().is_some_and(|name| OWN.iter().any(|prefix| name.starts_with(prefix))) {
            command.env_remove(name);
        }
    }
}
