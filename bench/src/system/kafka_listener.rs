//! Tidemill's Kafka listener, driven by the same Java client as Kafka.

use super::{Owners, Place, Running, System, Tidemill, java, kafka};
use crate::{args::Args, job::Job, process, work::Work};

pub(crate) struct KafkaListener {
    tidemill: Tidemill,
    place: Place,
    port: u16,
}

impl KafkaListener {
    pub(crate) fn new(args: &Args) -> anyhow::Result<Self> {
        let port = process::ports(1)?[0];
        Ok(Self {
            tidemill: Tidemill::new(args)?.with_kafka(port),
            place: Place::new(args, "tidemill")?,
            port,
        })
    }
}

impl System for KafkaListener {
    fn name(&self) -> String {
        self.tidemill.name()
    }

    fn settings(&self) -> String {
        self.tidemill.settings()
    }

    fn fetch(&self) -> anyhow::Result<()> {
        self.tidemill.fetch()?;
        java::prepare(&self.place, kafka::POM, kafka::PEER)
    }

    fn start(&self, owners: Owners) -> anyhow::Result<Running> {
        let servers = self.tidemill.start(owners)?.servers;
        java::running(&self.place, (kafka::POM, kafka::PEER), servers, format!("127.0.0.1:{}", self.port))
    }

    /// Both brokers own partitions of every topic with more than one.
    fn owner(&self, _running: &Running, _work: &Work) -> anyhow::Result<Vec<u32>> {
        Ok(vec![self.tidemill.pid("broker-1")?])
    }

    fn load(&self, running: &Running, work: &Work, records: u64) -> anyhow::Result<Job> {
        java::load(running, work, records, None)
    }
}
