//! What can be asked for.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{Parser, ValueEnum};

use crate::{
    large::Size,
    page::Section,
    variant::{Change, Variant},
};

/// Flags that choose other work than that of the performance page.
const NOT_FOR_THE_PAGE: [&str; 10] = [
    "peers",
    "profile",
    "scaling",
    "queues",
    "amqp",
    "transactions",
    "kafka_tools",
    "security",
    "mirror",
    "large_cluster",
];

/// A system beside Tidemill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum PeerName {
    /// Kafka, three combined nodes, as it comes: it acknowledges from page caches.
    Kafka,
    /// The same with a flush before each acknowledgement.
    KafkaFlush,
    /// NATS JetStream, three servers that sync before they acknowledge.
    Nats,
    /// Pulsar, one broker, three bookies with a synced journal, one ZooKeeper.
    Pulsar,
    /// RabbitMQ, three nodes, quorum queues.
    Rabbitmq,
    /// ElasticMQ, one SQS server that keeps messages in memory. Only with --queues.
    Elasticmq,
}

/// Compare Tidemill with other systems on this machine.
#[derive(Clone, Debug, Parser)]
#[command(name = "cargo xtask bench")]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub(crate) struct Args {
    /// Measure every figure of docs/performance.md, and write its tables to page.md. It takes over two hours.
    #[arg(long, conflicts_with_all = NOT_FOR_THE_PAGE)]
    page: bool,
    /// Like --page, but only these sections, separated by commas. In `defaults`, --only and --skip choose among `live`, `wide`,
    /// `full speed`, `zstd and transactions` and `large batches`, and --skip can leave out `Consume`, `during writes` and `disk bytes`.
    /// In `network`, they choose among `low rate` and `full speed`, and --skip can leave out `replays`.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "NAME", conflicts_with_all = NOT_FOR_THE_PAGE)]
    pub(crate) section: Vec<Section>,
    /// Like --page, but skip the sections that already succeeded with the same build, machine and timing.
    #[arg(long = "continue", conflicts_with_all = NOT_FOR_THE_PAGE)]
    pub(crate) continues: bool,
    /// Measure only this section and save it. The benchmark passes this to itself in a new network namespace.
    #[arg(long, value_enum, hide = true)]
    pub(crate) isolated: Option<Section>,
    /// Compare --binary with this other tidemill binary. With --page or --section, it takes part in the main loads of `defaults`,
    /// `network` and `paced`. Otherwise --only and --skip choose among the loads of `defaults`, `1 KiB batches` and `256 KiB batches`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["peers", "profile", "scaling", "queues", "amqp", "transactions", "kafka_tools", "security", "mirror"])]
    pub(crate) baseline: Option<PathBuf>,
    /// In the sections `defaults` and `network`: also measure --binary with these changes, which have the form of --set. May be given
    /// several times, each for a column of its own.
    #[arg(long, value_name = "CHANGES", requires = "section")]
    pub(crate) variant: Vec<Variant>,
    /// In the sections `defaults` and `network`: change every Tidemill cluster. Give topic.KEY=VALUE, bookie.KEY=VALUE, broker.KEY=VALUE,
    /// or bookies=FILE to run the bookies and the metadata node from another binary, separated by commas.
    #[arg(long, value_name = "CHANGES", value_delimiter = ',', requires = "section")]
    pub(crate) set: Vec<Change>,
    /// In the sections `defaults` and `network`: leave out Kafka.
    #[arg(long, requires = "section")]
    pub(crate) no_kafka: bool,
    /// Records of a replay with default settings. They are written at 10,000 a second, and twice as many at full speed. Otherwise 3 million,
    /// with --quick 50,000.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1_000..=100_000_000))]
    replay_records: Option<u64>,
    /// Systems to compare with, separated by commas; none: Tidemill alone.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub(crate) peers: Vec<PeerName>,
    /// Two rounds of short runs instead of three of long ones.
    #[arg(long)]
    pub(crate) quick: bool,
    /// Rounds over all systems. Otherwise three, with --quick two.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=20))]
    pub(crate) rounds: Option<u8>,
    /// Measured time of each piece of work; a third as much comes first as a warm-up. Otherwise 12 seconds, with --page 5, and with --quick 6.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: Option<u64>,
    /// Load on servers on a Java virtual machine before anything is measured: they get faster while they run. Otherwise 150 seconds, with
    /// --page 120, and with --quick 30, which on two cores leaves Kafka at a fraction of its speed.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=600))]
    run_in: Option<u64>,
    /// Only work whose name contains this, such as `100 B` or `1000/s`; may be given several times.
    #[arg(long, value_name = "TEXT")]
    pub(crate) only: Vec<String>,
    /// No work whose name contains this; may be given several times.
    #[arg(long, value_name = "TEXT")]
    pub(crate) skip: Vec<String>,
    /// Where data lies while a system runs; removed afterwards. Its disk is the one that is measured.
    #[arg(long, default_value = "target/bench/data", value_name = "DIR")]
    pub(crate) data: PathBuf,
    /// Where the peers' packages are kept.
    #[arg(long, default_value = "target/bench/peers", value_name = "DIR")]
    pub(crate) packages: PathBuf,
    /// Where the results go: results.json, table.md and charts.
    #[arg(long, default_value = "target/bench/results", value_name = "DIR")]
    pub(crate) out: PathBuf,
    /// The tidemill binary.
    #[arg(long, env = "BENCH_BINARY", default_value = "target/dist/tidemill", value_name = "FILE")]
    pub(crate) binary: PathBuf,
    /// The folder with the peers' clients.
    #[arg(long, default_value = "bench/peers", value_name = "DIR")]
    pub(crate) clients: PathBuf,
    /// Most GiB that a system may write into its directory. Near it the system is started anew; a run that comes there all the
    /// same is stopped and said to be short.
    #[arg(long, default_value_t = 40, value_name = "GIB", value_parser = clap::value_parser!(u64).range(1..=65_536))]
    cap: u64,
    /// After so many minutes nothing new is begun; what was left out is said in the results.
    #[arg(long, default_value_t = 180, value_name = "MIN", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) within: u64,
    /// Instead of a comparison: where the CPU time of our write path goes (`cargo xtask profile`).
    #[arg(long)]
    pub(crate) profile: bool,
    /// Instead of a comparison: many partitions, clients and interleaved ledgers; --only and --skip choose among `metadata`, `take-over`,
    /// `clients` and `interleaved`.
    #[arg(long, conflicts_with_all = ["profile", "peers"])]
    pub(crate) scaling: bool,
    /// Measure work queues instead of topics. --only and --skip choose among `throughput`, `latency`, `SQS API`, `waiting messages`,
    /// `delayed messages`, `FIFO groups` and `idle queues`.
    #[arg(long, conflicts_with_all = ["profile", "scaling"])]
    pub(crate) queues: bool,
    /// Instead of the usual work: PerfTest against the AMQP listener, and with `--peers rabbitmq` against RabbitMQ 4.2. --only and --skip
    /// choose among `one queue`, `fan-out`, `one in flight`, `latency`, `exclusive queues`, `stored queues` and `backlog`.
    #[arg(long, conflicts_with_all = ["profile", "scaling", "queues", "transactions", "kafka_tools", "security"])]
    pub(crate) amqp: bool,
    /// Instead of the usual work: throughput, commit latency and catch-up reads with transactions. Of the peers, only Kafka takes part.
    #[arg(long, conflicts_with_all = ["profile", "scaling", "queues"])]
    pub(crate) transactions: bool,
    /// With --transactions: records in each topic of a round. Otherwise 5 million, with --quick 1 million.
    #[arg(long, requires = "transactions", value_name = "N", value_parser = clap::value_parser!(u64).range(100..=1_000_000_000))]
    pub(crate) records: Option<u64>,
    /// Instead of the usual work: Kafka's Java client and performance tools, against the Kafka listener and against Kafka.
    #[arg(long, conflicts_with_all = ["profile", "scaling", "queues", "transactions"])]
    pub(crate) kafka_tools: bool,
    /// Instead of the usual work: throughput in plain text and with TLS and authorization, beside Kafka with TLS, and a writer's latency
    /// beside a flood. With --kafka-tools, Kafka's performance tools run too. --only and --skip choose among `100 B`, `1 KiB`, `read` and `neighbour`.
    #[arg(long, conflicts_with_all = ["profile", "scaling", "queues", "transactions"])]
    pub(crate) security: bool,
    /// With --security: the flooding tenant's quota of bytes in, in MiB per second.
    #[arg(long, default_value_t = 5, value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..=65_536))]
    pub(crate) flood_quota: u64,
    /// Instead of the usual work: a mirror between two clusters. --only and --skip choose among `catch-up`, `lag`, `resume`, `planned` and
    /// `many topics`.
    #[arg(long, conflicts_with_all = ["profile", "scaling", "queues", "amqp", "transactions", "kafka_tools", "security", "peers"])]
    pub(crate) mirror: bool,
    /// Instead of the usual work: a cluster of many processes, metadata with many ledgers, and each role's cost per byte. --only and --skip
    /// choose among `members`, `ledgers` and `roles`.
    #[arg(long, conflicts_with_all = ["baseline", "profile", "scaling", "queues", "amqp", "transactions", "kafka_tools", "security", "mirror", "peers"])]
    pub(crate) large_cluster: bool,
    #[command(flatten)]
    pub(crate) size: Size,
    /// Leave out the limits of the machine.
    #[arg(long)]
    pub(crate) no_limits: bool,
}

