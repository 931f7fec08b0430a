//! The section with the CPU use of clusters that have no load.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, anyhow, ensure};

use super::sheet::{BASELINE, Figures, OURS, Sheet};
use crate::{
    args::Args,
    load::idle::{Cluster, Contents},
    machine::cpu_clock::CpuReading,
    system::metric,
};

pub(super) const METHOD: &str = "Each load and binary has a cluster of its own, with one metadata node, three bookies and one broker. \
    The empty one holds a single record. Each queue has delivered one message, and each partition has one record in an open ledger. \
    Each mirrored partition is a topic with one record, and the figures are those of the target. All clusters are left alone for 40 s, \
    and then measured at the same time, for twelve times the usual time. CPU is in percent of a core.";

/// A queue keeps waiting for records for 35 s after a request, and a bookie can take as long to start sorting.
const SETTLE: Duration = Duration::from_secs(40);

/// The members of each role.
const ROLES: [&[&str]; 3] = [&["meta-0"], &["bookie-0", "bookie-1", "bookie-2"], &["broker-0"]];
/// The names of the figures for the sum, and for each of [`ROLES`].
const CPU: [&str; 4] = ["CPU of the cluster", "CPU of the quorum", "CPU of the bookies", "CPU of the broker"];

/// The queues come first, because they take the longest to settle.
fn loads(args: &Args) -> Vec<Contents> {
    let divisor = if args.quick { 100 } else { 1 };
    let all = [
        Contents::Queues(2_000 / divisor),
        Contents::Partitions(5_000 / divisor),
        Contents::Mirrored(1_000 / divisor),
    ];
    all.into_iter().filter(|contents| args.wants(&contents.to_string())).collect()
}

pub(super) fn measure(args: &Args, sheet: &mut Sheet) -> anyhow::Result<()> {
    let loads = loads(args);
    ensure!(!loads.is_empty(), "--only and --skip select none of: idle queues, idle partitions, mirrored");
    let mut builds = vec![(OURS, args.clone())];
    builds.extend(args.baseline.as_deref().map(|binary| (BASELINE, args.for_build("baseline", binary))));
    for _ in 0..args.rounds() {
        let mut clusters = Vec::new();
        for contents in [Contents::Empty].into_iter().chain(loads.iter().copied()) {
            let begin = Instant::now();
            clusters.extend(prepare(&builds, contents)?);
            println!("  {contents}: prepared in {} s", begin.elapsed().as_secs());
        }
        thread::sleep(if args.quick { args.time() } else { SETTLE });
        let usages = watch(&clusters, 12 * args.time())?;
        for (index, ((column, cluster), usage)) in clusters.iter().zip(&usages).enumerate() {
            let contents = cluster.contents;
            sheet.add(&contents.to_string(), column, Ok(usage.figures()))?;
            if contents != Contents::Empty {
                // The empty clusters come first, and the builds keep their order.
                let empty = &usages[index % builds.len()];
                sheet.add(&format!("Added by {contents}"), column, Ok(usage.added_to(empty)))?;
            }
            if cluster.system.metric("meta-", "tidemill_meta_expiries_total")? > 0.0 {
                sheet.note(format!(
                    "{column}, {contents}: **a session expired**, which may distort the figures."
                ));
            }
        }
    }
    Ok(())
}

/// Prepares a cluster of each build. They do so together, so that they are idle for equally long.
fn prepare(
    builds: &[(&'static str, Args)],
    contents: Contents,
) -> anyhow::Result<Vec<(&'static str, Cluster)>> {
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for (column, args) in builds {
            threads.push((*column, scope.spawn(move || Cluster::prepare(args, contents))));
        }
        let mut clusters = Vec::new();
        for (column, thread) in threads {
            let cluster = thread.join().map_err(|_| anyhow!("preparing a cluster panicked"))?;
            clusters.push((column, cluster.with_context(|| format!("{contents}, {column}"))?));
        }
        Ok(clusters)
    })
}

/// What a cluster did while it was watched.
struct Usage {
    /// Percent of a core, in the order of [`CPU`].
    cpu: [f64; 4],
    /// The quorum's reads and commands per second.
    reads: f64,
    commands: f64,
}

impl Usage {
    fn figures(&self) -> Figures {
        let mut figures: Figures = CPU.into_iter().zip(self.cpu).collect();
        figures.extend([("quorum reads/s", self.reads), ("quorum commands/s", self.commands)]);
        figures
    }

    fn added_to(&self, empty: &Self) -> Figures {
        (0..CPU.len()).map(|index| (CPU[index], self.cpu[index] - empty.cpu[index])).collect()
    }
}

/// Measures all clusters during the same time. Metrics are read outside of it, because serving them takes CPU.
fn watch(clusters: &[(&str, Cluster)], time: Duration) -> anyhow::Result<Vec<Usage>> {
    let metrics = || -> anyhow::Result<Vec<String>> {
        clusters.iter().map(|(_, cluster)| cluster.system.metrics("meta-")).collect()
    };
    let clocks = || -> anyhow::Result<Vec<Clocks>> {
        clusters.iter().map(|(_, cluster)| Clocks::read(cluster)).collect()
    };
    let metrics_before = metrics()?;
    let before = clocks()?;
    thread::sleep(time);
    let after = clocks()?;
    let metrics_after = metrics()?;

    let mut usages = Vec::new();
    for (index, (before, after)) in before.iter().zip(&after).enumerate() {
        let seconds = (after.at - before.at).as_secs_f64();
        let rate = |name: &str| -> anyhow::Result<f64> {
            Ok((metric(&metrics_after[index], name)? - metric(&metrics_before[index], name)?) / seconds)
        };
        let mut cpu = [0.0; 4];
        for ((role, later), (_, earlier)) in after.members.iter().zip(&before.members) {
            let percent = later.seconds_since(earlier) / seconds * 100.0;
            cpu[0] += percent;
            cpu[1 + role] += percent;
        }
        let reads = rate("tidemill_meta_reads_total")?;
        let commands = rate("tidemill_meta_proposals_total")?;
        usages.push(Usage { cpu, reads, commands });
    }
    Ok(usages)
}

/// The CPU time of a cluster's members.
struct Clocks {
    at: Instant,
    /// Each with the index of its role.
    members: Vec<(usize, CpuReading)>,
}

impl Clocks {
    fn read(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut members = Vec::new();
        for (role, names) in ROLES.into_iter().enumerate() {
            for name in names {
                members.push((role, CpuReading::of(cluster.system.pid(name)?)?));
            }
        }
        Ok(Self { at: Instant::now(), members })
    }
}
