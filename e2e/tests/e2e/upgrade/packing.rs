//! Packing begins at feature level 18, and members of release 0.4.0 work with its results.

use std::{fs, os::unix::fs::symlink, path::PathBuf};

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{bookie_id, declare_lost};

use super::{data::KEEP_OFFSETS, releases_dir, unpacked::Unpacked};
use crate::{
    health::{Cli, Members},
    offload::move_to_bucket,
    packed::{
        files::{object_versions, packed_entries},
        log::LIMIT,
        scene::{BOOKIES, META_FLAGS, Scene},
    },
};

const BATCHES: u16 = 300;

#[test]
fn nothing_is_packed_until_the_feature_level_is_raised() -> Result<()> {
    // This release has feature level 17.
    let release = Unpacked::new(&releases_dir().join("23204870"))?;
    let mut scene = Scene::with(Members::new()?)?;
    for name in BOOKIES.into_iter().chain(["meta-0"]) {
        symlink(release.path("data").join(name), scene.members.path(name))?;
    }
    let bucket = scene.add_bucket();
    fs::rename(release.path("bucket"), &bucket)?;
    // The cluster has moved here from where it was recorded.
    fs::remove_file(bucket.join("writer"))?;
    scene.broker_flags.push(KEEP_OFFSETS.replace("broker.", "--"));
    scene.members.start(&["meta-0"], &["--session-ttl-ms=12s"])?;
    scene.members.ok(&format!("admin metadata readdress --meta {}", scene.members.quorum()))?;
    scene.start_bookies(&BOOKIES, &[])?;
    scene.start_broker()?;

    let mut logs = [scene.create("local", "")?, scene.create("remote", " --config local.retention.ms=0")?];
    scene.write(&mut logs, BATCHES)?;
    scene.roll()?;
    for bookie in BOOKIES {
        scene.wait_for(bookie, "sorted_segments_total", |sorted| sorted >= 2.0)?;
    }
    scene.wait_until_sorted(&BOOKIES)?;
    move_to_bucket(&scene.members, "remote")?;
    for bookie in BOOKIES {
        assert_eq!(scene.members.figure(bookie, "packed_entries_total")?, 0.0);
        assert_eq!(packed_entries(&scene.members.path(bookie))?, 0);
    }
    assert_eq!((object_versions(&bucket)?, packed_entries(&bucket)?), (vec![1], 0));

    scene.members.ok("admin feature-level raise --yes")?;
    scene.write(&mut logs, BATCHES)?;
    // A bookie may have sorted the first of these entries before it saw the level.
    scene.pack(&BOOKIES, BATCHES)?;
    move_to_bucket(&scene.members, "remote")?;
    assert_eq!(object_versions(&bucket)?, [1, 2]);
    let packed = packed_entries(&bucket)?;
    ensure!(packed >= usize::from(BATCHES) * 9 / 10, "the bucket has {packed} packed entries");
    scene.restart_broker()?;
    scene.check(&logs)
}

