//! The command line of Tidemill: a cluster on a laptop, single roles, and everything that talks to a cluster.

mod ambiguous;
mod args;
mod choices;
mod commands;
mod completion;
mod help;
mod roles;
mod signals;
mod up;
mod version;

use std::process::ExitCode;

use tidemill_cli_common::output;

fn main() -> ExitCode {
    let result = args::parse().and_then(|(cli, matches)| commands::run(cli, &matches));
    let code = match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            if !e.is_quiet() {
                output::error(&e);
            }
            ExitCode::from(e.exit as u8)
        }
    };
    tidemill_runtime::logs::flush();
    code
}
