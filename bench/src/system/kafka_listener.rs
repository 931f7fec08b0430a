//! Tidemill's Kafka listener, with as many brokers as Kafka and the same Java client.

use std::{process::Command, time::Duration};

use super::{
    interface::{Owners, System},
    java, kafka,
    place::Place,
    running::Running,
    tidemill::Tidemill,
};
use crate::{
    args::Args,
    machine::{
        files,
        job::Job,
        process::{self, Server},
    },
    work::Work,
};

pub(crate) struct KafkaListener {
    tidemill: Tidemill,
    place: Place,
    port: u16,
}

impl KafkaListener {
    pub(crate) fn new(args: &Args) -> anyhow::Result<Self> {
        let port = process::ports(1)?[0];
        // Folders of its own, so that it can run beside Kafka and another Tidemill.
        let mut own = args.clone();
        own.data.push("kafka-listener");
        own.out.push("kafka-listener");
        Ok(Self {
            tidemill: Tidemill::new(&own)?.with_kafka(port),
            place: Place::new(&own, "tidemill")?,
            port,
        })
    }

    /// With `up --secure`. The client authenticates with SASL SCRAM-SHA-512 over TLS.
    pub(crate) fn secure(self) -> Self {
        Self { tidemill: self.tidemill.secure(), place: self.place.secure(), ..self }
    }

    /// Also writes the client's credentials, which it reads again for each load.
    fn start_servers(&self) -> anyhow::Result<Vec<Server>> {
        let servers = self.tidemill.start(Owners::Three)?.servers;
        if let (Some(file), Some((user, token))) =
            (&self.place.client_properties, self.tidemill.credentials()?)
        {
            let settings = format!(
                "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
                 sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
                 username=\"{user}\" password=\"{token}\";\n{}",
                kafka::trusting(&self.tidemill.tls_dir().join("ca.crt"))
            );
            files::write_private(file, &settings)?;
        }
        Ok(servers)
    }
}

impl System for KafkaListener {
    fn fetch(&self) -> anyhow::Result<()> {
        self.tidemill.fetch()?;
        java::prepare(&self.place, kafka::POM, kafka::PEER)
    }

    fn start(&self, _owners: Owners) -> anyhow::Result<Running> {
        let servers = self.start_servers()?;
        java::running(&self.place, (kafka::POM, kafka::PEER), servers, format!("127.0.0.1:{}", self.port))
    }

    fn clear(&self, running: &mut Running) -> anyhow::Result<()> {
        running.servers.clear();
        running.servers = self.start_servers()?;
        Ok(())
    }

    fn transactions_client(&self, running: &Running, warmup: Duration) -> anyhow::Result<Option<Command>> {
        kafka::Kafka::at(self.place.clone()).transactions_client(running, warmup)
    }

    /// Every broker owns partitions of a topic with eight.
    fn owner(&self, _running: &Running, _work: &Work) -> anyhow::Result<Vec<u32>> {
        Ok(vec![self.tidemill.pid("broker-1")?])
    }

    fn load(&self, running: &Running, work: &Work, records: u64) -> anyhow::Result<Job> {
        java::load(running, work, records)
    }
}
