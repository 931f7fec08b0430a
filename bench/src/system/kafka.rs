//! Kafka 4.4 in KRaft mode: three nodes that are brokers and controllers.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::ensure;

use super::{
    interface::{Owners, System},
    java,
    place::Place,
    running::Running,
};
use crate::{
    args::Args,
    machine::{
        files,
        job::{Job, PATIENCE},
        network::Host,
        process::{self, Server},
    },
    outcome::as_f64,
    work::{TRANSACTION_RECORDS, Work},
};

pub(super) const POM: &str = "kafka";
pub(super) const PEER: &str = "Kafka";

pub(crate) struct Kafka {
    place: Place,
    /// With TLS on every listener: the folder with `ca.crt` and `keystore.pem`.
    certificate: Option<PathBuf>,
    hosts: [Host; 3],
    /// Whether its new topics sync every append.
    syncs: bool,
}

/// The settings that make Kafka and its clients trust a CA.
pub(super) fn trusting(ca: &Path) -> String {
    format!("ssl.truststore.type=PEM\nssl.truststore.location={}\n", ca.display())
}

impl Kafka {
    pub(crate) fn new(args: &Args) -> anyhow::Result<Self> {
        Ok(Self::at(Place::new(args, "kafka")?))
    }

    pub(super) fn at(place: Place) -> Self {
        Self { place, certificate: None, hosts: [Host::LOOPBACK; 3], syncs: false }
    }

    /// With a node on each of these hosts.
    pub(crate) fn on(self, hosts: [Host; 3]) -> Self {
        Self { hosts, ..self }
    }

    /// With `flush.messages=1` on its topics. The servers' settings are the same, so it can use those that another instance has started.
    pub(crate) fn syncing(self) -> Self {
        Self { syncs: true, ..self }
    }

    /// With TLS on every listener. `certificate` is a folder with `ca.crt` and `keystore.pem`.
    pub(crate) fn with_tls(self, certificate: &Path) -> Self {
        Self { place: self.place.secure(), certificate: Some(certificate.to_owned()), ..self }
    }

    /// Writes the clients' settings. Returns the protocol of the listeners and the servers' settings for it.
    fn prepare_listeners(&self) -> anyhow::Result<(&'static str, String)> {
        let (Some(dir), Some(client)) = (&self.certificate, &self.place.client_properties) else {
            return Ok(("PLAINTEXT", String::new()));
        };
        let trust = trusting(&dir.join("ca.crt"));
        fs::write(client, format!("security.protocol=SSL\n{trust}"))?;
        let server = format!(
            "listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL\ninter.broker.listener.name=SSL\n\
             ssl.keystore.type=PEM\nssl.keystore.location={}\n{trust}",
            dir.join("keystore.pem").display()
        );
        Ok(("SSL", server))
    }

