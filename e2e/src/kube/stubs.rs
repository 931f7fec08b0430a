//! Pods that run `tidemill-e2e-client`: generated gRPC stubs and one Service address.

use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::client::{Job, pod};
use super::kubectl::kubectl;

/// A running pod of the test client.
#[derive(Debug)]
pub struct StubClient {
    namespace: String,
    name: String,
    job: Job,
    input: Option<Attachment>,
}

/// A `kubectl attach` process, which forwards its standard input to the pod.
#[derive(Debug)]
struct Attachment(Child);

impl StubClient {
    /// Starts the client with `args`, which are all that it knows about the cluster, and waits until it runs.
    ///
    /// # Errors
    /// `TIDEMILL_E2E_CLIENT_IMAGE` is not set, or the pod does not start.
    pub fn start(namespace: &str, name: &str, args: &[&str]) -> Result<Self> {
        let image = std::env::var("TIDEMILL_E2E_CLIENT_IMAGE")
            .context("TIDEMILL_E2E_CLIENT_IMAGE must name the image of `cargo xtask image --test-client`")?;
        let mut object = pod(name, "none", namespace, args, &json!({ "name": "in", "emptyDir": {} }))?;
        let container = &mut object["spec"]["containers"][0];
        container["image"] = json!(image);
        container["env"] = json!([]);
        container["stdin"] = json!(true);
        container["stdinOnce"] = json!(true);
        let job = Job::run_pod(namespace, name, &object)?;
        Ok(Self { namespace: namespace.to_owned(), name: name.to_owned(), job, input: None })
    }

    /// Writes to the client's standard input.
    ///
    /// # Errors
    /// The client has exited.
    pub fn write(&mut self, text: &str) -> Result<()> {
        if self.input.is_none() {
            let mut attach = Command::new("kubectl");
            attach.args(["attach", "--stdin", "--quiet", "-n", &self.namespace, &self.name]);
            let child =
                attach.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().context("kubectl attach")?;
            self.input = Some(Attachment(child));
        }
        let stdin =
            self.input.as_mut().and_then(|input| input.0.stdin.as_mut()).context("no standard input")?;
        stdin.write_all(text.as_bytes()).with_context(|| format!("cannot write to {}", self.name))
    }

    /// Everything that the client has printed so far.
    ///
    /// # Errors
    /// The client has exited.
    pub fn log(&self) -> Result<String> {
        let log = kubectl(&["logs", "-n", &self.namespace, &self.name])?.ok()?.stdout;
        let last_line = log.lines().last().unwrap_or_default();
        ensure!(self.job.runs()?, "{} has exited: {last_line}", self.name);
        Ok(log)
    }

    /// Closes the client's standard input, waits until it exits, and returns what it printed.
    ///
    /// # Errors
    /// It failed, or did not exit within `limit`.
    pub fn finish(mut self, limit: Duration) -> Result<String> {
        drop(self.input.as_mut().and_then(|input| input.0.stdin.take()));
        self.job.finish(limit)
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        // It has usually exited together with the pod.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}