#[test]
#[ignore = "needs the binary of release 0.4.0 in TIDEMILL_OLDER_BIN"]
fn an_older_bookie_and_an_older_broker_work_with_bookies_that_pack() -> Result<()> {
    let older = std::env::var_os("TIDEMILL_OLDER_BIN").map(PathBuf::from).context("no TIDEMILL_OLDER_BIN")?;
    let as_older = |scene: &mut Scene, start: &dyn Fn(&mut Scene) -> Result<()>| {
        scene.members.binary = Some(older.clone());
        start(scene).map(|()| scene.members.binary = None)
    };
    let mut scene = Scene::with(Members::new()?)?;
    as_older(&mut scene, &|scene| {
        scene.members.launch(&["meta-0"], &META_FLAGS)?;
        scene.members.ok(&format!("cluster init --meta {}", scene.members.quorum()))?;
        scene.start_bookies(&BOOKIES[2..], &[])
    })?;
    scene.members.stop(&["meta-0"])?;
    scene.members.start(&["meta-0"], &META_FLAGS)?;
    scene.start_bookies(&BOOKIES[..2], &[])?;
    as_older(&mut scene, &Scene::start_broker)?;
    scene.members.ok("admin feature-level raise --yes")?;
    let mut logs = [scene.create("a", "")?, scene.create("b", "")?];
    scene.write(&mut logs, BATCHES)?;
    scene.pack(&BOOKIES[..2], 2 * BATCHES)?;

    // The older broker recovers and reads ledgers whose only reachable replicas are packed.
    scene.members.stop(&BOOKIES[2..])?;
    as_older(&mut scene, &Scene::crash_broker)?;
    scene.check(&logs)?;
    as_older(&mut scene, &|scene| scene.start_bookies(&BOOKIES[2..], &[]))?;

    // The current broker writes to both kinds of bookie, and asks the older one for blocks.
    scene.restart_broker()?;
    scene.write(&mut logs, BATCHES)?;
    scene.pack(&BOOKIES[..2], 4 * BATCHES)?;
    scene.crash_broker()?;
    scene.check(&logs)?;
    scene.compare_replicas(&logs)?;

    // An older bookie is repaired from blocks, and then serves everything alone.
    let client = scene.client()?;
    let lost = scene.runtime.block_on(bookie_id(&client, BOOKIES[2]))?;
    scene.members.kill(&BOOKIES[2..])?;
    as_older(&mut scene, &|scene| scene.start_bookies(&["bookie-3"], &[]))?;
    scene.runtime.block_on(declare_lost(&client, &lost, LIMIT))?;
    scene.wait_for("bookie-3", "repair_entries_total", |entries| entries >= 4.0 * f64::from(BATCHES))?;
    scene.compare_replicas(&logs)?;
    scene.members.stop(&BOOKIES[..2])?;
    scene.check(&logs)
}

#[test]
#[ignore = "needs the binary of release 0.5.0 in TIDEMILL_PREVIOUS_BIN"]
fn copies_pass_between_releases_and_survive_a_rollback() -> Result<()> {
    let older = PathBuf::from(std::env::var_os("TIDEMILL_PREVIOUS_BIN").context("no TIDEMILL_PREVIOUS_BIN")?);
    let start_older = |scene: &mut Scene, name: &str| {
        scene.members.binary = Some(older.clone());
        scene.start_bookies(&[name], &[]).map(|()| scene.members.binary = None)
    };
    let mut scene = Scene::with(Members::new()?)?;
    scene.members.binary = Some(older.clone());
    scene.members.launch(&["meta-0"], &META_FLAGS)?;
    scene.members.ok(&format!("cluster init --meta {}", scene.members.quorum()))?;
    for name in &BOOKIES[1..] {
        start_older(&mut scene, name)?;
    }
    scene.members.stop(&["meta-0"])?;
    scene.members.start(&["meta-0"], &META_FLAGS)?;
    scene.start_bookies(&BOOKIES[..1], &["--erasure-time-ms=1m"])?;
    scene.broker_flags.push("--erasure-time-ms=1m".to_owned());
    scene.start_broker()?;
    let mut logs = [scene.create("a", "")?, scene.create("b", "")?, scene.create("deleted", "")?];
    scene.write(&mut logs, BATCHES)?;
    scene.pack(&BOOKIES, 3 * BATCHES)?;
    scene.restart_broker()?;
    scene.members.ok("topic delete deleted --yes")?;
    let logs = &logs[..2];

    // An older bookie is drained into a current one, and then a current one into an older one.
    scene.start_bookies(&["bookie-3"], &[])?;
    scene.members.ok("bookie drain bookie-2")?;
    scene.members.stop(&["bookie-2"])?;
    scene.wait_for("bookie-3", "packed_entries_total", |packed| packed >= f64::from(BATCHES))?;
    start_older(&mut scene, "bookie-4")?;
    scene.members.ok("bookie drain bookie-0")?;
    scene.members.stop(&["bookie-0"])?;
    scene.compare_replicas(logs)?;

    // The older release replays the blocks in the active segment of the copies, and serves everything alone.
    scene.members.kill(&["bookie-3"])?;
    start_older(&mut scene, "bookie-3")?;
    scene.compare_replicas(logs)?;
    scene.restart_broker()?;
    scene.members.stop(&["bookie-1", "bookie-4"])?;
    scene.check(logs)
}
