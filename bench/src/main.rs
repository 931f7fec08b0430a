//! Side-by-side benchmarks: the same work on Tidemill and on peer systems, in turn, on one machine, in one run, with
//! the limits of the machine beside them. `cargo xtask bench` builds and starts it.
//!
//! Each system runs with three copies on loopback. A round goes once through all systems; each gets an empty
//! directory, does every piece of work, and its directory is removed. Rounds are repeated and medians shown, so that a
//! slow minute of the machine meets all systems alike. Peers are driven through their own clients (`bench/peers`),
//! Tidemill through `tidemill bench`; every setting stands in the results.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "progress and tables are for the terminal")]

mod amqp;
mod args;
mod busy;
mod files;
mod job;
mod kafka_tools;
mod limits;
mod mirror;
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
mod work;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    let args = args::Args::parse();
    let result = match () {
        () if args.is_page() => page::run(&args),
        () if args.profile => profile::run(&args),
        () if args.scaling => scaling::run(&args),
        () if args.queues => queues::run(&args),
        () if args.amqp => amqp::run(&args),
        () if args.mirror => mirror::run(&args),
        () if args.security => security::run(&args),
        () if args.kafka_tools => kafka_tools::run(&args),
        () if args.transactions => transactions::run(&args),
        () => run::run(&args),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
