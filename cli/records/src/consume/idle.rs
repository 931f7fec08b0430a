//! `consume --timeout`: the global flag, with a further meaning here when it is given.

use std::time::Duration;

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, parser::ValueSource};
use tidemill_cli_common::{error::CliError, progress::span};
use tidemill_client::{ClientError, ErrorCode, Event};

const ID: &str = "timeout";

/// How long to wait for the next record; `None`: for ever.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct IdleArgs {
    pub(super) timeout: Option<Duration>,
}

/// Whether an event restarts the timeout. Repeated warnings must not keep it from ending.
pub(super) fn is_progress(event: &Event) -> bool {
    !matches!(event, Event::Failed { .. })
}

/// The error after `timeout` without a record. `help` is for a consumer that had no error.
pub(super) fn timed_out(
    what: &str,
    timeout: Duration,
    last_error: Option<ClientError>,
    help: &str,
) -> CliError {
    let waited = format!("no records arrived for {}", span(timeout));
    let (why, help) = match last_error {
        Some(error) => {
            (format!("{waited}; last error: {error}"), "`tidemill cluster health` shows what keeps failing")
        }
        None => (waited, help),
    };
    CliError::new(what, why, ErrorCode::DeadlineExceeded).help(help)
}

impl FromArgMatches for IdleArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self::default();
        args.update_from_arg_matches(matches)?;
        Ok(args)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        // The default of the global flag is about calls; it does not end a reader that follows.
        let given = matches.value_source(ID) == Some(ValueSource::CommandLine);
        self.timeout = matches.get_one::<Duration>(ID).copied().filter(|_| given);
        Ok(())
    }
}

impl Args for IdleArgs {
    fn augment_args(command: Command) -> Command {
        // The same id as the global flag, so that it replaces it.
        command.arg(
            Arg::new(ID)
                .long("timeout")
                .value_name("DURATION")
                .value_parser(tidemill_types::units::parse_duration)
                .help("Exit with code 5 if no record arrives for this long; also the request timeout [default: wait indefinitely]"),
        )
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

#[cfg(test)]
mod tests {
    use clap::{Parser, Subcommand};

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[arg(long, global = true, default_value = "30s", value_parser = tidemill_types::units::parse_duration)]
        timeout: Duration,
        #[command(subcommand)]
        command: Sub,
    }

    #[derive(Subcommand)]
    enum Sub {
        Consume(IdleArgs),
        Other,
    }

    fn parse(words: &[&str]) -> (Duration, Option<Duration>) {
        let line = Line::try_parse_from(["x"].iter().chain(words)).unwrap();
        match line.command {
            Sub::Consume(idle) => (line.timeout, idle.timeout),
            Sub::Other => (line.timeout, None),
        }
    }

    #[test]
    fn a_timeout_shows_the_last_error() {
        let text = |error| timed_out("consume t", Duration::from_secs(5), error, "wait longer").to_string();
        let lost = ClientError::new(ErrorCode::NotReady, "object 7 does not exist");
        assert!(text(Some(lost)).contains("; last error: object 7 does not exist"));
        assert!(!text(None).contains("last error"));
    }

    #[test]
    fn only_a_given_timeout_ends_a_reader() {
        let (five, thirty) = (Duration::from_secs(5), Duration::from_secs(30));
        assert_eq!(parse(&["consume"]), (thirty, None));
        assert_eq!(parse(&["consume", "--timeout", "5s"]), (five, Some(five)));
        assert_eq!(parse(&["--timeout", "5s", "consume"]), (five, Some(five)));
        assert_eq!(parse(&["other"]), (thirty, None));
    }
}
