//! `tidemill up` waits for something and is asked to end: it ends, and says that it was interrupted.

use std::{
    fs::{self, File},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{Cluster, Options, get, tidemill};

use super::LIMIT;

/// Half of the time after which `up` kills members that do not end: nobody had to be killed.
const SOON: Duration = Duration::from_secs(15);

/// Starts `up` while the locks on these files are held, waits until it says so, and ends it.
fn interrupted(cluster: &mut Cluster, locks: &[&str], waits: impl Fn(&Cluster) -> bool) -> Result<()> {
    let mut held = Vec::new();
    for lock in locks {
        let file = File::options().append(true).open(cluster.data().join(lock))?;
        file.try_lock().with_context(|| format!("{lock} is held by somebody"))?;
        held.push(file);
    }
    let log = cluster.root().join("up.log");
    let before = fs::read_to_string(&log)?.len();
    cluster.launch()?;
    let end = Instant::now() + LIMIT;
    while !waits(cluster) {
        ensure!(Instant::now() < end, "{locks:?}: it does not say what it waits for\n{}", cluster.logs());
        std::thread::park_timeout(Duration::from_millis(5));
    }
    let code = cluster.end(SOON).with_context(|| format!("{locks:?}"))?;
    let said = fs::read_to_string(&log)?.split_off(before);
    ensure!(code == Some(130) && said.contains("error: start: interrupted"), "{locks:?}: {code:?}: {said}");
    Ok(())
}

#[test]
fn up_ends_soon_whatever_it_waits_for() -> Result<()> {
    let mut cluster = Cluster::start(Options { metas: 3, ..Options::default() })?;
    let server = format!("--server={}", cluster.server());
    tidemill(&["topic", "create", "t", &server], b"", LIMIT)?.ok()?;
    cluster.stop()?;

    let ready = |c: &Cluster| get(c.http(), "/readyz").map(|(_, why)| why).unwrap_or_default();
    // Another process on the directory, which may be ending.
    interrupted(&mut cluster, &["LOCK"], |c| c.logs().contains("waiting for another process"))?;
    // A member's process of an earlier run.
    interrupted(&mut cluster, &["logs/bookie-1.log"], |c| ready(c).contains("bookie-1/start"))?;
    // Two of three members of the quorum do not start: nobody leads.
    let most = ["meta-1/LOCK", "meta-2/LOCK"];
    interrupted(&mut cluster, &most, |c| ready(c).contains("waiting for quorum"))?;

    cluster.up()?;
    let topics = tidemill(&["topic", "list", "-o", "name", &server], b"", LIMIT)?.ok()?;
    ensure!(topics.stdout.contains('t'), "{topics:?}");
    cluster.stop()
}
