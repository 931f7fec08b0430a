//! Ourselves: one meta, three bookies, one broker, each a process; three copies, two acknowledge.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};

use super::{
    interface::{Owners, System},
    place::Place,
    running::Running,
};
use crate::{
    args::Args,
    machine::{
        files,
        job::Job,
        process::{self, Server},
    },
    work::{IN_FLIGHT, Kind, TRANSACTION_RECORDS, Work},
};

/// The grants of the user that does the work on a secure cluster.
const GRANTS: [&str; 2] = ["--allow=read,write,manage:topic:*", "--allow=read:group:*"];
/// A broker's own default. `up` would give it a quarter of that, which is too little to read ahead in a replay.
const BROKER_MEMORY: &str = "--set=broker.memory-bytes=1GiB";
const LOG: &str = "tidemill.log";

#[derive(Clone)]
pub(crate) struct Tidemill {
    place: Place,
    binary: PathBuf,
    /// The value of `up --kafka`.
    kafka: String,
    /// On a secure cluster: the user of its clients, whose token is in the data directory.
    user: Option<&'static str>,
    /// Further flags of `up`.
    flags: Vec<String>,
    /// Environment variables of servers and clients.
    environment: &'static [(&'static str, &'static str)],
}

impl Tidemill {
    pub(crate) fn new(args: &Args) -> anyhow::Result<Self> {
        Ok(Self {
            place: Place::new(args, "tidemill")?,
            binary: std::path::absolute(&args.binary)?,
            kafka: "off".to_owned(),
            user: None,
            flags: Vec::new(),
            environment: &[],
        })
    }

    /// Also serves the Kafka protocol on this loopback port.
    pub(crate) fn with_kafka(self, port: u16) -> Self {
        Self { kafka: format!("127.0.0.1:{port}"), ..self }
    }

    /// Also passes these flags to `up`.
    pub(crate) fn with_flags(self, flags: Vec<String>) -> Self {
        Self { flags, ..self }
    }

    /// Sets these variables for servers and clients.
    pub(crate) fn with_environment(self, environment: &'static [(&'static str, &'static str)]) -> Self {
        Self { environment, ..self }
    }

    /// Runs with `up --secure`, and its clients as a user that is no administrator.
    pub(crate) fn secure(self) -> Self {
        Self { user: Some("bench"), ..self }
    }

    /// Copies the certificate of a secure cluster for Kafka, so that both use the same kind of key.
    pub(crate) fn keep_certificate(&self, to: &Path) -> anyhow::Result<()> {
        let from = self.tls_dir();
        files::emptied(to)?;
        fs::copy(from.join("ca.crt"), to.join("ca.crt"))?;
        let own = fs::read_to_string(from.join("tls.key"))? + &fs::read_to_string(from.join("tls.crt"))?;
        files::write_private(&to.join("keystore.pem"), &own)
    }

    /// The folder with the certificates of a secure cluster.
    pub(super) fn tls_dir(&self) -> PathBuf {
        self.place.data.join("tls")
    }

    /// The name and the token of its clients' user.
    pub(super) fn credentials(&self) -> anyhow::Result<Option<(&str, String)>> {
        let Some(user) = self.user else { return Ok(None) };
        let token = fs::read_to_string(self.place.data.join(format!("{user}.token")));
        Ok(Some((user, token.with_context(|| format!("no token of {user}"))?.trim().to_owned())))
    }

    /// Creates the user of the clients, and saves its token.
    fn add_user(&self, running: &Running, name: &str) -> anyhow::Result<()> {
        let mut create = Self { user: Some("admin"), ..self.clone() }.client()?;
        create.args(["--server", &running.address, "user", "create", name, "-o", "token"]).args(GRANTS);
        files::write_private(&self.place.data.join(format!("{name}.token")), &process::done(create)?)
    }