    /// Whether a node still has the folder of a partition that is not internal. It removes that after `log.segment.delete.delay.ms`.
    fn has_partitions(&self) -> anyhow::Result<bool> {
        for id in 1..=3 {
            for entry in fs::read_dir(self.place.data.join(format!("{id}/log")))? {
                let entry = entry?;
                if entry.path().is_dir() && !entry.file_name().to_string_lossy().starts_with("__") {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn java(&self, host: Host, heap: &str) -> Command {
        let mut java = host.command("java");
        java.args([
            &format!("-Xms{heap}"),
            &format!("-Xmx{heap}"),
            "-XX:+UseG1GC",
            "-XX:MaxGCPauseMillis=20",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
            "-cp",
            &java::all_of(&java::jars(&self.place, POM)),
        ]);
        java
    }
}

impl System for Kafka {
    fn compiles_as_it_runs(&self) -> bool {
        true
    }

    fn fetch(&self) -> anyhow::Result<()> {
        java::prepare(&self.place, POM, PEER)
    }

    fn start(&self, _owners: Owners) -> anyhow::Result<Running> {
        files::emptied(&self.place.data)?;
        fs::create_dir_all(&self.place.logs)?;
        let (protocol, security) = self.prepare_listeners()?;
        let ports = process::ports(6)?;
        let addresses: Vec<_> = self.hosts.iter().cycle().zip(ports).map(|(host, p)| host.at(p)).collect();
        let (clients, controllers) = addresses.split_at(3);
        let voters: Vec<String> =
            controllers.iter().zip(1..).map(|(address, id)| format!("{id}@{address}")).collect();
        let mut servers = Vec::new();
        for ((client, controller), id) in clients.iter().zip(controllers).zip(1..) {
            let dir = self.place.data.join(id.to_string());
            fs::create_dir_all(&dir)?;
            let config = format!(
                "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={}\n\
                 listeners={protocol}://{client},CONTROLLER://{controller}\n\
                 controller.listener.names=CONTROLLER\nlog.dirs={}\ndefault.replication.factor=3\n\
                 min.insync.replicas=2\noffsets.topic.replication.factor=3\n\
                 socket.send.buffer.bytes=-1\nsocket.receive.buffer.bytes=-1\nreplica.socket.receive.buffer.bytes=-1\n\
                 log.segment.delete.delay.ms=1000\n\
                 transaction.state.log.replication.factor=3\ngroup.initial.rebalance.delay.ms=0\n{security}",
                voters.join(","),
                dir.join("log").display()
            );
            let file = dir.join("server.properties");
            fs::write(&file, config)?;
            let mut format = self.java(Host::LOOPBACK, "256m");
            format
                .args(["kafka.tools.StorageTool", "format", "-t", "AAAAAAAAQACAAAAAAAAAAA", "-c"])
                .arg(&file);
            process::done(format)?;
        }
        for (host, id) in self.hosts.into_iter().zip(1..) {
            let mut server = self.java(host, "1g");
            let file = self.place.data.join(id.to_string()).join("server.properties");
            server.arg("kafka.Kafka").arg(file);
            servers.push(Server::start(server, self.place.logs.join(format!("kafka-{id}.log")))?);
        }
        for address in clients {
            process::wait_at(*address, &mut servers, Duration::from_secs(120))?;
        }
        let address: Vec<String> = clients.iter().map(ToString::to_string).collect();
        java::running(&self.place, (POM, PEER), servers, address.join(","))
    }

    fn clear(&self, running: &mut Running) -> anyhow::Result<()> {
        running.call("all clear", Duration::ZERO)?.finish(|| false)?;
        let deadline = Instant::now() + PATIENCE;
        while self.has_partitions()? {
            ensure!(Instant::now() < deadline, "Kafka has not deleted its topics after {PATIENCE:?}");
            std::thread::sleep(process::LOOK);
        }
        Ok(())
    }

    fn create_topic(&self, running: &Running, topic: &str, partitions: u32) -> anyhow::Result<()> {
        java::create(running, topic, &format!("partitions={partitions} syncs={}", u8::from(self.syncs)))
    }

    /// The first node's `.log` files. The indexes are preallocated, and their contents would add half a percent.
    fn stored_bytes(&self, topic: &str) -> anyhow::Result<f64> {
        let mut bytes = 0;
        for partition in 0.. {
            let dir = self.place.data.join(format!("1/log/{topic}-{partition}"));
            if !dir.exists() {
                break;
            }
            for file in files::with_extension(&dir, "log")? {
                bytes += fs::metadata(file)?.len();
            }
        }
        ensure!(bytes > 0, "the first node has no records of {topic}");
        Ok(as_f64(bytes))
    }

    fn transactions_client(&self, running: &Running, warmup: Duration) -> anyhow::Result<Option<Command>> {
        let mut client = self.java(Host::LOOPBACK, "1g");
        // The launcher compiles a single source file by itself.
        client.arg(self.place.clients.join("java/KafkaTransactions.java")).arg(&running.address).args([
            "1".to_owned(),
            TRANSACTION_RECORDS.to_string(),
            warmup.as_millis().to_string(),
        ]);
        Ok(Some(client))
    }

    fn load(&self, running: &Running, work: &Work, records: u64) -> anyhow::Result<Job> {
        java::load(running, work, records)
    }
}
