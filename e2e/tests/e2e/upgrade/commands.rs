//! No released command or flag is removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use anyhow::{Context, Result, ensure};
use tidemill_e2e::tidemill;

use super::{LIMIT, for_each_release};

fn help(command: &str) -> Result<String> {
    let flag = if command == "up" { "--help-all" } else { "--help" };
    let args: Vec<&str> = command.split_whitespace().chain([flag]).collect();
    Ok(tidemill(&args, b"", LIMIT)?.ok().with_context(|| format!("tidemill {command} {flag}"))?.stdout)
}

/// The flags and aliases that a help page defines. A flag that a description merely mentions does not count.
fn flags(help: &str) -> BTreeSet<&str> {
    let is_option = |line: &&str| line.starts_with("  -") || line.starts_with("      --");
    let options = help.lines().filter(is_option).filter_map(|line| line.trim_start().split("  ").next());
    let aliases = help.split("[alias").skip(1).filter_map(|rest| rest.split(']').next());
    let words =
        options.chain(aliases).flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-'));
    words.filter(|word| word.starts_with('-') && !["-", "-h", "--help"].contains(word)).collect()
}

/// Whether a command knows a flag that its help does not show.
fn is_hidden(command: &str, flag: &str) -> Result<bool> {
    let args: Vec<&str> = command.split_whitespace().chain([flag, "--help"]).collect();
    let done = tidemill(&args, b"", LIMIT)?;
    Ok(done.code == Some(0) || done.stderr.contains("a value is required"))
}

/// The lines of `commands.tsv` for every documented command below `command`.
pub(super) fn table(command: &str) -> Result<String> {
    let help = help(command)?;
    let mut lines = String::new();
    if !command.is_empty() {
        lines = format!("{command}\t{}\n", Vec::from_iter(flags(&help)).join(" "));
    }
    // The commands are between the usage and the arguments or options, under one or more headings.
    let is_end = |line: &&str| *line == "Arguments:" || line.to_lowercase().ends_with("options:");
    let section = help.lines().skip_while(|l| !l.starts_with("Usage:")).take_while(|l| !is_end(l));
    // A wrapped description is indented further than a name.
    let names = section.filter_map(|l| l.strip_prefix("  ")?.split(' ').next());
    for name in names.filter(|name| !["", "help"].contains(name)) {
        lines += &table(format!("{command} {name}").trim_start())?;
    }
    Ok(lines)
}

#[test]
fn no_command_or_flag_is_removed() -> Result<()> {
    ensure!(is_hidden("topic list", "--server")? && !is_hidden("topic list", "--colour")?);
    ensure!(table("")?.contains("\ntopic list\t"), "the commands cannot be read from the help");
    let overview = help("")?;
    let global = flags(&overview);
    // Releases share most commands, and each question to the program starts a process.
    let mut released = BTreeMap::<String, BTreeSet<String>>::new();
    for_each_release(|release| {
        for line in fs::read_to_string(release.join("commands.tsv"))?.lines() {
            let (command, flags) = line.split_once('\t').context("a line without a tab")?;
            released.entry(command.to_owned()).or_default().extend(flags.split_whitespace().map(Into::into));
        }
        Ok(())
    })?;
    let mut missing = Vec::new();
    for (command, released) in &released {
        let help = help(command)?;
        let current = flags(&help);
        for flag in released.iter().map(String::as_str) {
            if !(current.contains(flag) || global.contains(flag) || is_hidden(command, flag)?) {
                missing.push(format!("{command} {flag}"));
            }
        }
    }
    ensure!(missing.is_empty(), "removed: {missing:#?}");
    Ok(())
}
