//! `tidemill-operator`.
#![expect(clippy::print_stderr, reason = "the reason of the end goes to stderr")]

use std::process::ExitCode;

use clap::Parser;
use tidemill_operator::{args::Args, run};
use tidemill_runtime::logs;

fn main() -> ExitCode {
    let args = Args::parse();
    tidemill_runtime::open_files::raise_limit();
    if rustls::crypto::aws_lc_rs::default_provider().install_default().is_err() {
        eprintln!("error: the TLS provider is already installed");
        return ExitCode::FAILURE;
    }
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(e) => {
            eprintln!("error: cannot start the async runtime: {e}");
            return ExitCode::FAILURE;
        }
    };
    let code = match runtime.block_on(run(args)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            let message = format!("error: {e:#}");
            if !logs::print(&message) {
                eprintln!("{message}");
            }
            ExitCode::FAILURE
        }
    };
    logs::flush();
    code
}
