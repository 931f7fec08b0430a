//! Side-by-side benchmarks of Tidemill and peer systems, on one machine and in one run. `cargo xtask bench` builds and starts them.
//!
//! Each system runs with three copies on loopback. A round goes once through all systems; each gets an empty
//! directory, does every piece of work, and its directory is removed. Rounds are repeated and medians shown, so that a
//! slow minute of the machine meets all systems alike. Peers are driven through their own clients (`bench/peers`),
//! Tidemill through `tidemill bench`; every setting stands in the results.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "progress and tables are for the terminal")]

mod amqp;
mod args;
mod busy;
mod cores;
mod files;
mod job;
mod kafka_tools;
mod large;
mod limits;
mod mirror;
mod network;
mod outcome;
mod page;
mod piece;
mod process;
mod profile;
mod queues;
mod report;
mod run;
mod scaling;
mod security;
mod stages;
mod system;
mod transactions;
mod turn;
mod variant;
mod work;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    let args = args::Args::parse();
    let result = match args.baseline.as_deref() {
        _ if args.is_page() => page::run(&args),
        Some(baseline) => page::builds::run(&args, baseline),
        None if args.profile => profile::run(&args),
        None if args.scaling => scaling::run(&args),
        None if args.large_cluster => large::run(&args),
        None if args.queues => queues::run(&args),
        None if args.amqp => amqp::run(&args),
        None if args.mirror => mirror::run(&args),
        None if args.security => security::run(&args),
        None if args.kafka_tools => kafka_tools::run(&args),
        None if args.transactions => transactions::run(&args),
        None => run::run(&args),
    };
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("error: {error:#}");
    ExitCode::FAILURE
}
