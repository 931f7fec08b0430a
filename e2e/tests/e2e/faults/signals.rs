//! A person interrupts a command: it says what it waits for, and its report comes whatever happens.

use std::{
    io::{BufRead, BufReader, Write},
    process::{Child, Stdio},
    sync::mpsc,
    thread,
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tidemill_e2e::{Cluster, Options, program, tidemill};

use super::LIMIT;

/// More than what lies between the input and the producer when nothing is taken: a pipe and a few blocks of lines.
const LINES: usize = 40_000;

/// With the cluster gone the first signal is answered at once, and the second one still gets the whole account.
#[test]
fn an_interrupted_producer_reports_without_a_cluster() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    let server = format!("--server={}", cluster.server());
    tidemill(&["topic", "create", "t", &server], b"", LIMIT)?.ok()?;
    let mut producing = program()?
        .args(["produce", "t", "--print-offsets", &server])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let done = interrupted(&mut cluster, &mut producing);
    if done.is_err() {
        producing.kill()?;
        producing.wait()?;
    }
    done
}

fn interrupted(cluster: &mut Cluster, producing: &mut Child) -> Result<()> {
    let mut input = producing.stdin.take().context("stdin")?;
    let said = lines(producing.stderr.take().context("stderr")?);
    let offsets = lines(producing.stdout.take().context("stdout")?);
    input.write_all(b"first\n")?;
    ensure!(offsets.recv_timeout(LIMIT)? == "0 0", "not the first offset");
    cluster.kill_all()?;
    input.write_all("a record that nobody acknowledges, and some more of it\n".repeat(LINES).as_bytes())?;

    let pid = Pid::from_child(producing);
    kill_process(pid, Signal::INT)?;
    let waits = said.recv_timeout(LIMIT)?;
    ensure!(waits.starts_with("interrupted: waiting for the outcome of "), "{waits}");
    kill_process(pid, Signal::INT)?;
    let status = producing.wait()?;
    let rest: Vec<String> = said.iter().collect();
    let report = rest.iter().find(|l| l.starts_with("error: ")).context("no report")?;
    ensure!(status.code() == Some(130), "{status}: {rest:?}");
    let counts: Vec<u64> = report
        .split("; ")
        .find(|part| part.contains("records acknowledged"))
        .context("no counts")?
        .split(|c: char| !c.is_ascii_digit())
        .filter_map(|n| n.parse().ok())
        .collect();
    let [acked, not_written, unknown] = counts[..] else { anyhow::bail!("{report}") };
    ensure!(acked == 1 && not_written + unknown > 0, "{report}");
    Ok(())
}

/// A reader without an end is ended by a signal: no failure is told, and what a member of a group has printed is committed.
#[test]
fn an_interrupted_reader_has_committed_what_it_printed() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    let server = format!("--server={}", cluster.server());
    tidemill(&["topic", "create", "t", &server], b"", LIMIT)?.ok()?;
    tidemill(&["produce", "t", &server], b"a\nb\n", LIMIT)?.ok()?;
    let mut reading = program()?
        .args(["consume", "t", "--group=g", &server])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let done = read_and_interrupted(&mut reading);
    if done.is_err() {
        reading.kill()?;
        reading.wait()?;
    }
    done?;
    let again = tidemill(&["consume", "t", "--group=g", "--until-end", &server], b"", LIMIT)?.ok()?;
    ensure!(again.stdout.is_empty(), "printed again: {again:?}");
    cluster.stop()
}

fn read_and_interrupted(reading: &mut Child) -> Result<()> {
    let said = lines(reading.stderr.take().context("stderr")?);
    let records = lines(reading.stdout.take().context("stdout")?);
    for want in ["a", "b"] {
        let line = records.recv_timeout(LIMIT)?;
        ensure!(line == want, "{line}");
    }
    kill_process(Pid::from_child(reading), Signal::INT)?;
    let status = reading.wait()?;
    let said: Vec<String> = said.iter().collect();
    let failed = said.iter().any(|l| l.starts_with("error"));
    ensure!(status.code() == Some(130) && !failed, "{status}: {said:?}");
    Ok(())
}

fn lines(from: impl std::io::Read + Send + 'static) -> mpsc::Receiver<String> {
    let (tell, heard) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(from).lines().map_while(Result::ok) {
            if tell.send(line).is_err() {
                return;
            }
        }
    });
    heard
}
