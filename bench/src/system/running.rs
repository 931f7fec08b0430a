//! The processes of a system.

use std::{path::Path, time::Duration};

use anyhow::Context;

use crate::machine::{helper::Helper, job::Job, perf, process::Server};

/// The process that does all work on one running system.
pub(super) struct Client {
    pub(super) process: Server,
    pub(super) port: u16,
}

/// A started system.
pub(crate) struct Running {
    pub(crate) servers: Vec<Server>,
    /// As its client wants it.
    pub(crate) address: String,
    /// The load client of a peer.
    pub(super) client: Option<Client>,
}

impl Running {
    /// Gives a peer's load client one line of work, which is expected to take `time`.
    pub(crate) fn call(&self, line: &str, time: Duration) -> anyhow::Result<Job> {
        let client = self.client.as_ref().context("this system has no Java client")?;
        Job::call(client.process.pid(), client.port, line, time)
    }

    /// Takes a profile into `dir` until the result is dropped.
    pub(crate) fn sample(&self, dir: &Path, name: &str) -> Option<Helper> {
        perf::sample(dir, name, &self.servers, self.client.as_ref().map(|client| client.process.pid()))
    }

    pub(crate) fn has_java_client(&self) -> bool {
        self.client.is_some()
    }
}
