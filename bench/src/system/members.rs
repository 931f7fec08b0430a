//! Tidemill with three brokers and Kafka's Java client. Each member is started by itself, so that it can run on its own host and restart.

use std::{
    fs,
    net::SocketAddr,
    path::PathBuf,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};

use super::{
    interface::{Owners, System},
    java, kafka,
    place::Place,
    running::Running,
    tidemill::metric,
};
use crate::{
    args::{Args, Change},
    machine::{
        files,
        job::{Job, PATIENCE},
        network::Host,
        process::{self, Server},
    },
    outcome::MIB,
    work::Work,
};

/// Positions in the list of members, which is also that of the running servers. The metadata node is the first.
const BOOKIES: std::ops::Range<usize> = 1..4;
const BROKERS: std::ops::Range<usize> = 4..7;
/// A bookie looks for segments to sort every 10 s, and starts in the third round after writes stop at the latest.
const SORT_DELAY: Duration = Duration::from_secs(35);
/// After that, sorts follow each other without a pause, so bookies that write nothing for this long have finished.
const SORT_PAUSE: Duration = Duration::from_secs(5);
/// A bookie does not sort fewer bytes than this, unless the batches are very small.
const TOO_LITTLE_TO_SORT: f64 = 4.0 * MIB;
/// A bookie can leave this many bytes unsorted for ten minutes.
const SMALL_REMAINDER: f64 = 32.0 * MIB;

/// The hosts of the members.
#[derive(Clone, Copy)]
pub(crate) struct Layout {
    pub(crate) meta: Host,
    pub(crate) bookies: [Host; 3],
    pub(crate) brokers: [Host; 3],
}

impl Layout {
    pub(crate) const LOOPBACK: Self =
        Self { meta: Host::LOOPBACK, bookies: [Host::LOOPBACK; 3], brokers: [Host::LOOPBACK; 3] };
}

struct Member {
    role: &'static str,
    name: String,
    host: Host,
    grpc: SocketAddr,
    http: SocketAddr,
    /// Only a broker listens here.
    kafka: SocketAddr,
}

impl Member {
    fn metrics(&self) -> anyhow::Result<String> {
        // A broker that takes over many partitions with small batches can be slow to respond.
        let page = process::get_within(self.http, "/metrics", PATIENCE);
        Ok(page.with_context(|| format!("no metrics of {}", self.name))?.1)
    }

    /// `None` if the binary cannot sort.
    fn sorting(&self) -> anyhow::Result<Option<Sorting>> {
        let page = self.metrics()?;
        if !page.contains("tidemill_bookie_sorted_segments_total") {
            return Ok(None);
        }
        Ok(Some(Sorting {
            stored: metric(&page, "tidemill_bookie_payload_bytes_total")?,
            rewritten: metric(&page, "tidemill_bookie_rewritten_bytes_total")?,
        }))
    }
}

/// A bookie's bytes. The rewritten ones include headers and indexes, so they overstate the sorted entries a little.
#[derive(Clone, Copy, Debug)]
struct Sorting {
    stored: f64,
    rewritten: f64,
}

impl Sorting {
    fn share(self) -> f64 {
        (self.rewritten / self.stored).min(1.0)
    }

    fn is_complete(self) -> bool {
        (self.rewritten > 0.0 || self.stored < TOO_LITTLE_TO_SORT)
            && self.stored - self.rewritten < SMALL_REMAINDER
    }
}

pub(crate) struct Members {
    place: Place,
    binary: PathBuf,
    /// The binary of the bookies and the metadata node.
    bookie_binary: PathBuf,
    changes: Vec<Change>,
    all: Vec<Member>,
}

impl Members {
    pub(crate) fn new(args: &Args, layout: Layout) -> anyhow::Result<Self> {
        let roles = [("meta", &[layout.meta][..]), ("bookie", &layout.bookies), ("broker", &layout.brokers)];
        let hosts = roles.into_iter().flat_map(|(role, hosts)| (0..).zip(hosts).map(move |h| (role, h)));
        let ports = process::lasting_ports(3 * BROKERS.end)?;
        let all = hosts.zip(ports.chunks(3)).map(|((role, (index, &host)), ports)| Member {
            role,
            name: format!("{role}-{index}"),
            host,
            grpc: host.at(ports[0]),
            http: host.at(ports[1]),
            kafka: host.at(ports[2]),
        });
        let (place, binary) = (Place::new(args, "members")?, std::path::absolute(&args.binary)?);
        let mut bookie_binary = binary.clone();
        for change in &args.set {
            if let Change::BookieBinary(file) = change {
                bookie_binary = std::path::absolute(file)?;
            }
        }
        Ok(Self { place, binary, bookie_binary, changes: args.set.clone(), all: all.collect() })
    }