impl Args {
    /// Whether sections of the performance page are measured.
    pub(crate) fn is_page(&self) -> bool {
        self.page || self.continues || !self.section.is_empty()
    }

    /// Rounds over all systems.
    pub(crate) fn rounds(&self) -> u8 {
        self.rounds.unwrap_or(if self.quick { 2 } else { 3 })
    }

    /// Measured time of a piece of work.
    pub(crate) fn time(&self) -> Duration {
        let full = if self.is_page() || self.baseline.is_some() { 5 } else { 12 };
        Duration::from_secs(self.seconds.unwrap_or(if self.quick { 6 } else { full }))
    }

    /// Length of the load that comes first.
    pub(crate) fn run_in(&self) -> Duration {
        let full = if self.is_page() || self.baseline.is_some() { 120 } else { 150 };
        Duration::from_secs(self.run_in.unwrap_or(if self.quick { 30 } else { full }))
    }

    pub(crate) fn replay_records(&self) -> u64 {
        self.replay_records.unwrap_or(if self.quick { 50_000 } else { 3_000_000 })
    }

    /// Whether work of this name is done.
    pub(crate) fn wants(&self, name: &str) -> bool {
        let named = |texts: &[String]| texts.iter().any(|text| name.contains(text.as_str()));
        (self.only.is_empty() || named(&self.only)) && !named(&self.skip)
    }

    /// The arguments for one of several Tidemill clusters, with folders of its own.
    pub(crate) fn for_build(&self, folder: &str, binary: &Path) -> Self {
        let mut own = self.clone();
        own.data.push(folder);
        own.out.push(folder);
        binary.clone_into(&mut own.binary);
        own
    }

    pub(crate) fn cap_bytes(&self) -> u64 {
        self.cap << 30
    }

    #[cfg(test)]
    pub(crate) fn of(flags: &[&str]) -> Self {
        Self::parse_from([&["bench"], flags].concat())
    }
}
