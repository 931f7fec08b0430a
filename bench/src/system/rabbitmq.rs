//! RabbitMQ: three nodes, quorum queues, publisher confirms.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, bail};

use super::{java, place::Place, running::Running};
use crate::{
    args::Args,
    machine::{
        files,
        process::{self, Server},
    },
};

const POM: &str = "clients";
const PEER: &str = "Rabbit";
/// The release that the AMQP listener imitates.
const CURRENT: &str = "4.2";

pub(crate) struct Rabbit {
    place: Place,
    /// The conda environment with RabbitMQ and Erlang.
    prefix: PathBuf,
}

fn install(prefix: &Path) -> anyhow::Result<()> {
    let complete = prefix.join("complete");
    if !complete.exists() {
        files::removed(prefix)?;
        let mut micromamba = Command::new("micromamba");
        micromamba
            .args([
                "create",
                "--yes",
                "--quiet",
                "--override-channels",
                "--channel",
                "conda-forge",
                "--prefix",
            ])
            .arg(prefix)
            .arg(format!("rabbitmq-server={CURRENT}"));
        process::done(micromamba).context("cannot install RabbitMQ from conda-forge")?;
        fs::write(complete, "")?;
    }
    Ok(())
}

/// Erlang's environment of a command on this cluster.
fn within<'a>(command: &'a mut Command, home: &Path, epmd: u16) -> &'a mut Command {
    command
        .env("HOME", home)
        .env("ERL_EPMD_ADDRESS", "127.0.0.1")
        .env("ERL_EPMD_PORT", epmd.to_string())
        .env("RABBITMQ_CONF_ENV_FILE", "/dev/null")
}

impl Rabbit {
    /// Fetches the release [`CURRENT`] from conda-forge, and its client.
    pub(crate) fn fetch(args: &Args) -> anyhow::Result<Self> {
        let place = Place::new(args, "rabbitmq")?;
        let prefix = place.packages.join(format!("rabbitmq-{CURRENT}"));
        install(&prefix)?;
        java::prepare(&place, POM, PEER)?;
        Ok(Self { place, prefix })
    }

    /// A command that finds this release's Erlang.
    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        let path = std::env::var("PATH").unwrap_or_default();
        command.env("PATH", format!("{}:{path}", self.prefix.join("bin").display()));
        command
    }

    /// Starts it on an empty directory and waits until it has confirmed a message.
    pub(crate) fn start(&self) -> anyhow::Result<Running> {
        let scripts = self.prefix.join("lib/rabbitmq/sbin");
        let home = self.place.data.clone();
        files::emptied(&home)?;
        fs::create_dir_all(&self.place.logs)?;
        let ports = process::ports(7)?;
        let (epmd, clients, nodes) = (ports[6], &ports[..3], &ports[3..6]);
        let cookie = home.join(".erlang.cookie");
        fs::write(&cookie, "TIDEMILLBENCH")?;
        fs::set_permissions(&cookie, std::os::unix::fs::PermissionsExt::from_mode(0o400))?;
        fs::write(home.join("plugins"), "[].")?;
        let mut mapper = self.command(Path::new("epmd"));
        mapper.args(["-address", "127.0.0.1", "-port", &epmd.to_string()]);
        let mut servers = vec![Server::start(mapper, self.place.logs.join("rabbitmq-epmd.log"))?];
        for ((client, node), id) in clients.iter().zip(nodes).zip(1..) {
            let dir = home.join(id.to_string());
            fs::create_dir_all(&dir)?;
            let peers: String = (1..=3)
                .map(|j| format!("cluster_formation.classic_config.nodes.{j} = r{j}@localhost\n"))
                .collect();
            let config = format!(
                "listeners.tcp.1 = 127.0.0.1:{client}\nloopback_users = none\ndisk_free_limit.absolute = 1GB\n\
                 cluster_formation.peer_discovery_backend = classic_config\n{peers}"
            );
            fs::write(dir.join("rabbitmq.conf"), config)?;
            let mut server = self.command(&scripts.join("rabbitmq-server"));
            within(&mut server, &home, epmd)
                .env("RABBITMQ_NODENAME", format!("r{id}@localhost"))
                .env("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1")
                .env("RABBITMQ_NODE_PORT", client.to_string())
                .env("RABBITMQ_DIST_PORT", node.to_string())
                .env("RABBITMQ_CONFIG_FILE", dir.join("rabbitmq"))
                .env("RABBITMQ_MNESIA_BASE", dir.join("mnesia"))
                .env("RABBITMQ_LOG_BASE", dir.join("log"))
                .env("RABBITMQ_ENABLED_PLUGINS_FILE", home.join("plugins"))
                .env("RABBITMQ_PID_FILE", dir.join("pid"))
                .env("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "-kernel inet_dist_use_interface {127,0,0,1}");
            servers.push(Server::start(server, self.place.logs.join(format!("rabbitmq-{id}.log")))?);
        }
        for port in clients {
            process::wait_for(*port, &mut servers, Duration::from_secs(180))?;
        }
        let end = Instant::now() + Duration::from_secs(60);
        loop {
            let mut status = self.command(&scripts.join("rabbitmqctl"));
            within(&mut status, &home, epmd).args([
                "-q",
                "-n",
                "r1@localhost",
                "cluster_status",
                "--formatter",
                "json",
            ]);
            let status = process::done(status).unwrap_or_default();
            let status: serde_json::Value = serde_json::from_str(&status).unwrap_or_default();
            if status["running_nodes"].as_array().is_some_and(|n| n.len() == 3) {
                break;
            }
            if Instant::now() > end {
                bail!("the three nodes do not form a cluster");
            }
        }
        let address: Vec<String> = clients.iter().map(|p| format!("127.0.0.1:{p}")).collect();
        java::running(&self.place, (POM, PEER), servers, address.join(","))
    }
}
