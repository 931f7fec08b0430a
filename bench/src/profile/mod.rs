//! `cargo xtask profile`: where the CPU time of the write path goes, by process and thread, and by stage and function where `perf` is installed.

pub(crate) mod report;
mod stages;

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, ensure};

use crate::{
    args::Args,
    machine::{files, perf::FREQUENCY, process},
    outcome::{Printed, as_f64},
    system::{Owners, System, Tidemill},
    work,
};

/// Of the same load before anything is counted.
const RUN_IN: Duration = Duration::from_secs(3);
/// A function below this share is not shown, percent.
const SHOWN: &str = "1";
/// Longer names of functions are cut, characters.
const WIDEST: usize = 110;

/// User and kernel time of the threads of one name in one process, ticks.
type Times = BTreeMap<(String, String), (u64, u64)>;

/// Runs the throughput work once on ourselves and prints what it cost where.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let system = Tidemill::new(args)?;
    system.fetch()?;
    fs::create_dir_all(&args.out)?;
    let work = work::reference(args);
    let running = system.start(Owners::Usual)?;
    system.create(&running, &work)?;
    let pids = members(&args.data.join("tidemill"))?;
    let full = || files::room(&args.data, args.cap_bytes()) == 0;
    // Caches and queues get their memory in the first seconds, and those page faults are paid only once.
    system.load(&running, &work::Work { time: RUN_IN, ..work.clone() }, 0)?.finish(full)?;
    let before = times(&pids);
    let samples = args.out.join("perf.data");
    let perf = sampled(&pids, &samples, work.warmup + work.time);
    let done = system.load(&running, &work, 0)?.finish(full)?;
    let after = times(&pids);
    drop(running);
    files::removed(&args.data)?;
    let printed = done.printed()?;
    ensure!(printed.records > 0, "nothing was written");
    let millions = as_f64(printed.all_records()) / 1e6;
    println!(
        "Writes of 100 B to 8 partitions: {:.0} records/s. CPU seconds per million records:\n",
        rate(&printed)
    );
    print!("{}", table(&before, &after, millions));
    match perf {
        Some(mut perf) => {
            perf.wait()?;
            let mut script = Command::new("perf");
            script.args(["script", "--no-inline", "-F", "ip,sym", "-i"]).arg(&samples);
            print!("\n{}", stages::table(&process::done(script)?));
            println!(
                "\nFunctions with at least {SHOWN} % of the servers' samples (all of them: perf report -i {}):\n",
                samples.display()
            );
            print!("{}", functions(&samples)?);
        }
        None => println!("\nWith `perf` installed stages and functions stand here, too."),
    }
    Ok(())
}

fn rate(p: &Printed) -> f64 {
    as_f64(p.records) / p.seconds.max(f64::MIN_POSITIVE)
}

/// The processes of a data directory by their names.
fn members(data: &Path) -> anyhow::Result<BTreeMap<String, u32>> {
    let dir = std::path::absolute(data)?.join("pids");
    let mut out = BTreeMap::new();
    for file in fs::read_dir(&dir).with_context(|| format!("no {}", dir.display()))?.flatten() {
        let name = file.path().file_stem().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
        out.insert(name, fs::read_to_string(file.path())?.trim().parse()?);
    }
    Ok(out)
}

fn times(pids: &BTreeMap<String, u32>) -> Times {
    let mut out = Times::new();
    for (name, pid) in pids {
        for task in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
            let stat = fs::read_to_string(task.path().join("stat")).unwrap_or_default();
            let Some((thread, user, kernel)) = thread(&stat) else { continue };
            let sum = out.entry((role(name).to_owned(), thread)).or_default();
            *sum = (sum.0 + user, sum.1 + kernel);
        }
    }
    out
}

/// `bookie-2` is a bookie.
fn role(member: &str) -> &str {
    member.split('-').next().unwrap_or(member)
}

