//! What can be asked for.

mod section;
mod size;
mod variant;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{ArgGroup, Parser};

pub(crate) use self::{
    section::Section,
    size::Size,
    variant::{Change, Variant},
};

/// Flags that choose the work of the performance page.
const FOR_THE_PAGE: [&str; 4] = ["page", "section", "continues", "baseline"];

/// Compare Tidemill with other systems on this machine.
#[derive(Clone, Debug, Parser)]
#[command(name = "cargo xtask bench")]
#[command(
    after_help = "`cargo xtask bench counts` and `cargo xtask bench compare` measure Tidemill alone. Each has its own --help."
)]
#[command(group = ArgGroup::new("mode").required(true).multiple(true))]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub(crate) struct Args {
    /// Measure every figure of docs/performance.md, and write its tables to page.md. It takes over two hours.
    #[arg(long, group = "mode")]
    page: bool,
    /// Like --page, but only these sections, separated by commas. In `defaults`, --only and --skip choose among `live`, `wide`,
    /// `zstd and transactions` and `full speed`, and --skip can leave out `Consume`, `small syncs` and `during writes`. In `events`,
    /// they choose among `live lz4`, `full speed lz4` and `full speed plain`. In `batches`,
    /// they choose among `steps` and `large batches`, and --skip can leave out `disk bytes`. In `libraries`, they choose
    /// among `go` and `java`. In `network`, they choose among `low rate`
    /// and `full speed`, and --skip can leave out `replays`. In `paced`, they choose among `steps`, `on disk` and `on tmpfs`. In `idle`,
    /// they choose among `idle queues`, `idle partitions` and `mirrored`.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "NAME", group = "mode")]
    pub(crate) section: Vec<Section>,
    /// Like --page, but skip the sections that already succeeded with the same build, machine and options.
    #[arg(long = "continue", group = "mode")]
    pub(crate) continues: bool,
    /// Measure only this section and save it. The benchmark passes this to itself in a new network namespace.
    #[arg(long, value_enum, hide = true)]
    pub(crate) isolated: Option<Section>,
    /// Compare --binary with this other tidemill binary, in the main loads of `defaults`, `events`, `batches` and `network`, and in `paced` and `idle`.
    #[arg(long, value_name = "FILE")]
    pub(crate) baseline: Option<PathBuf>,
    /// In the sections `defaults`, `events`, `batches` and `network`: also measure --binary with these changes, which have the form of --set. May be given
    /// several times, each for a column of its own.
    #[arg(long, value_name = "CHANGES", requires = "section")]
    pub(crate) variant: Vec<Variant>,
    /// In the sections `defaults`, `events`, `batches` and `network`: change every Tidemill cluster. Give topic.KEY=VALUE, bookie.KEY=VALUE, broker.KEY=VALUE,
    /// or bookies=FILE to run the bookies and the metadata node from another binary, separated by commas.
    #[arg(long, value_name = "CHANGES", value_delimiter = ',', requires = "section")]
    pub(crate) set: Vec<Change>,
    /// In the sections `defaults`, `events`, `batches` and `network`: leave out Kafka.
    #[arg(long, requires = "section")]
    pub(crate) no_kafka: bool,
    /// Records of a replay with default settings. They are written at 10,000 a second. Otherwise 3 million, with --quick 50,000.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1_000..=100_000_000))]
    replay_records: Option<u64>,
    /// Records of a write at full speed with default settings. Otherwise twice --replay-records, and in `network` as many.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1_000..=200_000_000))]
    pub(crate) full_speed_records: Option<u64>,
    /// In the last round of `defaults`, `events`, `batches`, `network` and `paced`: sample the whole machine with `perf` during the main loads of
    /// every system. The samples go to `profiles` in --out.
    #[arg(long)]
    pub(crate) perf: bool,
    /// Instead of a comparison: summarise the samples that --perf has left in --out. --only and --skip choose among their file names.
    #[arg(long, group = "mode", conflicts_with_all = FOR_THE_PAGE, conflicts_with_all = ["profile", "large_cluster"])]
    pub(crate) perf_report: bool,
    /// Two rounds of short runs instead of three of long ones. The section `idle` has a hundredth of its queues and partitions.
    #[arg(long)]
    pub(crate) quick: bool,
    /// Rounds over all systems. Otherwise three, with --quick two.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=20))]
    pub(crate) rounds: Option<u8>,
    /// Measured time of each piece of work; a third as much comes first as a warm-up. Otherwise 5 seconds,
    /// with --profile and --large-cluster 12, and with --quick 6.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: Option<u64>,
    /// Load on servers on a Java virtual machine before anything is measured: they get faster while they run. Otherwise 120 seconds,
    /// and with --quick 30, which on two cores leaves Kafka at a fraction of its speed.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=600))]
    run_in: Option<u64>,
    /// Only work whose name contains this, such as `full speed` or `members`; may be given several times.
    #[arg(long, value_name = "TEXT")]
    pub(crate) only: Vec<String>,
    /// No work whose name contains this; may be given several times.
    #[arg(long, value_name = "TEXT")]
    pub(crate) skip: Vec<String>,
    /// Where data lies while a system runs; removed afterwards. Its disk is the one that is measured.
    #[arg(long, default_value = "target/bench/data", value_name = "DIR")]
    pub(crate) data: PathBuf,
    /// A directory on tmpfs, in which `paced` keeps about 5 GiB for a run without a disk.
    #[arg(long, default_value = "/dev/shm", value_name = "DIR")]
    pub(crate) tmpfs: PathBuf,
    /// Where the peers' packages are kept.
    #[arg(long, default_value = "target/bench/peers", value_name = "DIR")]
    pub(crate) packages: PathBuf,
    /// Where the results and the servers' logs go.
    #[arg(long, default_value = "target/bench/results", value_name = "DIR")]
    pub(crate) out: PathBuf,
    /// The tidemill binary.
    #[arg(long, env = "BENCH_BINARY", default_value = "target/dist/tidemill", value_name = "FILE")]
    pub(crate) binary: PathBuf,
    /// The folder with the peers' clients.
    #[arg(long, default_value = "bench/peers", value_name = "DIR")]
    pub(crate) clients: PathBuf,
    /// Most GiB that a system may write into its directory. A load that reaches it fails.
    #[arg(long, default_value_t = 40, value_name = "GIB", value_parser = clap::value_parser!(u64).range(1..=65_536))]
    cap: u64,
    /// Instead of a comparison: where the CPU time of our write path goes (`cargo xtask profile`).
    #[arg(long, group = "mode", conflicts_with_all = FOR_THE_PAGE)]
    pub(crate) profile: bool,
    /// Instead of the usual work: a cluster of many processes, metadata with many ledgers, and each role's cost per byte. --only and --skip
    /// choose among `members`, `ledgers`, `rebuild` and `roles`.
    #[arg(long, group = "mode", conflicts_with_all = FOR_THE_PAGE, conflicts_with = "profile")]
    pub(crate) large_cluster: bool,
    #[command(flatten)]
    pub(crate) size: Size,
}

