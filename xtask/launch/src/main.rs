//! `cargo xtask up` builds the product as the tests do, and becomes `tidemill up`. Any other command builds and becomes `xtask`.
//!
//! `cargo run` cannot select the shared features, so it would compile its own copy of every library that it needs.
#![expect(clippy::print_stderr, reason = "errors go to stderr")]

mod build;
#[path = "../../src/cargo.rs"]
mod cargo;

use std::env;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

fn main() -> ExitCode {
    let is_up = env::args_os().nth(1).is_some_and(|command| command == "up");
    let error = match build::binary(if is_up { "tidemill" } else { "xtask" }, !is_up) {
        // Replacing this process passes the signals and the exit code on.
        Ok(Some(binary)) => Command::new(binary).args(env::args_os().skip(1)).exec(),
        // Cargo has said why.
        Ok(None) => return ExitCode::FAILURE,
        Err(error) => error,
    };
    eprintln!("error: cannot build and start the command: {error}");
    ExitCode::FAILURE
}
