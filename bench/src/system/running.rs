//! The processes of a system.

use std::time::Duration;

use anyhow::Context;

use crate::machine::{job::Job, process::Server};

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

    pub(crate) fn has_java_client(&self) -> bool {
        self.client.is_some()
    }
}
