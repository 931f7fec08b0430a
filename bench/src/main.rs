//! Side-by-side benchmarks of Tidemill and peer systems, on one machine and in one run. `cargo xtask bench` builds and starts them.
//!
//! Systems run with three replicas, and take turns at each load. Rounds are repeated and medians shown, so that a slow minute of the
//! machine affects all systems alike. Peers are driven through their own clients (`bench/peers`).
//!
//! The modules form layers, whose order is in `xtask/src/layers/bench_modules.rs`.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "progress and tables are for the terminal")]

mod args;
mod large;
mod load;
mod machine;
mod outcome;
mod page;
mod profile;
mod system;
mod work;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    let args = args::Args::parse();
    let result = if args.profile {
        profile::run(&args)
    } else if args.perf_report {
        profile::report::run(&args)
    } else if args.large_cluster {
        large::run(&args)
    } else {
        page::run(&args)
    };
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("error: {error:#}");
    ExitCode::FAILURE
}