/// Name, user and kernel ticks of a line of `/proc/PID/task/TID/stat`.
fn thread(stat: &str) -> Option<(String, u64, u64)> {
    let (name, rest) = stat.split_once('(')?.1.rsplit_once(") ")?;
    let mut ticks = rest.split(' ').skip(11).map(str::parse);
    Some((name.to_owned(), ticks.next()?.ok()?, ticks.next()?.ok()?))
}

fn table(before: &Times, after: &Times, millions: f64) -> String {
    let mut out =
        String::from("| process | threads | in the program | in the kernel |\n| --- | --- | ---: | ---: |\n");
    let mut sum = (0.0, 0.0);
    for ((process, thread), (user, kernel)) in after {
        let had = before.get(&(process.clone(), thread.clone())).copied().unwrap_or_default();
        let per_million = |now: u64, had: u64| as_f64(now.saturating_sub(had)) / process::USER_HZ / millions;
        let (user, kernel) = (per_million(*user, had.0), per_million(*kernel, had.1));
        sum = (sum.0 + user, sum.1 + kernel);
        out += &format!("| {process} | {thread} | {user:.3} | {kernel:.3} |\n");
    }
    out + &format!("| **all** | | {:.3} | {:.3} |\n", sum.0, sum.1)
}

/// `perf record` on these processes; nothing when there is none, or it may not.
fn sampled(pids: &BTreeMap<String, u32>, to: &Path, time: Duration) -> Option<std::process::Child> {
    let pids: Vec<String> = pids.values().map(ToString::to_string).collect();
    let mut perf = Command::new("perf");
    perf.args(["record", "--quiet", "-g", "-F", FREQUENCY, "-p", &pids.join(","), "-o"]).arg(to);
    perf.args(["--", "sleep", &time.as_secs().to_string()]);
    perf.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().ok()
}

fn functions(samples: &Path) -> anyhow::Result<String> {
    let mut perf = Command::new("perf");
    perf.args([
        "report",
        "--stdio",
        "--no-children",
        "--no-inline",
        "--call-graph=none",
        "--sort",
        "comm,symbol",
        "--percent-limit",
        SHOWN,
        "-i",
    ])
    .arg(samples);
    let text = process::done(perf)?;
    Ok(text.lines().filter(|l| !l.starts_with('#')).filter_map(row).collect())
}

/// A line of the report: share, thread, function. `perf` makes its columns as wide as the longest name of all, and adds an empty one.
fn row(line: &str) -> Option<String> {
    let (share, rest) = line.split_once('%')?;
    let (thread, function) = rest.split_once(" [")?;
    let function = function.trim_end_matches([' ', '-']);
    let end = function.char_indices().nth(WIDEST).map_or(function.len(), |(at, _)| at);
    let cut = if end < function.len() { "…" } else { "" };
    Some(format!("{:>6}%  {:<15}  [{}{cut}\n", share.trim(), thread.trim(), &function[..end]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_functions_are_as_long_as_their_names() {
        let line = format!("    23.81%  lane 0   [.] crc32c::update{}-      -            ", " ".repeat(300));
        assert_eq!(row(&line).unwrap(), " 23.81%  lane 0           [.] crc32c::update\n");
        let long = row(&format!(" 1.06%  sh  [k] {} - -", "é".repeat(500))).unwrap();
        assert!(long.chars().count() < 150 && long.ends_with("é…\n"), "{long}");
        assert_eq!(row(""), None);
    }

    #[test]
    fn threads_of_one_name_are_one_row() {
        let stat = "77 (lane (0)) S 1 77 77 0 -1 4194624 100 0 0 0 250 50 0 0 20 0 6 0 9 9 9";
        assert_eq!(thread(stat), Some(("lane (0)".to_owned(), 250, 50)));
        assert_eq!(thread("nonsense"), None);
        let key = (role("bookie-2").to_owned(), "lane-0".to_owned());
        let (before, after) = (Times::from([(key.clone(), (100, 0))]), Times::from([(key, (300, 100))]));
        let t = table(&before, &after, 2.0);
        assert!(
            t.contains("| bookie | lane-0 | 1.000 | 0.500 |") && t.contains("| **all** | | 1.000 | 0.500 |"),
            "{t}"
        );
    }
}