    /// Starts it with an empty directory and without the Java client. The address is that of the first broker's gRPC server.
    fn start_servers(&self) -> anyhow::Result<Running> {
        files::emptied(&self.place.data)?;
        fs::create_dir_all(&self.place.logs)?;
        let mut servers = vec![self.spawn(&self.all[0])?];
        process::wait_at(self.all[0].grpc, &mut servers, PATIENCE)?;
        let mut init = Command::new(&self.bookie_binary);
        init.args(["cluster", "init", "--meta", &self.all[0].grpc.to_string()]);
        process::done(init)?;
        self.start_missing(&mut servers)?;
        Ok(Running { servers, address: self.grpc_address(), client: None })
    }

    /// The address of the first broker's gRPC server.
    pub(crate) fn grpc_address(&self) -> String {
        self.all[BROKERS.start].grpc.to_string()
    }

    /// Applies the topic settings of `--set` and `--variant` to a new topic.
    pub(crate) fn configure_topic(&self, topic: &str) -> anyhow::Result<()> {
        for change in &self.changes {
            if let Change::Topic(setting) = change {
                let mut alter = Command::new(&self.binary);
                alter.args(["--server", &self.grpc_address(), "topic", "alter", topic, "--config", setting]);
                process::done(alter).with_context(|| format!("cannot set {setting}"))?;
            }
        }
        Ok(())
    }

    fn spawn(&self, member: &Member) -> anyhow::Result<Server> {
        let Member { role, name, host, grpc, http, kafka } = member;
        let (dir, meta) = (self.place.data.join(name), format!("--meta={}", self.all[0].grpc));
        let mut command = host.command(if *role == "broker" { &self.binary } else { &self.bookie_binary });
        command.arg(role).args([
            format!("--name={name}"),
            format!("--listen={grpc}"),
            format!("--http={http}"),
        ]);
        match *role {
            "meta" => command.arg("--data-dir").arg(dir),
            "bookie" => command.arg(meta).arg("--data-dirs").arg(dir),
            _ => command.arg(meta).arg(format!("--kafka-listen={kafka}")),
        };
        for change in &self.changes {
            if let (Change::Bookie(setting), "bookie") | (Change::Broker(setting), "broker") = (change, *role)
            {
                command.arg(format!("--{setting}"));
            }
        }
        Server::start(command, self.place.logs.join(format!("{name}.log")))
    }

    /// Starts the members after the last of `servers`, and waits until all are ready.
    fn start_missing(&self, servers: &mut Vec<Server>) -> anyhow::Result<()> {
        for member in &self.all[servers.len()..] {
            servers.push(self.spawn(member)?);
        }
        for member in &self.all {
            let is_ready = || Ok(matches!(process::get_at(member.http, "/readyz"), Ok((200, _))));
            wait_until(servers, &format!("{} to be ready", member.name), is_ready)?;
        }
        Ok(())
    }

    /// A metric of each broker.
    fn of_brokers(&self, name: &str) -> anyhow::Result<Vec<f64>> {
        self.all[BROKERS].iter().map(|broker| metric(&broker.metrics()?, name)).collect()
    }

    /// Restarts the brokers, which empties their caches. Returns when they share all partitions again.
    pub(crate) fn restart_brokers(&self, running: &mut Running) -> anyhow::Result<()> {
        let owned = || self.of_brokers("tidemill_broker_partitions_owned");
        let before: f64 = owned()?.iter().sum();
        running.servers.truncate(BROKERS.start);
        self.start_missing(&mut running.servers)?;
        wait_until(&mut running.servers, &format!("the brokers to share {before} partitions again"), || {
            let opening: f64 = self.of_brokers("tidemill_broker_partitions_opening")?.iter().sum();
            Ok(opening < 1.0 && are_shared(&owned()?, before))
        })
    }

    /// Bytes of recent records that the brokers hold.
    pub(crate) fn tail_cache_bytes(&self) -> anyhow::Result<f64> {
        Ok(self.of_brokers("tidemill_broker_tail_cache_bytes")?.iter().sum())
    }

    /// Empty if the binary cannot sort.
    fn sorting(&self) -> anyhow::Result<Vec<Sorting>> {
        self.all[BOOKIES].iter().filter_map(|bookie| bookie.sorting().transpose()).collect()
    }

