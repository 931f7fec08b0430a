//! Bookies are killed while they pack, and one is lost afterwards.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tidemill_e2e::{bookie_id, declare_lost, tidemill};

use super::{
    files::{has_unfinished_copy, packed_entries},
    log::LIMIT,
    scene::{BOOKIES, BROKER, Scene},
};

const BATCHES: u16 = 1_500;
const KILLS: usize = 6;
/// At this rate, packing a segment takes about a second.
const SLOW: &str = "--rewrite-bytes-per-second=1MiB";

#[test]
fn bookies_that_are_killed_while_they_pack_lose_nothing_and_repair_a_lost_one() -> Result<()> {
    let mut scene = Scene::new(3)?;
    scene.start_bookies(&BOOKIES, &["--sort-segments=false"])?;
    scene.start_broker()?;
    let mut logs = [scene.create("a", "")?, scene.create("b", "")?, scene.create("c", "")?];
    scene.write(&mut logs, BATCHES)?;
    scene.roll()?;
    // The ledgers stay open, so that the next broker has to recover them from blocks.
    scene.members.kill(&[BROKER])?;
    scene.members.kill(&BOOKIES)?;

    let mut unfinished = 0;
    for kill in 0..KILLS {
        // In turn, bookies die in the middle of a copy, and as soon as one is complete.
        for bookie in BOOKIES {
            scene.start_bookies(&[bookie], &[SLOW])?;
            let (folder, end) = (scene.members.path(bookie), Instant::now() + LIMIT);
            let is_time = || {
                let is_complete = || Ok(scene.members.figure(bookie, "packed_entries_total")? > 0.0);
                let is_idle = scene.members.figure(bookie, "unsorted_segments")? <= 1.0;
                let is_due = if kill % 2 == 0 { has_unfinished_copy(&folder) } else { is_complete() };
                anyhow::Ok(is_idle || is_due?)
            };
            while !is_time()? {
                ensure!(Instant::now() < end, "{bookie} does not pack");
                std::thread::park_timeout(Duration::from_millis(20));
            }
            scene.members.kill(&[bookie])?;
            unfinished += usize::from(has_unfinished_copy(&folder)?);
        }
    }
    ensure!(unfinished > 0, "no kill interrupted a copy");

    scene.start_bookies(&BOOKIES, &[])?;
    scene.wait_until_sorted(&BOOKIES)?;
    scene.members.stop(&BOOKIES)?;
    for bookie in BOOKIES {
        let folder = scene.members.path(bookie);
        let packed = packed_entries(&folder)?;
        ensure!(
            packed >= logs.len() * usize::from(BATCHES) * 95 / 100,
            "{bookie} has {packed} packed entries"
        );
        let flag = format!("--data-dir={}", folder.display());
        let report = tidemill(&["bookie", "inspect", "--check", &flag], b"", LIMIT)?.ok()?.stdout;
        ensure!(report.contains("damage: none") && report.contains("limbo: false"), "{report}");
    }
    scene.start_bookies(&BOOKIES, &[])?;
    scene.start_broker()?;
    scene.check(&logs)?;
    scene.compare_replicas(&logs)?;

    // The new bookie gets every entry from a block, and then serves them alone.
    let client = scene.client()?;
    let lost = scene.runtime.block_on(bookie_id(&client, BOOKIES[0]))?;
    scene.members.kill(&BOOKIES[..1])?;
    scene.start_bookies(&["bookie-3"], &["--pack-entries=false"])?;
    scene.runtime.block_on(declare_lost(&client, &lost, LIMIT))?;
    scene.wait_for("bookie-3", "repair_entries_total", |entries| entries >= 3.0 * f64::from(BATCHES))?;
    scene.compare_replicas(&logs)?;
    scene.members.stop(&BOOKIES[1..])?;
    scene.check(&logs)
}