impl Args {
    /// Rounds over all systems.
    pub(crate) fn rounds(&self) -> u8 {
        self.rounds.unwrap_or(if self.quick { 2 } else { 3 })
    }

    /// Measured time of a piece of work.
    pub(crate) fn time(&self) -> Duration {
        let full = if self.profile || self.large_cluster { 12 } else { 5 };
        Duration::from_secs(self.seconds.unwrap_or(if self.quick { 6 } else { full }))
    }

    /// Length of the load that comes first.
    pub(crate) fn run_in(&self) -> Duration {
        Duration::from_secs(self.run_in.unwrap_or(if self.quick { 30 } else { 120 }))
    }

    pub(crate) fn replay_records(&self) -> u64 {
        self.replay_records.unwrap_or(if self.quick { 50_000 } else { 3_000_000 })
    }

    pub(crate) fn full_speed_records(&self) -> u64 {
        self.full_speed_records.unwrap_or(2 * self.replay_records())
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

    /// The folder of the samples of `--perf`.
    pub(crate) fn profiles(&self) -> PathBuf {
        self.out.join("profiles")
    }

    pub(crate) fn cap_bytes(&self) -> u64 {
        self.cap << 30
    }

    #[cfg(test)]
    pub(crate) fn of(flags: &[&str]) -> Self {
        Self::parse_from([&["bench"], flags].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_has_one_kind_of_work() {
        let is_valid = |line: &str| Args::try_parse_from(line.split(' ')).is_ok();
        for line in ["bench --page --continue", "bench --section=idle --baseline=old", "bench --profile"] {
            assert!(is_valid(line), "{line}");
        }
        for line in [
            "bench",
            "bench --page --profile",
            "bench --large-cluster --baseline=old",
            "bench --page --perf-report",
        ] {
            assert!(!is_valid(line), "{line}");
        }
    }
}
