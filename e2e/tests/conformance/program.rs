//! One running conformance program, and the events that it writes.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use serde_json::json;

/// Only a hang takes this long. It is above the libraries' delivery timeout, so that their own error shows first.
const LIMIT: Duration = Duration::from_secs(150);
const POLL: Duration = Duration::from_millis(100);

/// Polls until `is_done`. An error ends the wait at once.
pub(crate) fn until(what: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + LIMIT;
    while !is_done().with_context(|| format!("while waiting for {what}"))? {
        ensure!(Instant::now() < end, "waited {LIMIT:?} for {what}");
        thread::park_timeout(POLL);
    }
    Ok(())
}

/// One line of a program's output. Fields that an event does not have are empty.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Event {
    pub(crate) event: String,
    /// A number in a `result`, and a string in a worker's events.
    pub(crate) id: serde_json::Value,
    pub(crate) outcome: String,
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) offset: i64,
    /// Where a consumed record is in the log. It differs from `offset` after a redrive.
    pub(crate) position: i64,
    pub(crate) key: Option<String>,
    pub(crate) value: String,
    pub(crate) size: usize,
    pub(crate) traceparent: Option<String>,
    pub(crate) deliveries: u32,
    /// What an error callback got.
    pub(crate) attempt: usize,
    pub(crate) message: String,
    pub(crate) name: String,
    pub(crate) grpc: i32,
    pub(crate) code: String,
    pub(crate) subcode: String,
    pub(crate) retryable: bool,
    pub(crate) ok: bool,
    /// The length of a list.
    pub(crate) count: usize,
    pub(crate) running: usize,
    pub(crate) timestamp_ms: i64,
    pub(crate) headers: serde_json::Value,
    /// The library's counters.
    pub(crate) published: usize,
    pub(crate) handled: usize,
    pub(crate) handler_failures: usize,
    pub(crate) dead_letters: usize,
    pub(crate) reconnects: usize,
}

/// A child process, which is killed when the value is dropped.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        // It has usually exited already.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

pub(crate) struct Program {
    process: Process,
    output: PathBuf,
    /// How much of the output has become `events`.
    parsed_bytes: usize,
    events: Vec<Event>,
}

impl Program {
    /// Starts `command` without waiting for it. Its streams go to `files` with the extensions `stdout` and `stderr`.
    pub(crate) fn start(command: &mut Command, files: &Path) -> Result<Self> {
        let output = files.with_extension("stdout");
        command.stdin(Stdio::piped()).stdout(File::create(&output)?);
        command.stderr(File::create(files.with_extension("stderr"))?);
        let child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        Ok(Self { process: Process(child), output, parsed_bytes: 0, events: Vec::new() })
    }

    pub(crate) fn write(&mut self, text: &str) -> Result<()> {
        let input = self.process.0.stdin.as_mut().context("the input is closed")?;
        input.write_all(text.as_bytes()).context("the program does not read its input")
    }

    /// Reads the new events. It fails if the program has exited.
    pub(crate) fn poll(&mut self) -> Result<&Self> {
        if let Some(status) = self.process.0.try_wait()? {
            bail!("the program of {} ended early: {status}", self.output.display());
        }
        self.read()
    }

    /// Reads the new events, also after the program has exited.
    pub(crate) fn read(&mut self) -> Result<&Self> {
        let bytes = fs::read(&self.output)?;
        // The last line may still be incomplete.
        let lines = bytes[self.parsed_bytes..].split_inclusive(|byte| *byte == b'\n');
        for line in lines.filter(|line| line.ends_with(b"\n")) {
            let event = serde_json::from_slice(line);
            self.events.push(event.with_context(|| format!("not an event: {}", line.escape_ascii()))?);
            self.parsed_bytes += line.len();
        }
        Ok(self)
    }

    /// All events that have been read.
    pub(crate) fn events(&self) -> &[Event] {
        &self.events
    }

    /// The events of one kind that have been read.
    pub(crate) fn all(&self, kind: &str) -> Vec<&Event> {
        self.events.iter().filter(|event| event.event == kind).collect()
    }

    /// What the program has written to standard error, where its library logs.
    pub(crate) fn log(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(self.output.with_extension("stderr"))?).into_owned())
    }

    /// Waits until the running program has logged `text`.
    pub(crate) fn wait_for_log(&mut self, text: &str) -> Result<()> {
        until(&format!("{text:?} in the log"), || Ok(self.poll()?.log()?.contains(text)))
    }

    /// Waits until there are at least `count` events of one kind.
    pub(crate) fn wait_for(&mut self, count: usize, kind: &str) -> Result<()> {
        until(&format!("{count} `{kind}` events"), || Ok(self.poll()?.all(kind).len() >= count))
    }

    /// The event `counters` of a program that has exited.
    pub(crate) fn counters(&self) -> Result<&Event> {
        self.all("counters").pop().context("the program has reported no counters")
    }

    /// Pauses or resumes a partition in a consumer with the argument `commands`, and waits until it has called the library.
    pub(crate) fn command(&mut self, command: &str, topic: &str, partition: u32) -> Result<()> {
        let (line, done) =
            (json!({"command": command, "topic": topic, "partitions": [partition]}), format!("{command}d"));
        let before = self.poll()?.all(&done).len();
        self.write(&format!("{line}\n"))?;
        self.wait_for(before + 1, &done)
    }

    /// The most memory that the running program has had, in MiB.
    pub(crate) fn peak_mib(&self) -> Result<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.0.id()))?;
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
        Ok(peak.trim_end_matches("kB").trim().parse::<u64>()? / 1_024)
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.process.0), signal)?)
    }

    /// Sends SIGTERM, and waits for the orderly exit.
    pub(crate) fn terminate(&mut self) -> Result<()> {
        self.wait_for(1, "ready")?;
        self.signal(Signal::TERM)?;
        self.exits_with(0)
    }

    /// Closes the input, and waits for the orderly exit.
    pub(crate) fn finish(&mut self) -> Result<()> {
        drop(self.process.0.stdin.take());
        self.exits_with(0)
    }

    /// Waits until the library gives up with an error that no retry can cure.
    pub(crate) fn fails_with(&mut self, code: &str) -> Result<()> {
        self.exits_with(1)?;
        let errors = self.all("error");
        ensure!(
            errors.len() == 1 && errors[0].code == code && !errors[0].retryable,
            "not {code}: {errors:?}"
        );
        Ok(())
    }

    /// Waits for the exit, and reads the last events.
    pub(crate) fn exits_with(&mut self, code: i32) -> Result<()> {
        let what = format!("the exit of the program of {}", self.output.display());
        until(&what, || Ok(self.process.0.try_wait()?.is_some()))?;
        let status = self.process.0.wait()?;
        ensure!(status.code() == Some(code), "{what} had {status} instead of the code {code}");
        self.read().map(drop)
    }
}