    fn client(&self) -> anyhow::Result<Command> {
        let mut client = self.command();
        if let Some((_, token)) = self.credentials()? {
            client.env("TIDEMILL_CA_FILE", self.tls_dir().join("ca.crt")).env("TIDEMILL_TOKEN", token);
        }
        Ok(client)
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.binary);
        command.envs(self.environment.iter().copied());
        command
    }

    /// Starts `tidemill up` and waits until it listens; its ports for gRPC and for HTTP.
    fn up(&self, flags: &[&str]) -> anyhow::Result<(Vec<Server>, Vec<u16>)> {
        fs::create_dir_all(&self.place.logs)?;
        let ports = process::ports(2)?;
        let mut up = self.command();
        up.args(["up", BROKER_MEMORY])
            .args(flags)
            .args(&self.flags)
            .args(self.user.map(|_| "--secure"))
            .args(["--sqs", "off", "--kafka", &self.kafka])
            .arg(format!("--data-dir={}", self.place.data.display()))
            .arg(format!("--listen=127.0.0.1:{}", ports[0]))
            .arg(format!("--http=127.0.0.1:{}", ports[1]));
        let mut servers = vec![Server::start(up, self.place.logs.join(LOG))?];
        process::wait_for(ports[0], &mut servers, Duration::from_secs(60))?;
        Ok((servers, ports))
    }

    /// As [`System::start`], with what its directory holds.
    fn resume(&self, owners: Owners) -> anyhow::Result<Running> {
        let brokers = match owners {
            Owners::Usual => "--brokers=1",
            Owners::Several => "--brokers=2",
            Owners::Three => "--brokers=3",
        };
        let (mut servers, ports) = self.up(&["--processes", "--restart=never", brokers])?;
        if owners != Owners::Usual {
            let end = Instant::now() + Duration::from_secs(60);
            while !self.is_ready(ports[1]) {
                servers.iter_mut().try_for_each(Server::check)?;
                ensure!(Instant::now() < end, "the brokers are not ready");
                std::thread::sleep(Duration::from_millis(10));
            }
        }
        let running = Running { servers, address: format!("127.0.0.1:{}", ports[0]), client: None };
        if let Some(user) = self.user {
            self.add_user(&running, user)?;
        }
        let mut first = self.client()?;
        first.args(["--server", &running.address, "admin", "bench", "produce"]);
        first.args(["--topic=first", "--partitions=1", "--records=1", "--linger=0ms"]);
        process::done(first)?;
        Ok(running)
    }

    /// A secure cluster serves `/readyz` only with TLS, so its log is read instead.
    fn is_ready(&self, http_port: u16) -> bool {
        if self.user.is_some() {
            return fs::read_to_string(self.place.logs.join(LOG))
                .is_ok_and(|log| log.contains("tidemill serves on"));
        }
        matches!(process::get(http_port, "/readyz"), Ok((200, _)))
    }

    /// The process of a member such as `broker-1`.
    pub(crate) fn pid(&self, member: &str) -> anyhow::Result<u32> {
        let file = self.place.data.join(format!("pids/{member}.pid"));
        let text = fs::read_to_string(&file).with_context(|| format!("no {}", file.display()))?;
        let pid = text.split_whitespace().next().context("an empty file of a process id")?;
        Ok(pid.parse()?)
    }

    /// The process of a broker that owns a partition of `topic`.
    fn owner_of(&self, running: &Running, topic: &str) -> anyhow::Result<u32> {
        let mut describe = self.command();
        describe.args(["--server", &running.address, "topic", "describe", topic, "-o", "json"]);
        let topic: serde_json::Value = serde_json::from_str(&process::done(describe)?)?;
        let partitions = topic["partitions"].as_array().context("a topic without partitions")?;
        // The last one by name: the client begins at the first.
        let owner = partitions.iter().filter_map(|p| p["ownerName"].as_str()).max().unwrap_or_default();
        self.pid(owner)
    }

    /// The sum of a metric over the members whose names begin so.
    pub(crate) fn metric(&self, members: &str, name: &str) -> anyhow::Result<f64> {
        metric(&self.metrics(members)?, name)
    }

    /// The metrics pages of those members, one after the other.
    pub(crate) fn metrics(&self, members: &str) -> anyhow::Result<String> {
        let state: serde_json::Value =
            serde_json::from_str(&fs::read_to_string(self.place.data.join("up.json"))?)?;
        let ports = state["ports"].as_object().context("up.json without ports")?;
        let mut pages = String::new();
        for (_, port) in ports.iter().filter(|(name, _)| name.starts_with(members) && name.ends_with("-http"))
        {
            let port = port.as_u64().and_then(|p| u16::try_from(p).ok()).context("a port")?;
            pages += &process::get(port, "/metrics")?.1;
        }
        Ok(pages)
    }
}

