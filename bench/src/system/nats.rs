//! NATS Server 2.15 with JetStream: three nodes that sync before they acknowledge.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use anyhow::Context;

use super::{Owners, Place, Running, System, java};
use crate::{
    files,
    job::Job,
    process::{self, Server},
    work::Work,
};

const POM: &str = "clients";
const PEER: &str = "Nats";
const MODULE: &str = "github.com/nats-io/nats-server/v2@v2.15.2";
/// What its publishers are told to keep to; more only queue.
const RECORDS_IN_FLIGHT: u64 = 4_000;

pub(super) struct Nats {
    place: Place,
}

impl Nats {
    pub(super) fn new(place: Place) -> Self {
        Self { place }
    }

    fn binary(&self) -> PathBuf {
        self.place.packages.join("bin").join("nats-server")
    }
}

impl System for Nats {
    fn name(&self) -> String {
        "NATS, sync always".to_owned()
    }

    fn settings(&self) -> String {
        format!(
            "a file stream with three replicas per partition, sync_interval always; no batches, {RECORDS_IN_FLIGHT} records in flight"
        )
    }

    fn fetch(&self) -> anyhow::Result<()> {
        if !self.binary().exists() {
            let mut go = Command::new("go");
            go.args(["install", MODULE]).env("GOBIN", self.place.packages.join("bin"));
            process::done(go).context("the server is a Go module")?;
        }
        java::prepare(&self.place, POM, PEER)
    }

    fn start(&self, _owners: Owners) -> anyhow::Result<Running> {
        files::emptied(&self.place.data)?;
        fs::create_dir_all(&self.place.logs)?;
        let ports = process::ports(6)?;
        let (clients, routes) = ports.split_at(3);
        let all: Vec<String> = routes.iter().map(|p| format!("nats://127.0.0.1:{p}")).collect();
        let mut servers = Vec::new();
        for ((client, route), id) in clients.iter().zip(routes).zip(1..) {
            let store = self.place.data.join(id.to_string());
            fs::create_dir_all(&store)?;
            let config = format!(
                "server_name: n{id}\nlisten: 127.0.0.1:{client}\nmax_pending: 512MB\n\
                 jetstream {{ store_dir: \"{}\", max_file_store: 40GB, sync_interval: always }}\n\
                 cluster {{ name: c, listen: 127.0.0.1:{route}, routes: [{}] }}\n",
                store.display(),
                all.join(",")
            );
            let file = self.place.data.join(format!("{id}.conf"));
            fs::write(&file, config)?;
            let mut server = Command::new(self.binary());
            server.arg("-c").arg(file);
            servers.push(Server::start(server, self.place.logs.join(format!("nats-{id}.log")))?);
        }
        for port in clients {
            process::wait_for(*port, &mut servers, Duration::from_secs(30))?;
        }
        let address: Vec<String> = clients.iter().map(|p| format!("nats://127.0.0.1:{p}")).collect();
        java::running(&self.place, (POM, PEER), servers, address.join(","))
    }

    fn load(&self, running: &Running, work: &Work, records: u64) -> anyhow::Result<Job> {
        java::load(running, work, records, Some(RECORDS_IN_FLIGHT))
    }
}
