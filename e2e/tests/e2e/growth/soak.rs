//! Creates, uses and deletes objects for half an hour, and fails if anything that the cluster holds keeps growing.

use std::{
    collections::BTreeMap,
    fs,
    io::{ErrorKind, Write},
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use tidemill_e2e::{
    Options,
    security::{SecureCluster, https_get},
};

use crate::health::Cli;

const DURATION: Duration = Duration::from_mins(30);
/// Bounded buffers fill during this time. The last is the quorum's history of 16,384 changes.
const WARM_UP: Duration = Duration::from_mins(12);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Rounds start no faster than this, so that the load is the same on every machine that keeps up.
const ROUND: Duration = Duration::from_secs(4);
/// A bookie adds a huge page to its read buffers whenever more reads overlap than ever before. That pool has a limit of at least
/// this size, so only what exceeds it counts as growth.
const MIN_POOL_KIB: u64 = 32 << 10;
const MEMBERS: [&str; 4] = ["meta-0", "bookie-0", "broker-0", "broker-1"];
/// Everything that takes minutes or days by default takes seconds. The frequent ticks fill the quorum's history.
const SETTINGS: [&str; 14] = [
    "meta.tick-ms=40",
    "meta.snapshot-every=2000",
    "bookie.gc-pass-ms=2s",
    "bookie.segment-bytes=4MiB",
    "bookie.max-entry-bytes=1MiB",
    "bookie.group-bytes=256KiB",
    "bookie.add-queue-bytes=4MiB",
    "broker.internal-partitions=2",
    "broker.idle-close-ms=500",
    "broker.time-settle-ms=1s",
    "broker.retention-ms=20s",
    "broker.offload-catalog-ms=2s",
    "broker.offload-max-wait-ms=2s",
    "broker.offload-deletion-lag-ms=5s",
];

/// The samples of each measure, and the growth that counts as noise.
type Series = BTreeMap<String, (Vec<u64>, u64)>;

/// A new user writes and reads a new topic, a new queue and the two topics that stay. Every write has a new producer.
fn round(secure: &SecureCluster, name: &str) -> Result<()> {
    let grants = "--allow all:topic:* --allow all:group:*";
    let token = secure.ok(&format!("user create {name} {grants} -o token"))?;
    secure.ok(&format!("topic create {name}-topic --partitions 2"))?;
    secure.ok(&format!("queue create {name}-queue"))?;
    let records = format!("{}\n", "x".repeat(1_000)).repeat(50);
    for (line, input) in [
        (format!("produce {name}-topic"), records.as_str()),
        ("produce expiring".to_owned(), records.as_str()),
        ("produce kept".to_owned(), "a\n"),
        (format!("consume {name}-topic --group {name} --until-end"), ""),
        (format!("consume expiring --group {name}-left --from latest --until-end"), ""),
        (format!("queue send {name}-queue a b c"), ""),
        (format!("queue receive {name}-queue --max 2 --wait 20s --ack"), ""),
    ] {
        let args: Vec<&str> = line.split(' ').collect();
        secure.cli(token.trim(), &args, input.as_bytes())?.ok().with_context(|| line.clone())?;
    }
    for line in [
        format!("queue delete {name}-queue --yes"),
        format!("group delete {name}"),
        format!("group delete {name}-left"),
        format!("topic delete {name}-topic --yes"),
        format!("user delete {name} --yes"),
    ] {
        secure.ok(&line)?;
    }
    Ok(())
}

/// The files below `folder`, which may be deleted while they are counted.
fn count_files(folder: &Path) -> Result<u64> {
    let items = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        items => items?,
    };
    let mut count = 0;
    for item in items {
        let item = item?;
        count +=
            if item.file_type().is_ok_and(|kind| kind.is_dir()) { count_files(&item.path())? } else { 1 };
    }
    Ok(count)
}

fn kib_of(memory: &str, field: &str) -> Result<u64> {
    let value =
        memory.lines().find_map(|line| line.strip_prefix(field)).with_context(|| format!("no {field}"))?;
    Ok(value.trim().trim_end_matches(" kB").parse()?)
}

