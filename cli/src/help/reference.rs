//! Generates the CLI and configuration references in `docs/reference`, and checks that the committed pages are current.

use std::{fs, path::Path};

use clap::{Arg, Command};

use super::{
    VALUES, examples,
    tests::{commands, help, visible},
};
use crate::roles::{bookie::Bookie, broker::Broker, keys, meta::Meta, role::Role};

const REGENERATE: &str = "UPDATE_REFERENCE=1 cargo test -p tidemill reference";

const CONFIGURATION_INTRO: &str = "\
These are the keys of the server roles. Topics and queues have [their own settings](settings.md).

`tidemill meta`, `tidemill bookie` and `tidemill broker` read each key from these sources. A later source overrides an earlier one.

| source | example |
| --- | --- |
| the YAML file given with `--config` | `data-dir: /var/lib/tidemill` |
| an environment variable | `TIDEMILL_DATA_DIR=/var/lib/tidemill` |
| a flag | `--data-dir /var/lib/tidemill` |

An unknown key is an error. `--print-config` validates the result and prints every value with its source. With `tidemill up`, set a
key for all members of a role with `--set ROLE.KEY=VALUE`.

A `DURATION` is a number of milliseconds, or has a unit (`30s`, `1h30m`, `7d`). A `SIZE` is a number of bytes, or has a unit (`512KiB`,
`10Gi`, `500MB`). A list is comma-separated, or a YAML list in a file. `localhost` can stand for the IP of a listen address.
";

fn header(title: &str) -> String {
    format!("# {title}\n\n<!-- Generated from the code. To update: {REGENERATE} -->\n\n")
}

fn row(cells: &[&str]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|").replace("\n\n", " ")).collect();
    format!("| {} |\n", cells.join(" | "))
}

fn sentence(text: &str) -> String {
    format!("{}.", text.trim_end_matches('.'))
}

fn argument_row(arg: &Arg) -> String {
    let value = arg.get_value_names().and_then(<[_]>::first).map_or("VALUE", |name| name.as_str());
    let takes_value = arg.get_action().takes_values();
    let choices: Vec<String> =
        arg.get_possible_values().iter().map(|choice| choice.get_name().to_owned()).collect();
    let value = if choices.is_empty() { value.to_owned() } else { choices.join("|") };
    let mut name: Vec<String> = arg.get_short().map(|short| format!("-{short},")).into_iter().collect();
    name.extend(arg.get_long().map(|long| format!("--{long}")));
    match name.last_mut().filter(|_| arg.is_require_equals_set()) {
        Some(long) => *long += &format!("[={value}]"),
        None => name.extend(takes_value.then_some(value)),
    }
    let help = help(arg);
    let (text, default) = match (help.rsplit_once(" [default: "), arg.get_default_values()) {
        (Some((text, default)), _) => (text, default.trim_end_matches(']').to_owned()),
        (None, [default, ..]) if takes_value => (help.as_str(), format!("`{}`", default.display())),
        _ if arg.is_required_set() => (help.as_str(), "required".to_owned()),
        _ => (help.as_str(), String::new()),
    };
    let variable = arg.get_env().map_or_else(String::new, |name| format!(" Also `{}`.", name.display()));
    row(&[&format!("`{}`", name.join(" ")), &default, &(sentence(text) + &variable)])
}

fn argument_table(command: &Command) -> String {
    let rows: String = visible(command)
        .filter(|arg| arg.get_help_heading() != Some(keys::HEADING))
        .map(argument_row)
        .collect();
    if rows.is_empty() {
        rows
    } else {
        format!("\n| argument | default | description |\n| --- | --- | --- |\n{rows}")
    }
}

fn cli_page() -> String {
    let mut page = header("CLI reference");
    for (path, command) in commands() {
        let Some(example) = examples::of(&path) else { continue };
        if path.is_empty() {
            page += "`tidemill COMMAND --help` prints the same text. Exit codes are listed with the [error codes](../errors/README.md).\n\n";
            page += &format!("```text\n{VALUES}\n```\n\n## Global options\n{}", argument_table(&command));
            continue;
        }
        let level = if path.contains(' ') { "###" } else { "##" };
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        page += &format!("\n{level} tidemill {path}\n\n{}\n", sentence(&about));
        if examples::EXAMPLES.iter().any(|(name, _)| *name == path) {
            page += &format!("\n```text\n{example}\n```\n");
        }
        page += &argument_table(&command);
        if visible(&command).any(|arg| arg.get_help_heading() == Some(keys::HEADING)) {
            page += &format!("\nEvery [configuration key](configuration.md#{path}) is also a flag.\n");
        }
    }
    page
}

fn role_section<R: Role>() -> String {
    let rows: String = keys::of::<R>()
        .iter()
        .map(|key| {
            row(&[&format!("`{}`", key.name), key.value_name, &key.default, &sentence(key.description)])
        })
        .collect();
    format!("\n## {}\n\n| key | value | default | description |\n| --- | --- | --- | --- |\n{rows}", R::NAME)
}

fn configuration_page() -> String {
    let roles = [role_section::<Meta>(), role_section::<Bookie>(), role_section::<Broker>()];
    header("Configuration reference") + CONFIGURATION_INTRO + &roles.concat()
}

#[test]
fn the_pages_match_the_code() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference");
    for (name, page) in [("cli.md", cli_page()), ("configuration.md", configuration_page())] {
        let path = directory.join(name);
        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            fs::write(&path, &page).unwrap();
        }
        assert!(
            fs::read_to_string(&path).unwrap() == page,
            "docs/reference/{name} is out of date; run: {REGENERATE}"
        );
    }
}
