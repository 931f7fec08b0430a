//! Programs that run beside a load, for as long as their handle lives.

use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, ensure};

/// The arguments that turn a program which runs a command into a [`Helper`].
pub(super) const WAIT: [&str; 4] = ["--", "sh", "-c", "echo; exec cat"];

/// A program that prints a line when it is ready, and exits when its input is closed. That also happens if the benchmark is killed.
pub(crate) struct Helper(Child);

impl Helper {
    pub(super) fn start(mut command: Command) -> anyhow::Result<Self> {
        let name = command.get_program().display().to_string();
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut helper = Self(child.with_context(|| format!("cannot start {name}"))?);
        let output = helper.0.stdout.take().context("no output")?;
        ensure!(BufReader::new(output).read_line(&mut String::new())? > 0, "{name} exited at its start");
        Ok(helper)
    }

    pub(super) fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        // Waiting closes its input first.
        if let Err(error) = self.0.wait() {
            eprintln!("  cannot wait for process {}: {error}", self.0.id());
        }
    }
}