fn sample(secure: &SecureCluster, bucket: &Path, series: &mut Series) -> Result<()> {
    let cluster = &secure.cluster;
    let mut note = |name: String, value: u64, noise: u64| {
        series.entry(name).or_insert_with(|| (Vec::new(), noise)).0.push(value);
    };
    for member in MEMBERS {
        let process = format!("/proc/{}", cluster.pid(member)?.as_raw_nonzero());
        let memory = fs::read_to_string(format!("{process}/smaps_rollup"))?;
        let pooled = if member.starts_with("bookie") { MIN_POOL_KIB } else { 0 };
        let pooled = kib_of(&memory, "AnonHugePages:")?.min(pooled);
        let kib = kib_of(&memory, "Anonymous:")? - pooled;
        note(format!("KiB of pooled pages of {member}"), pooled, u64::MAX);
        note(format!("KiB of memory of {member}"), kib, (kib / 20).max(2_048));
        note(format!("open files of {member}"), fs::read_dir(format!("{process}/fd"))?.count() as u64, 8);
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, cluster.port(&format!("{member}-http"))?));
        let (code, page) = https_get(address, &secure.ca_file(), "/metrics")?;
        ensure!(code == 200, "the metrics of {member} return {code}");
        note(
            format!("metric series of {member}"),
            page.lines().filter(|line| !line.starts_with('#')).count() as u64,
            30,
        );
    }
    note("files".to_owned(), count_files(&cluster.data())?, 10);
    note("objects".to_owned(), count_files(bucket)?, 15);
    note("ledgers".to_owned(), secure.ok("admin ledger list -o name")?.lines().count() as u64, 30);
    Ok(())
}

/// Whether the means of the three thirds rise by more than half of `noise` in both steps. A single step is a buffer that has grown,
/// and the allocator's fragmentation adds up to 0.1 MiB a minute to a process whose heap does not grow.
fn keeps_growing(samples: &[u64], noise: u64) -> bool {
    let third = samples.len() / 3;
    let mean = |n: usize| samples[n * third..(n + 1) * third].iter().sum::<u64>() / third as u64;
    let (early, late) = (mean(1).saturating_sub(mean(0)), mean(2).saturating_sub(mean(1)));
    early.min(late) > noise / 2
}

#[test]
fn only_steady_growth_fails_the_soak() {
    let grows = |value: fn(u64) -> u64| keeps_growing(&(0..90).map(value).collect::<Vec<_>>(), 20);
    assert!(grows(|n| n));
    assert!(!grows(|n| n % 15 * 10) && !grows(|n| if n < 60 { 0 } else { 500 }) && !grows(|n| n / 10));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn half_an_hour_of_short_lived_names_leaves_nothing_behind() -> Result<()> {
    let bucket = tempfile::tempdir()?;
    let mut set = SETTINGS.map(str::to_owned).to_vec();
    set.push(format!("broker.offload={}", bucket.path().display()));
    let secure =
        &SecureCluster::start(Options { bookies: 1, brokers: 2, restart: false, set, ..Options::default() })?;
    secure.ok("topic create expiring")?;
    secure.ok("topic create kept --retention unlimited --config offload.enabled=false")?;

    // A measure that cannot be taken fails the test now, and not after the warm-up.
    sample(secure, bucket.path(), &mut Series::new())?;
    let (began, mut series) = (Instant::now(), Series::new());
    std::thread::scope(|scope| -> Result<()> {
        let client = scope.spawn(move || -> Result<u32> {
            let mut rounds = 0;
            while began.elapsed() < DURATION {
                round(secure, &format!("n{rounds}")).with_context(|| secure.logs())?;
                rounds += 1;
                std::thread::sleep((ROUND * rounds).saturating_sub(began.elapsed()));
            }
            Ok(rounds)
        });
        while !client.is_finished() {
            if began.elapsed() >= WARM_UP {
                sample(secure, bucket.path(), &mut series)?;
            }
            std::thread::park_timeout(SAMPLE_INTERVAL);
        }
        let rounds = client.join().map_err(|_| anyhow!("the client panicked"))??;
        ensure!(rounds >= 100, "{rounds} rounds are too few to show a leak");
        Ok(())
    })?;

    for (name, (samples, _)) in &series {
        let each_minute: Vec<&u64> = samples.iter().step_by(6).collect();
        writeln!(std::io::stdout(), "{name}: {each_minute:?}")?;
    }
    series.retain(|_, (samples, noise)| keeps_growing(samples, *noise));
    ensure!(series.is_empty(), "these keep growing: {series:?}");
    Ok(())
}
