//! After the erasure time, a search of every file and object finds none of the deleted records, and all of the others.
//!
//! Bookies pack batches without compressing them, so a search finds every value that its producer has not compressed.

use std::{
    collections::BTreeSet,
    fmt::Write as _,
    fs::{self, File},
    io::{self, Read},
    ops::Range,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use tidemill_e2e::{Cluster, Mount, Options};

use crate::{
    health::Cli,
    packed::scene::{BOOKIES, BROKER, Scene},
};

const ERASURE: Duration = Duration::from_secs(60);
const FLAG: &str = "--erasure-time-ms=60s";
const MARK: &[u8] = b"mark-";
const DIGITS: usize = 6;
/// The quorum rounds free space down to a multiple of 64 MiB, so brokers would take a smaller disk for full and drop its ledgers.
const DISK_MIB: u64 = 96;

fn marks(bytes: &[u8]) -> impl Iterator<Item = u32> {
    // Most bytes are zeros, and a debug build is slow.
    let pages = (0..bytes.len())
        .step_by(4_096)
        .map(|at| &bytes[at..bytes.len().min(at + 4_096 + MARK.len() + DIGITS)]);
    let windows =
        pages.filter(|page| page.contains(&MARK[0])).flat_map(|page| page.windows(MARK.len() + DIGITS));
    windows.filter_map(|window| str::from_utf8(window.strip_prefix(MARK)?).ok()?.parse().ok())
}

/// All files below a folder.
pub(crate) fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    for item in fs::read_dir(folder)? {
        let path = item?.path();
        all.extend(if path.is_dir() { files(&path)? } else { vec![path] });
    }
    Ok(all)
}

