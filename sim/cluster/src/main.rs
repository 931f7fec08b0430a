//! Runs one seed. One process a seed: what is seeded is the process (random numbers, clocks).

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a command line")]

mod args;

use std::{fs::File, process::ExitCode};

use clap::Parser;
use mad_turmoil::{rand::set_rng, time::SimClocksGuard};
use rand::{SeedableRng, rngs::StdRng};
use tidemill_sim_cluster::trace::Trace;

use args::Args;

fn main() -> ExitCode {
    let args = Args::parse();
    let file = match args.trace.as_ref().map(File::create).transpose() {
        Ok(file) => file,
        Err(e) => {
            eprintln!("error: the trace cannot be written: {e}");
            return ExitCode::from(2);
        }
    };
    set_rng(StdRng::seed_from_u64(args.seed));
    let _clocks = SimClocksGuard::init();
    let trace = Trace::new(file, args.loud);
    trace.take_logs(&args.logs);
    args.rules().install();
    let outcome = args.run(&trace);
    if args.sometimes {
        trace.seen().iter().for_each(|(name, count)| println!("sometimes: {count} {name}"));
    }
    let (lines, digest) = trace.digest();
    if let Err(e) = trace.finish() {
        eprintln!("error: the trace was not written: {e}");
        return ExitCode::from(2);
    }
    let (seed, (kind, command)) = (args.seed, args.scenario());
    match outcome {
        Ok(o) => {
            println!(
                "{kind}seed {seed}: ok, {} s, {} records, {} copies, trace {digest:016x} of {lines} lines",
                o.took.as_secs(),
                o.records,
                o.copies
            );
            ExitCode::SUCCESS
        }
        Err(e) => {
            println!("{kind}seed {seed}: FAILED: {e:#}; again with: {command} --seed {seed}");
            ExitCode::FAILURE
        }
    }
}
