//! A load client at work: a process of its own, or a call to a client that goes on running.

use std::{
    io::{self, Read, Write},
    net::{Ipv4Addr, Shutdown, TcpStream},
    process::{Child, Command, Stdio},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context, anyhow, ensure};
use rustix::process::Signal;

use super::process::{self, LOOK};
use crate::outcome::Printed;

/// What a client may take beyond its own time.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// It ends when this is dropped.
pub(crate) struct Job {
    by: By,
    pid: u32,
    cpu_before: f64,
    output: Option<JoinHandle<io::Result<String>>>,
    deadline: Instant,
    stopped: bool,
}

enum By {
    /// With the thread that reads its errors: a client that prints many warnings would block on a full pipe.
    Process(Child, Option<JoinHandle<io::Result<String>>>),
    Call(TcpStream),
}

/// What a client printed, and what it used.
pub(crate) struct Done {
    pub(crate) json: String,
    pub(crate) cpu_seconds: f64,
    /// It was told to end early.
    pub(crate) stopped: bool,
}

impl Done {
    pub(crate) fn printed(&self) -> anyhow::Result<Printed> {
        serde_json::from_str(&self.json).with_context(|| format!("not a result: {}", self.json))
    }
}

impl Job {
    /// Starts a program that is to take `time`.
    pub(crate) fn spawn(mut command: Command, time: Duration) -> anyhow::Result<Self> {
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot start {}", command.get_program().display()))?;
        let output = child.stdout.take().context("the client's output")?;
        let errors = child.stderr.take().map(|pipe| thread::spawn(move || io::read_to_string(pipe)));
        Ok(Self::new(child.id(), By::Process(child, errors), output, time))
    }

    /// Sends a line to the process `pid`, which listens at `port` (`peers/java/Main.java`).
    pub(crate) fn call(pid: u32, port: u16, line: &str, time: Duration) -> anyhow::Result<Self> {
        let mut to = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).context("the load client is gone")?;
        writeln!(to, "{line}")?;
        Ok(Self::new(pid, By::Call(to.try_clone()?), to, time))
    }

    fn new(pid: u32, by: By, output: impl Read + Send + 'static, time: Duration) -> Self {
        let output = Some(thread::spawn(move || io::read_to_string(output)));
        let deadline = Instant::now() + time + PATIENCE;
        Self { by, pid, cpu_before: process::cpu(pid), output, deadline, stopped: false }
    }

    /// Tells it to end and to report what it has.
    pub(crate) fn stop(&mut self) -> anyhow::Result<()> {
        if !std::mem::replace(&mut self.stopped, true) {
            match &self.by {
                By::Process(..) => process::signal(self.pid, Signal::INT),
                By::Call(to) => to.shutdown(Shutdown::Write)?,
            }
        }
        Ok(())
    }

    /// Waits for its end; `enough` is asked every [`LOOK`] whether it has to end early.
    pub(crate) fn finish(mut self, mut enough: impl FnMut() -> bool) -> anyhow::Result<Done> {
        let output = self.output.take().context("the client's output")?;
        while !output.is_finished() {
            ensure!(Instant::now() < self.deadline, "no result {} s after its time", PATIENCE.as_secs());
            if enough() {
                self.stop()?;
            }
            thread::sleep(LOOK);
        }
        let json = output.join().map_err(|_| anyhow!("reading the client's output"))??;
        // A process keeps its times until it is waited for.
        let cpu_seconds = process::cpu(self.pid) - self.cpu_before;
        if let By::Process(child, errors) = &mut self.by {
            let errors = errors.take().context("the client's errors")?.join();
            let why = process::last_lines(&errors.map_err(|_| anyhow!("reading the client's errors"))??);
            let status = child.wait()?;
            ensure!(status.success() || self.stopped, "the load client ended with {status}: {why}");
        } else {
            ensure!(json.starts_with('{'), "the load client says: {json}");
        }
        Ok(Done { json, cpu_seconds, stopped: self.stopped })
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let _ended_already = match &mut self.by {
            By::Process(child, _) => child.kill().and_then(|()| child.wait().map(drop)),
            By::Call(to) => to.shutdown(Shutdown::Both),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_client_that_failed_has_no_result() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo '{}'; echo 3 were not written >&2; exit 1"]);
        let failed = Job::spawn(command, Duration::ZERO).unwrap().finish(|| false).err().unwrap();
        assert!(failed.to_string().contains("3 were not written"), "{failed}");
    }

    #[test]
    fn a_client_can_print_more_warnings_than_a_pipe_holds() {
        let mut command = Command::new("sh");
        command.args(["-c", "yes warning | head -n 100000 >&2; echo '{}'"]);
        assert_eq!(Job::spawn(command, Duration::ZERO).unwrap().finish(|| false).unwrap().json, "{}\n");
    }

    #[test]
    fn a_call_that_is_stopped_still_reports() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = thread::spawn(move || {
            let (mut call, _) = listener.accept().unwrap();
            let asked = io::read_to_string(&call).unwrap();
            call.write_all(br#"{"records":7,"seconds":1}"#).unwrap();
            asked
        });
        let job = Job::call(std::process::id(), port, "t produce", Duration::ZERO).unwrap();
        let done = job.finish(|| true).unwrap();
        assert_eq!((done.stopped, done.printed().unwrap().records), (true, 7));
        assert_eq!(client.join().unwrap(), "t produce\n");
    }
}
