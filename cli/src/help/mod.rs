//! Completes the derived help: an example for each command, and a value name that shows each flag's unit.

mod examples;
mod overview;
#[cfg(test)]
mod reference;
mod short;
#[cfg(test)]
mod tests;

use std::{any::TypeId, net::SocketAddr, time::Duration};

use clap::{Arg, Command};

/// Shown below the list of commands.
const VALUES: &str = "\
Values:
  DURATION  500ms, 30s, 1h30m or 7d; m is minutes, and 6months is half a year
  SIZE      4096 (bytes), 512KiB, 10Gi or 500MB; M and MB are powers of 1000
  POSITION  earliest, latest, an offset, -1h, 2026-01-31 (UTC), 2026-01-31T12:00:00Z or @UNIX_MS";

/// Shown in the help of every command, in place of the global options.
const GLOBAL_OPTIONS: &str = "`tidemill --help` lists the global options, such as --server.";

pub(crate) fn complete(command: Command) -> Command {
    let command = add_details(command, "").mut_subcommand("up", short::shorten_up);
    overview::arrange(command).after_help(format!("{VALUES}\n\n{}", example_section("")))
}

/// `path` is the command without the program's name, such as `topic create`.
fn add_details(command: Command, path: &str) -> Command {
    let footer = format!("{}\n\n{GLOBAL_OPTIONS}", example_section(path));
    let command = hide_vhost_in_create(command.mut_args(name_value));
    command.after_help(footer.trim_start().to_owned()).mut_subcommands(|subcommand| {
        let path = format!("{path} {}", subcommand.get_name());
        let alias = (subcommand.get_name() == "list").then_some("ls");
        add_details(subcommand.visible_aliases(alias), path.trim_start())
    })
}

/// `create` inherits `--vhost` from `queue` and `exchange`, but only refuses it with advice.
fn hide_vhost_in_create(command: Command) -> Command {
    let inherited =
        command.get_arguments().find(|arg| arg.get_id() == "vhost" && arg.is_global_set()).cloned();
    match inherited {
        // clap passes a global option on only to the commands that do not have it already.
        Some(vhost) => command.mut_subcommands(|subcommand| match subcommand.get_name() {
            "create" => subcommand.arg(vhost.clone().hide(true)),
            _ => subcommand,
        }),
        None => command,
    }
}

fn example_section(path: &str) -> String {
    examples::of(path).map_or_else(String::new, |example| format!("Example:\n  {example}"))
}

/// By default, clap repeats the flag's name (`--wait <WAIT>`), which says nothing about the value.
fn name_value(arg: Arg) -> Arg {
    let named = arg
        .get_value_names()
        .is_some_and(|names| names.iter().any(|name| !name.eq_ignore_ascii_case(arg.get_id().as_str())));
    if named || arg.is_positional() || !arg.get_action().takes_values() {
        return arg;
    }
    let names = [
        (TypeId::of::<Duration>(), "DURATION"),
        (TypeId::of::<SocketAddr>(), "IP:PORT"),
        (TypeId::of::<u8>(), "N"),
        (TypeId::of::<u32>(), "N"),
        (TypeId::of::<u64>(), "N"),
    ];
    let parsed = arg.get_value_parser().type_id();
    match names.into_iter().find(|(id, _)| parsed == *id) {
        Some((_, name)) => arg.value_name(name),
        None => arg,
    }
}