    /// The share of its data that the slowest bookie has sorted, from 0 to 1. `None` if the binary cannot sort.
    pub(crate) fn sorted_share(&self) -> anyhow::Result<Option<f64>> {
        Ok(self.sorting()?.into_iter().map(Sorting::share).reduce(f64::min))
    }

    /// Waits until a sort has had time to start since the load ended at `written_at`, and the bookies have stopped writing. With
    /// `small_batches`, their metrics must also show that the data is sorted, unless they have settings that may turn sorting off.
    pub(crate) fn wait_for_sorting(
        &self,
        running: &mut Running,
        written_at: Instant,
        small_batches: bool,
    ) -> anyhow::Result<()> {
        let has_settings = self.changes.iter().any(|change| matches!(change, Change::Bookie(_)));
        let (mut written, mut since) = (0.0, Instant::now());
        loop {
            running.servers.iter_mut().try_for_each(Server::check)?;
            let now = process::cost(&running.servers[BOOKIES]).written_bytes;
            // Logs and closed ledgers stay below this.
            if now > written + MIB {
                (written, since) = (now, Instant::now());
            }
            if written_at.elapsed() > SORT_DELAY && since.elapsed() > SORT_PAUSE {
                let bookies = self.sorting()?;
                let is_turned_off = has_settings && bookies.iter().all(|bookie| bookie.rewritten < 1.0);
                if !small_batches || is_turned_off || bookies.iter().all(|bookie| bookie.is_complete()) {
                    return Ok(());
                }
                ensure!(
                    since.elapsed() < PATIENCE,
                    "the bookies stopped before they had sorted: {bookies:?}"
                );
            }
            thread::sleep(Duration::from_secs(1));
        }
    }
}

/// Whether brokers that own these numbers of partitions have all `total`, and each has about as many as the others.
fn are_shared(owned: &[f64], total: f64) -> bool {
    let most = owned.iter().copied().fold(0.0, f64::max);
    owned.iter().sum::<f64>() >= total && owned.iter().all(|count| *count >= (0.75 * most).min(most - 1.0))
}

fn wait_until(
    servers: &mut [Server],
    what: &str,
    is_done: impl Fn() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + PATIENCE;
    while !is_done()? {
        servers.iter_mut().try_for_each(Server::check)?;
        ensure!(Instant::now() < deadline, "waited {PATIENCE:?} for {what}");
        thread::sleep(process::LOOK);
    }
    Ok(())
}

impl System for Members {
    fn fetch(&self) -> anyhow::Result<()> {
        ensure!(self.binary.is_file(), "{} is missing", self.binary.display());
        java::prepare(&self.place, kafka::POM, kafka::PEER)
    }

    fn start(&self, _owners: Owners) -> anyhow::Result<Running> {
        let addresses: Vec<String> =
            self.all[BROKERS].iter().map(|broker| broker.kafka.to_string()).collect();
        java::running(
            &self.place,
            (kafka::POM, kafka::PEER),
            self.start_servers()?.servers,
            addresses.join(","),
        )
    }

    fn clear(&self, running: &mut Running) -> anyhow::Result<()> {
        running.servers.clear();
        running.servers = self.start_servers()?.servers;
        Ok(())
    }

    fn create(&self, running: &Running, work: &Work) -> anyhow::Result<()> {
        java::create(running, work)?;
        self.configure_topic(&work.topic())
    }

    fn load(&self, running: &Running, work: &Work, records: u64) -> anyhow::Result<Job> {
        java::load(running, work, records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restarted_brokers_need_not_get_the_same_partitions() {
        assert!(are_shared(&[34.0, 33.0, 33.0], 100.0) && are_shared(&[31.0, 35.0, 34.0], 100.0));
        assert!(are_shared(&[3.0, 3.0, 2.0], 8.0) && !are_shared(&[4.0, 4.0, 0.0], 8.0));
        assert!(!are_shared(&[33.0, 33.0, 33.0], 100.0) && !are_shared(&[50.0, 50.0, 0.0], 100.0));
    }

    #[test]
    fn sorting_is_complete_when_only_a_small_remainder_is_left() {
        let is_complete = |(stored, rewritten): (f64, f64)| {
            Sorting { stored: stored * MIB, rewritten: rewritten * MIB }.is_complete()
        };
        assert_eq!([(900.0, 950.0), (900.0, 880.0), (12.0, 8.0), (1.0, 0.0)].map(is_complete), [true; 4]);
        assert_eq!([(900.0, 800.0), (12.0, 0.0)].map(is_complete), [false; 2]);
    }
}
