//! `| head`: whoever reads the output goes away in the middle of it.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{BufRead, BufReader},
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{Cluster, Options, program};

use super::{LIMIT, at, json, real_lines};

/// The first line of what a command prints, and its exit code after nobody read on.
fn first_line(cluster: &Cluster, args: &[&str], input: &Path) -> Result<(String, Option<i32>)> {
    let mut child = program()?
        .args(args)
        .arg(format!("--server={}", cluster.server()))
        .stdin(File::open(input)?)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
    let mut line = String::new();
    let mut out = BufReader::new(child.stdout.take().context("its output")?);
    out.read_line(&mut line)?;
    drop(out);
    let end = Instant::now() + LIMIT;
    let code = loop {
        match child.try_wait()? {
            Some(status) => break status.code(),
            None if Instant::now() < end => std::thread::sleep(Duration::from_millis(10)),
            None => {
                child.kill()?;
                child.wait()?;
                anyhow::bail!("{args:?} goes on though nobody reads its output");
            }
        }
    };
    Ok((line.trim_end().to_owned(), code))
}

/// Every record is written though nobody reads its offset any more; a member of a group leaves it in order, so that the next one
/// need not wait for the end of a session, and what was on its way to nobody is read again.
#[test]
fn a_reader_that_goes_away_costs_no_record() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    at(&cluster, &["topic", "create", "t", "--partitions=4"], b"")?.ok()?;
    let lines = real_lines(50_000)?;
    let input = cluster.root().join("lines");
    std::fs::write(&input, lines.join("\n"))?;
    let (offset, code) = first_line(&cluster, &["produce", "t", "--print-offsets"], &input)?;
    ensure!(offset.ends_with(" 0") && code == Some(0), "{offset:?}, exit code {code:?}");

    let (first, code) = first_line(&cluster, &["consume", "t", "--group=g"], Path::new("/dev/null"))?;
    ensure!(code == Some(0), "exit code {code:?}");
    let group = json(&cluster, &["group", "describe", "g"])?;
    ensure!(group["state"] == "empty", "the member is still there: {group}");
    let rest = at(&cluster, &["consume", "t", "--group=g", "--until-end"], b"")?.ok()?.stdout;
    let got: BTreeSet<&str> = rest.lines().chain([first.as_str()]).collect();
    let missing = lines.iter().filter(|l| !got.contains(l.as_str())).count();
    // What was on standard output before is committed, read by `head` or not: at most the pipe and one piece of the output.
    let most = lines.iter().map(String::len).sum::<usize>() / 2;
    let bytes: usize = lines.iter().filter(|l| !got.contains(l.as_str())).map(String::len).sum();
    ensure!(bytes < most, "{missing} of {} lines were committed and read by nobody", lines.len());

    // These records fit into the pipe, so no write fails.
    at(&cluster, &["topic", "create", "few", "--partitions=1"], b"")?.ok()?;
    at(&cluster, &["produce", "few"], b"1\n2\n3\n")?.ok()?;
    let few = ["consume", "few", "--group=few"];
    assert_eq!(first_line(&cluster, &few, Path::new("/dev/null"))?, ("1".to_owned(), Some(0)));
    let one = [&few[..], &["--max=1"]].concat();
    assert_eq!(first_line(&cluster, &one, Path::new("/dev/null"))?, ("1".to_owned(), Some(0)));
    assert_eq!(at(&cluster, &[&few[..], &["--until-end"]].concat(), b"")?.ok()?.stdout, "2\n3\n");
    cluster.stop()
}