impl System for Tidemill {
    fn fetch(&self) -> anyhow::Result<()> {
        let b = self.binary.display();
        ensure!(self.binary.is_file(), "{b} is missing: cargo build --profile dist -p tidemill");
        Ok(())
    }

    fn start(&self, owners: Owners) -> anyhow::Result<Running> {
        files::emptied(&self.place.data)?;
        self.resume(owners)
    }

    /// Starts again with one broker and an empty directory.
    fn clear(&self, running: &mut Running) -> anyhow::Result<()> {
        running.servers.clear();
        *running = self.start(Owners::Usual)?;
        Ok(())
    }

    fn create(&self, running: &Running, work: &Work) -> anyhow::Result<()> {
        let mut create = self.client()?;
        create
            .args(["--server", &running.address, "topic", "create", &work.topic()])
            .arg(format!("--partitions={}", work.partitions));
        process::done(create).map(|_| ())
    }

    fn owner(&self, running: &Running, work: &Work) -> anyhow::Result<Vec<u32>> {
        Ok(vec![self.owner_of(running, &work.topic())?])
    }

    fn transactions_client(&self, running: &Running, warmup: Duration) -> anyhow::Result<Option<Command>> {
        let mut client = self.command();
        client
            .args(["--server", &running.address, "admin", "bench", "transactions", "--json", "--rounds=1"])
            .arg(format!("--records={TRANSACTION_RECORDS}"))
            .arg(format!("--warmup={}ms", warmup.as_millis()));
        Ok(Some(client))
    }

    fn load(&self, running: &Running, work: &Work, records: u64) -> anyhow::Result<Job> {
        let mut c = self.client()?;
        c.args([
            "--server",
            &running.address,
            "admin",
            "bench",
            work.mode(),
            "--json",
            "--topic",
            &work.topic(),
        ])
        .arg(format!("--duration={}ms", work.time.as_millis()));
        if matches!(work.kind, Kind::CatchUp(_)) {
            c.arg(format!("--records={records}"));
        } else {
            c.arg(format!("--partitions={}", work.partitions))
                .arg(format!("--record-bytes={}B", work.record_bytes))
                .arg(format!("--batch-bytes={}B", work.batch_bytes))
                .arg(format!("--linger={}ms", work.linger.as_millis()))
                .arg(format!("--rate={}", work.rate()))
                .arg(format!("--in-flight={IN_FLIGHT}"))
                .arg(format!("--warmup={}ms", work.warmup.as_millis()));
        }
        Job::spawn(c, work.warmup + work.time)
    }
}

/// The sum of a metric over its labels.
pub(crate) fn metric(page: &str, name: &str) -> anyhow::Result<f64> {
    let lines =
        page.lines().filter(|l| l.strip_prefix(name).is_some_and(|rest| rest.starts_with(['{', ' '])));
    let values: Vec<f64> = lines.filter_map(|l| l.rsplit(' ').next()?.parse().ok()).collect();
    anyhow::ensure!(!values.is_empty(), "no {name} on a page of metrics");
    Ok(values.iter().sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_summed_over_labels_and_never_guessed() {
        let page = "# TYPE a counter\na_total{lane=\"0\"} 2\na_total{lane=\"1\"} 3\na_total_x 9\nb_total 4\n";
        assert!((metric(page, "a_total").unwrap() - 5.0).abs() < 1e-9);
        assert!((metric(page, "b_total").unwrap() - 4.0).abs() < 1e-9);
        assert!(metric(page, "c_total").is_err());
    }
}
