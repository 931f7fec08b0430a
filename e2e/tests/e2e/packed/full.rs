//! A disk with packed segments fills up.

use std::{
    fs::{self, File},
    io::{self, Read},
};

use anyhow::{Result, ensure};
use tidemill_e2e::Mount;

use super::scene::{BOOKIE_FLAGS, BOOKIES, Scene};
use crate::health::Cli;

const BATCHES: u16 = 400;
const DISK_MIB: u64 = 64;

#[test]
fn a_full_disk_serves_its_blocks_and_reclaims_those_of_deleted_topics() -> Result<()> {
    let (mut scene, bookie) = (Scene::new(1)?, BOOKIES[0]);
    let folder = scene.members.path(bookie);
    let _disk = Mount::tmpfs(&folder, DISK_MIB)?;
    scene.start_bookies(&[bookie], &[])?;
    scene.start_broker()?;
    let mut logs = Vec::new();
    for n in 0..6 {
        logs.push(scene.create(&format!("topic-{n}"), "")?);
    }
    scene.write(&mut logs, BATCHES)?;
    scene.pack(&[bookie], 6 * BATCHES)?;
    // The disk is full before these entries can be packed.
    scene.members.stop(&[bookie])?;
    scene.start_bookies(&[bookie], &["--sort-segments=false"])?;
    scene.write(&mut logs, BATCHES)?;
    scene.members.kill(&[bookie])?;
    let path = folder.join("ballast");
    let mut ballast = File::create(&path)?;
    let filled = io::copy(&mut io::repeat(1).take(DISK_MIB << 20), &mut ballast);
    ensure!(filled.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull), "{filled:?}");
    ballast.set_len(ballast.metadata()?.len() - (256 << 10))?;
    drop(ballast);

    // A full bookie never reports that it is ready.
    scene.members.launch(&[bookie], &BOOKIE_FLAGS)?;
    scene.wait_for(bookie, "read_only", |is_full| is_full == 1.0)?;
    // It frees space by packing them.
    scene.wait_for(bookie, "packed_entries_total", |packed| packed > 0.0)?;
    scene.crash_broker()?;
    scene.check(&logs)?;

    // Every segment keeps a sixth of its entries, so space is freed only by copying those.
    let before = scene.members.figure(bookie, "rewritten_bytes_total")?;
    for log in logs.split_off(1) {
        scene.members.ok(&format!("topic delete {} --yes", log.topic))?;
    }
    scene.wait_for(bookie, "gc_ledgers_total", |collected| collected >= 5.0)?;
    scene.wait_for(bookie, "rewritten_bytes_total", |bytes| bytes > before)?;
    scene.check(&logs)?;

    fs::remove_file(path)?;
    scene.wait_for(bookie, "read_only", |is_full| is_full == 0.0)?;
    scene.write(&mut logs, 20)?;
    scene.members.kill(&[bookie])?;
    scene.start_bookies(&[bookie], &[])?;
    scene.restart_broker()?;
    scene.check(&logs)
}
