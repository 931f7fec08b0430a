//! No released command or flag is removed.

use std::{collections::BTreeSet, fs};

use anyhow::{Context, Result, ensure};
use tidemill_e2e::tidemill;

use super::{LIMIT, for_each_release};

fn help(command: &str) -> Result<String> {
    let args: Vec<&str> = command.split_whitespace().chain(["--help"]).collect();
    Ok(tidemill(&args, b"", LIMIT)?.ok().with_context(|| format!("tidemill {command} --help"))?.stdout)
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

/// The lines of `commands.tsv` for everything below `command`.
pub(super) fn table(command: &str) -> Result<String> {
    let help = help(command)?;
    let mut lines = String::new();
    if !command.is_empty() {
        lines = format!("{command}\t{}\n", Vec::from_iter(flags(&help)).join(" "));
    }
    let section = help.lines().skip_while(|l| *l != "Commands:").skip(1).take_while(|l| !l.is_empty());
    // A wrapped description is indented further than a name.
    let names = section.filter_map(|l| l.strip_prefix("  ")?.split(' ').next());
    for name in names.filter(|name| !["", "help"].contains(name)) {
        lines += &table(format!("{command} {name}").trim_start())?;
    }
    Ok(lines)
}

#[test]
fn no_command_or_flag_is_removed() -> Result<()> {
    for_each_release(|release| {
        let mut missing = Vec::new();
        for line in fs::read_to_string(release.join("commands.tsv"))?.lines() {
            let (command, released) = line.split_once('\t').context("a line without a tab")?;
            let help = help(command)?;
            let current = flags(&help);
            let removed = released.split_whitespace().filter(|flag| !current.contains(flag));
            missing.extend(removed.map(|flag| format!("{command} {flag}")));
        }
        ensure!(missing.is_empty(), "removed: {missing:#?}");
        Ok(())
    })
}
