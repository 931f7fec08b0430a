//! `tidemill up --help` shows the flags that a newcomer needs, and `--help-all` shows every flag.

use clap::{Arg, ArgAction, Command};

const COMMON_FLAGS: [&str; 10] =
    ["data-dir", "listen", "http", "kafka", "secure", "bookies", "brokers", "filename", "help", "help-all"];

const MORE: &str = "\
`tidemill up --help-all` also lists the flags for other protocols, separate processes, server
settings, tiered storage, restores and mirroring.";

pub(super) fn shorten_up(up: Command) -> Command {
    let footer = up.get_after_help().map(ToString::to_string).unwrap_or_default();
    let flag =
        |name: &'static str, action| Arg::new(name).long(name).action(action).help_heading(None::<&str>);
    up.disable_help_flag(true)
        .arg(flag("help", ArgAction::HelpShort).short('h').help("Print the common flags"))
        .arg(flag("help-all", ArgAction::HelpLong).help("Print all flags"))
        .mut_args(|arg| {
            let is_common = arg.get_long().is_some_and(|name| COMMON_FLAGS.contains(&name));
            arg.hide_short_help(!is_common)
        })
        .after_help(format!("{footer}\n{MORE}"))
        .after_long_help(footer)
}
