//! The project's own commands, one per module. `cargo xtask test --all` runs every check and every test.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command's report goes to stdout, its errors to stderr"
)]

mod bench;
mod build_size;
mod cargo;
mod chaos;
mod cli;
mod conda;
mod dist;
mod e2e;
mod features;
mod go_program;
mod image;
mod kube;
mod layers;
mod macos;
mod model;
mod pages;
mod profile;
mod sim;
mod site;
mod sizes;
mod test;
mod tree;
mod version;
mod workspace;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    match cli::Cli::parse().run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