/// The marks in all files below a folder.
pub(crate) fn search(folder: &Path) -> Result<BTreeSet<u32>> {
    let mut found = BTreeSet::new();
    for path in files(folder)? {
        match fs::read(&path) {
            Ok(bytes) => found.extend(marks(&bytes)),
            // A running server has just removed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(found)
}

/// Writes a record for each number, whose key is that number modulo 50.
fn produce(cluster: &impl Cli, topic: &str, numbers: Range<u32>, padding: usize) -> Result<()> {
    let mut lines = String::new();
    for n in numbers {
        writeln!(lines, "k{}:mark-{n:06}{:padding$}", n % 50, "")?;
    }
    let line = format!("produce {topic} --key-separator : --compression none");
    cluster.attempt(&line, &lines)?.ok().map(drop)
}

fn read(cluster: &impl Cli, topic: &str) -> Result<BTreeSet<u32>> {
    Ok(marks(cluster.eventually(&format!("consume {topic} --from earliest --until-end"))?.as_bytes())
        .collect())
}

/// Fails unless each folder has exactly the `live` marks by the `deadline`.
fn erased_by(cluster: &impl Cli, deadline: Instant, folders: &[&Path], live: &BTreeSet<u32>) -> Result<()> {
    for folder in folders {
        loop {
            let (is_late, found) = (Instant::now() > deadline, search(folder)?);
            let wrong: Vec<_> = found.symmetric_difference(live).collect();
            if wrong.is_empty() {
                break;
            }
            ensure!(!is_late, "{} has or lacks {wrong:?}\n{}", folder.display(), cluster.logs());
            std::thread::park_timeout(Duration::from_secs(1));
        }
    }
    Ok(())
}

#[test]
fn deleted_truncated_compacted_and_acknowledged_records_are_erased_and_the_others_restored() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let bucket = dir.path().join("bucket").display().to_string();
    let options = || Options { set: vec!["broker.internal-partitions=1".to_owned()], ..Options::default() };
    let mut cluster = Cluster::with_args(options(), &["--offload", &bucket, "--erasure-time=60s"], &[])?;
    cluster.ok("topic create deleted")?;
    cluster.ok("topic create truncated")?;
    cluster.ok("topic create compacted --config cleanup.policy=compact")?;
    cluster.ok("queue create jobs --partitions 1")?;
    produce(&cluster, "deleted", 0..100, 0)?;
    produce(&cluster, "truncated", 100..200, 0)?;
    produce(&cluster, "compacted", 200..250, 0)?;
    let jobs: Vec<_> = (300..310).map(|n| format!("mark-{n:06}")).collect();
    for job in &jobs {
        cluster.ok(&format!("queue send jobs {job}"))?;
    }
    for topic in ["deleted", "truncated", "compacted", "jobs"] {
        cluster.ok(&format!("topic offload {topic} --wait"))?;
    }
    let written: BTreeSet<u32> = (0..250).chain(300..310).collect();
    assert!(search(&cluster.data())? == written && search(bucket.as_ref())? == written);

    let deadline = Instant::now() + ERASURE;
    cluster.ok("topic delete deleted --yes")?;
    cluster.ok("topic truncate truncated --partition 0 --before 70 --yes")?;
    produce(&cluster, "compacted", 250..280, 0)?;
    // The first message stays leased, so the log start cannot move.
    cluster.ok("queue receive jobs --lease 1h --wait 10s")?;
    let acknowledged = cluster.ok("queue receive jobs --max 5 --ack --wait 10s -o value")?;
    let mut live: BTreeSet<u32> = (170..200).chain(230..280).chain(300..310).collect();
    assert_eq!(marks(acknowledged.as_bytes()).filter(|n| live.remove(n)).count(), 5);
    erased_by(&cluster, deadline, &[&cluster.data(), bucket.as_ref()], &live)?;

    let read_all = |cluster: &Cluster| -> Result<BTreeSet<u32>> {
        Ok(&(&read(cluster, "truncated")? | &read(cluster, "compacted")?) | &read(cluster, "jobs")?)
    };
    assert_eq!(read_all(&cluster)?, live);
    cluster.ok("topic offload compacted --wait")?;
    cluster.kill_all()?;
    let mut restored = Cluster::with_args(options(), &["--restore-from", &bucket], &[])?;
    assert_eq!(read_all(&restored)?, live);
    restored.kill_all()
}

#[test]
fn kills_and_a_full_disk_during_the_rewrites_lose_nothing() -> Result<()> {
    let mut scene = Scene::new(3)?;
    let folders = BOOKIES.map(|bookie| scene.members.path(bookie));
    let _disk = Mount::tmpfs(&folders[0], DISK_MIB)?;
    let bookie_flags = [FLAG, "--rewrite-bytes-per-second=1MiB"];
    scene.start_bookies(&BOOKIES, &bookie_flags)?;
    // The rewrite takes about four seconds.
    scene.broker_flags.extend([FLAG, "--compaction-bytes-per-second=1MiB"].map(str::to_owned));
    scene.broker_flags.push("--offload-min-free-bytes=0".to_owned());
    let bucket = scene.add_bucket();
    scene.start_broker()?;
    // All records must be in one ledger, which a recovery point would close between two commands.
    scene.create("t", " --config offload.enabled=false")?;
    for first in (0..2_000).step_by(100) {
        produce(&scene.members, "t", first..first + 100, 1_000)?;
    }
    scene.members.ok("topic alter t --config offload.enabled=true")?;
    scene.members.ok("topic offload t --wait")?;
    // The bookies then keep their replicas even on a full disk, and the bucket must not lose what it has.
    scene.members.ok("topic alter t --config offload.enabled=false")?;
    scene.members.ok("topic truncate t --partition 0 --before 150 --yes")?;
    let live: BTreeSet<u32> = (150..2_000).collect();

    let wait_for_output = |scene: &Scene| {
        let figure = |name| scene.members.figure(BOOKIES[1], name);
        let before = figure("live_bytes")?;
        scene.members.until("a rewrite", || figure("live_bytes"), |now| *now > before + 200_000.0).map(drop)
    };
    wait_for_output(&scene)?;
    scene.crash_broker()?;
    wait_for_output(&scene)?;
    let rewritten = scene.members.figure(BOOKIES[1], "rewritten_bytes_total")?;
    scene.members.kill(&BOOKIES[2..])?;
    let ballast = folders[0].join("ballast");
    let filled = io::copy(&mut io::repeat(1).take(DISK_MIB << 20), &mut File::create(&ballast)?);
    ensure!(filled.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull), "{filled:?}");
    scene.wait_for(BOOKIES[0], "read_only", |is_full| is_full == 1.0)?;
    assert_eq!(read(&scene.members, "t")?, live);

    // The start waits for the old session to end. The disk stays full meanwhile, or every rewrite could be over by then.
    scene.start_bookies(&BOOKIES[2..], &bookie_flags)?;
    fs::remove_file(ballast)?;
    scene.wait_for(BOOKIES[1], "rewritten_bytes_total", |bytes| bytes > rewritten)?;
    scene.members.kill(&BOOKIES[1..2])?;
    scene.start_bookies(&BOOKIES[1..2], &bookie_flags)?;
    let all: Vec<&Path> = folders.iter().chain([&bucket]).map(AsRef::as_ref).collect();
    erased_by(&scene.members, Instant::now() + 2 * ERASURE, &all, &live)?;
    scene.members.kill(&[BROKER])?;
    scene.start_broker()?;
    assert_eq!(read(&scene.members, "t")?, live);
    Ok(())
}
