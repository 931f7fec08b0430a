//! Transactions with real processes.

mod commands;
mod transfer;

use std::{
    process::Child,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tidemill_e2e::{Cluster, Finished, tidemill};

/// A debug build on two loaded cores: longer than this is a hang.
const LIMIT: Duration = Duration::from_secs(180);

/// Runs a command line whose words are separated by single spaces.
fn run(cluster: &Cluster, line: &str, input: &str) -> Result<Finished> {
    let server = format!("--server={}", cluster.server());
    let args: Vec<&str> = line.split(' ').chain([server.as_str()]).collect();
    tidemill(&args, input.as_bytes(), LIMIT)
}

/// The sorted output lines of a command that must succeed.
fn lines(cluster: &Cluster, line: &str) -> Result<Vec<String>> {
    let mut lines: Vec<String> = run(cluster, line, "")?.ok()?.stdout.lines().map(str::to_owned).collect();
    lines.sort();
    Ok(lines)
}

fn wait_until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + LIMIT;
    while !holds()? {
        ensure!(Instant::now() < end, "{what} did not happen within {LIMIT:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

/// A child process that is killed when dropped.
struct Process(Child);

impl Process {
    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }

    fn exit_code(&mut self) -> Result<Option<i32>> {
        wait_until("the exit of a process", || Ok(self.0.try_wait()?.is_some()))?;
        Ok(self.0.wait()?.code())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}
