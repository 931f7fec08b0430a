//! Runs the commands of one step, and passes their output to the terminal and to [`Output`].

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use super::output::Output;
use super::steps::Step;
use super::summary::Outcome;
use super::{Args, cpu};
use crate::kube::this_program;
use crate::workspace::Workspace;

/// The context in which a step runs.
pub(super) struct Job<'a> {
    pub(super) workspace: &'a Workspace,
    pub(super) args: &'a Args,
    /// Whether nextest is installed.
    pub(super) nextest: bool,
    /// Printed before each line while other lanes run.
    prefix: String,
    niceness: u8,
    output: Mutex<Output>,
    /// The CPU time of the commands that have ended.
    cpu: Mutex<Duration>,
}

impl<'a> Job<'a> {
    pub(super) fn new(workspace: &'a Workspace, args: &'a Args, nextest: bool) -> Self {
        let (prefix, output, cpu) = Default::default();
        Self { workspace, args, nextest, prefix, niceness: 0, output, cpu }
    }

    /// Runs `step` with this job's settings. `shared` says whether other lanes run at the same time.
    pub(super) fn run_step(&self, step: &Step, shared: bool) -> Outcome {
        println!("\n== {}: {}", step.name, step.about);
        let mut job = Self::new(self.workspace, self.args, self.nextest);
        if shared {
            job.prefix = format!("{:<12} | ", step.name);
            job.niceness = step.lane.niceness();
        }
        let started = Instant::now();
        let result = (step.run)(&job);
        let output = job.output.into_inner().unwrap_or_else(PoisonError::into_inner);
        let mut outcome = Outcome::finished(step.name, started.elapsed(), output, result);
        outcome.cpu = job.cpu.into_inner().unwrap_or_else(PoisonError::into_inner);
        let verdict = if outcome.failed() { "FAILED" } else { "ok" };
        println!("== {}: {verdict} after {:.0} s", step.name, outcome.took.as_secs_f64());
        outcome
    }

    pub(super) fn cargo(&self, args: &[&str]) -> anyhow::Result<()> {
        self.exec(&self.workspace.cargo(args))
    }

    pub(super) fn examples(&self, args: &[&str]) -> anyhow::Result<()> {
        // The examples have no long form, and `tidemill` would read the variable as a setting.
        self.exec(self.workspace.program("examples/run.sh", args, ".").env_remove("TIDEMILL_FULL"))
    }

    pub(super) fn xtask(&self, args: &[&str]) -> anyhow::Result<()> {
        self.exec(&self.xtask_command(args)?)
    }

    /// This program. `cargo xtask` would wait for cargo's lock, which another lane may hold for minutes.
    pub(super) fn xtask_command(&self, args: &[&str]) -> anyhow::Result<Command> {
        let program = this_program()?;
        Ok(self.workspace.program(program.to_str().context("the path of xtask is not UTF-8")?, args, "."))
    }

    /// Like [`Job::exec`], and also fails if the command reports no test: a filter that matches nothing proves nothing.
    pub(super) fn exec_tests(&self, command: &Command) -> anyhow::Result<()> {
        self.exec(command)?;
        self.ensure_a_test_ran()
    }

    /// Fails unless a command of this step has reported a test that passed.
    pub(super) fn ensure_a_test_ran(&self) -> anyhow::Result<()> {
        ensure!(self.output.lock().unwrap_or_else(PoisonError::into_inner).totals.passed > 0, "no test ran");
        Ok(())
    }

    /// Runs `command` to its end, and fails unless it succeeds.
    pub(super) fn exec(&self, command: &Command) -> anyhow::Result<()> {
        let program = command.get_program().display();
        // One pipe for both streams keeps their lines in order.
        let (reader, writer) = io::pipe()?;
        let mut child = self
            .with_settings(command)
            // Colour codes would hide the test counts.
            .env("CARGO_TERM_COLOR", "never")
            .stdin(Stdio::null())
            .stdout(writer.try_clone()?)
            .stderr(writer)
            .spawn()
            .with_context(|| format!("cannot start {program}"))?;
        let copied = self.copy(BufReader::new(reader));
        *self.cpu.lock().unwrap_or_else(PoisonError::into_inner) += cpu::at_exit(&child).unwrap_or_default();
        let status = child.wait()?;
        copied.context("cannot copy the output")?;
        ensure!(status.success(), "{program} failed ({status})");
        Ok(())
    }

    /// A copy of `command` with the job's niceness and environment.
    pub(super) fn with_settings(&self, command: &Command) -> Command {
        let mut copy = Command::new(command.get_program());
        if self.niceness > 0 {
            copy = Command::new("nice");
            copy.arg("-n").arg(self.niceness.to_string()).arg(command.get_program());
        }
        copy.args(command.get_args());
        if let Some(dir) = command.get_current_dir() {
            copy.current_dir(dir);
        }
        if self.args.full {
            // Read by the tests that have a long form.
            copy.env("TIDEMILL_FULL", "1");
        }
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => copy.env(name, value),
                None => copy.env_remove(name),
            };
        }
        copy
    }

    fn copy(&self, from: impl BufRead) -> io::Result<()> {
        for line in from.split(b'\n') {
            let line = line?;
            let line = String::from_utf8_lossy(&line);
            writeln!(io::stdout().lock(), "{}{line}", self.prefix)?;
            self.output.lock().unwrap_or_else(PoisonError::into_inner).read(&line);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    fn with_job(test: impl FnOnce(Job<'_>)) {
        test(Job::new(&Workspace::find().unwrap(), &Args::default(), false));
    }

    #[test]
    fn both_streams_are_read_and_the_exit_code_decides() {
        with_job(|job| {
            let error = job.exec(&shell("echo out; printf 'err' >&2; exit 3")).unwrap_err();
            assert!(error.to_string().contains('3'), "{error}");
            assert_eq!(job.output.lock().unwrap().to_string(), "  out\n  err\n");
            assert!(job.exec(&Command::new("/nonexistent/program")).is_err());
        });
    }

    #[test]
    fn a_test_command_that_runs_no_test_fails() {
        with_job(|job| assert_eq!(job.exec_tests(&shell("true")).unwrap_err().to_string(), "no test ran"));
    }

    #[test]
    fn a_niced_command_keeps_its_environment_and_directory() {
        with_job(|job| {
            let mut command =
                shell(r#"test "$SEEN" = yes && test -z "$HOME" && test $(nice) -ge 3 && test $PWD = /"#);
            command.env("SEEN", "yes").env_remove("HOME").current_dir("/");
            Job { niceness: 3, ..job }.exec(&command).unwrap();
        });
    }
}
