//! `--perf-report`: summarises the samples that `--perf` took during the loads of the page.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use anyhow::ensure;

use super::{WIDEST, stages};
use crate::{
    args::Args,
    machine::{files, perf, process},
    outcome::as_f64,
};

/// The role of the kernel's threads and of processes that are neither servers nor the Java client.
const OTHER: &str = "other";
/// The most rows of a table.
const ROWS: usize = 25;

/// Prints Markdown.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let name = |file: &Path| file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let mut all = files::with_extension(&args.profiles(), perf::SAMPLES)?;
    all.retain(|file| args.wants(&name(file)));
    ensure!(!all.is_empty(), "no profile in {} is selected", args.profiles().display());
    for file in all {
        let roles = serde_json::from_str(&fs::read_to_string(file.with_extension(perf::ROLES))?)?;
        let mut script = Command::new("perf");
        script.args(["script", "--no-inline", "-F", "comm,pid,ip,sym", "-i"]).arg(&file);
        println!("## {}\n\n{}", name(&file), summary(&process::done(script)?, &roles));
    }
    Ok(())
}

/// `script` has a paragraph for each sample: a line with the thread's name and the process ID, and then the stack from its top.
fn summary(script: &str, roles: &BTreeMap<u32, String>) -> String {
    let (mut processes, mut threads, mut functions, mut stacks) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for (head, stack) in script.split("\n\n").filter_map(|sample| sample.trim().split_once('\n')) {
        let Some((thread, pid)) = head.trim().rsplit_once(' ') else { continue };
        // An idle core has the ID 0.
        let Ok(pid @ 1..) = pid.parse::<u32>() else { continue };
        let role = roles.get(&pid).map_or(OTHER, String::as_str);
        processes.push(role.to_owned());
        threads.push(format!("{role}: {}", thread.trim_end_matches(|c: char| !c.is_alphabetic())));
        if role != OTHER && role != perf::CLIENT {
            let top = stack.lines().next().and_then(|line| line.trim().split_once(' '));
            let function: String = top.map_or("", |(_, name)| name).chars().take(WIDEST).collect();
            functions.push(format!("{role}: `{function}`"));
            stacks.push(stack);
        }
    }
    let counts = format!("{} samples of busy cores, {} of them in servers.\n", processes.len(), stacks.len());
    [
        counts,
        shares("process | share of the busy cores", &processes),
        shares("threads | share of the busy cores", &threads),
        stages::table(&stacks.join("\n\n")),
        shares("function | share of the servers' CPU", &functions),
    ]
    .join("\n")
}

/// A table of the most frequent names.
fn shares(head: &str, names: &[String]) -> String {
    let mut counts = BTreeMap::<&str, u64>::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    let mut rows: Vec<_> = counts.into_iter().collect();
    rows.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let mut text = format!("| {head} |\n| --- | ---: |\n");
    for (name, count) in rows.into_iter().take(ROWS) {
        text += &format!("| {name} | {:.1} % |\n", as_f64(count) / as_f64(names.len() as u64) * 100.0);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_cores_do_not_count_and_only_servers_have_functions() {
        let script = "swapper     0 \n\t ff idle\n\nlane 0    7 \n\t 1a crc32c\n\t 2b main\n\njava     9 \n\t 3c poll\n\n";
        let text = summary(script, &BTreeMap::from([(7, "bookie".to_owned()), (9, perf::CLIENT.to_owned())]));
        for row in ["| bookie: lane | 50.0 % |", "| checksums | 100 % |", "| bookie: `crc32c` | 100.0 % |"] {
            assert!(text.contains(row), "{text}");
        }
    }
}
