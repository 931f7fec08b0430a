//! Bits flip in the blocks of a bookie.

use anyhow::{Result, ensure};
use tidemill_kafka_wire::Code;

use super::{
    files::{PARTS, StoredBlock, inner_block},
    log::{CONSUMER, Log, MIRROR, decode, same},
    scene::{BOOKIES, Scene},
};

const BATCHES: u16 = 600;

/// Checks that readers get at most the first `intact` batches, and nothing that was not written.
pub(super) fn check_stops_at_damage(scene: &Scene, log: &Log, intact: usize) -> Result<()> {
    let (mut kafka, expected) = (scene.connect()?, decode(&log.batches[..intact])?);
    for reader in [CONSUMER, MIRROR] {
        let mut found = Vec::new();
        loop {
            let fetched = log.fetch(&mut kafka, reader, found.len().try_into()?)?;
            found.extend(decode(&fetched.records.0)?);
            same(&found, &expected[..found.len().min(expected.len())])?;
            if fetched.records.0.is_empty() {
                // This error would make a consumer skip the records.
                ensure!(fetched.error != Code::OFFSET_OUT_OF_RANGE, "{fetched:?}");
                break;
            }
        }
    }
    Ok(())
}

#[test]
fn a_damaged_block_reaches_no_reader_and_all_its_entries_are_repaired() -> Result<()> {
    let mut scene = Scene::new(3)?;
    scene.start_bookies(&BOOKIES, &[])?;
    scene.start_broker()?;
    let mut logs = [scene.create("header", "")?, scene.create("table", "")?, scene.create("batch", "")?];
    scene.write(&mut logs, BATCHES)?;
    scene.pack(&BOOKIES, 3 * BATCHES)?;
    scene.restart_broker()?;
    let (client, mut kafka) = (scene.client()?, scene.connect()?);
    // This opens the partitions while they have all their bookies.
    logs.iter().try_for_each(|log| log.from(log.batches.len() - 1).check(&mut kafka))?;

    // Without the other bookies, the damage can be neither avoided nor repaired.
    let mut ledgers = Vec::new();
    for log in &logs {
        ledgers.push(scene.runtime.block_on(client.admin().describe_partition(&log.topic, 0))?.chain[0].id);
    }
    scene.members.stop(&BOOKIES)?;
    let mut damaged = Vec::new();
    for (ledger, part) in ledgers.into_iter().zip(PARTS) {
        let block = inner_block(&scene.members.path(BOOKIES[0]), ledger)?;
        block.flip(part)?;
        damaged.push(block);
    }
    let entries = f64::from(damaged.iter().map(StoredBlock::entries).sum::<u32>());
    scene.start_bookies(&BOOKIES[..1], &[])?;
    for (log, block) in logs.iter().zip(&damaged) {
        log.from(log.batches.len() - 1).check(&mut kafka)?;
        let before = scene.members.figure(BOOKIES[0], "corrupt_reads_total")?;
        check_stops_at_damage(&scene, log, block.first_entry().try_into()?)?;
        scene.wait_for(BOOKIES[0], "corrupt_reads_total", |reads| reads > before)?;
    }
    scene.members.stop(&BOOKIES[..1])?;
    scene.start_bookies(&BOOKIES[..1], &["--scrub-interval-ms=2s"])?;
    scene.wait_for(BOOKIES[0], "damaged_entries", |found| found == entries)?;

    scene.start_bookies(&BOOKIES[1..], &[])?;
    scene.check(&logs)?;
    scene.wait_for(BOOKIES[0], "repair_entries_total", |repaired| repaired >= entries)?;
    scene.wait_for(BOOKIES[0], "damaged_entries", |found| found == 0.0)?;
    scene.compare_replicas(&logs)?;

    // The repaired bookie serves everything alone, also after a restart.
    scene.members.kill(&BOOKIES)?;
    scene.start_bookies(&BOOKIES[..1], &[])?;
    scene.check(&logs)
}
