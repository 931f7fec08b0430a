//! What a system has to offer to be compared.

use std::{process::Command, time::Duration};

use super::{java, running::Running};
use crate::{
    machine::{job::Job, process},
    work::Work,
};

/// A system with three copies on this machine.
pub(crate) trait System {
    /// Whether its servers get faster while they run.
    fn compiles_as_it_runs(&self) -> bool {
        false
    }

    /// Gets what it needs. An error means that the system is missing.
    fn fetch(&self) -> anyhow::Result<()>;

    /// Starts it on an empty directory and waits until it has acknowledged a record.
    fn start(&self, owners: Owners) -> anyhow::Result<Running>;

    /// Deletes all topics and frees their disk space, if the system can do so at once. Java processes continue, and stay warm.
    fn clear(&self, _running: &mut Running) -> anyhow::Result<()> {
        Ok(())
    }

    /// Makes the topic of a piece of work.
    fn create(&self, running: &Running, work: &Work) -> anyhow::Result<()> {
        self.create_topic(running, &work.topic(), work.partitions)
    }

    /// Creates a topic through the Java client.
    fn create_topic(&self, running: &Running, topic: &str, partitions: u32) -> anyhow::Result<()> {
        java::create(running, topic, &format!("partitions={partitions}"))
    }

    /// The bytes that one replica of `topic` takes, if that is the only large one. Preallocated space does not count.
    fn stored_bytes(&self, _topic: &str) -> anyhow::Result<f64> {
        anyhow::bail!("the stored bytes of this system cannot be counted")
    }

    /// The processes of a server that owns partitions of the topic, beside others that do.
    fn owner(&self, running: &Running, _work: &Work) -> anyhow::Result<Vec<u32>> {
        Ok(process::of(running.servers.last()))
    }

    /// The client that measures transactions, after unmeasured rounds for `warmup`. `None` if the system has none.
    fn transactions_client(&self, _running: &Running, _warmup: Duration) -> anyhow::Result<Option<Command>> {
        Ok(None)
    }

    /// Sets its client to work; a reader ends after `records`.
    fn load(&self, running: &Running, work: &Work, records: u64) -> anyhow::Result<Job>;
}

/// How many processes may own partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owners {
    /// As the system is measured.
    Usual,
    /// Two at least, so that one can fail.
    Several,
    /// As many as Kafka has. Only for Tidemill.
    Three,
}
