//! Packed entries are mirrored, offloaded, restored and rebuilt.

use std::fs;

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{Cluster, Options, free, tidemill};

use super::{
    damage::check_stops_at_damage,
    files::{PARTS, inner_block, packed_entries},
    log::{LIMIT, Log},
    scene::{BOOKIES, BROKER, META_FLAGS, Scene},
};
use crate::{health::Cli, offload::move_to_bucket, upgrade::kafka::Kafka};

const BATCHES: u16 = 600;
const ONLY_IN_BUCKET: &str = " --config local.retention.ms=0";

/// Runs `check` on a second cluster that has these further arguments.
fn with_other_cluster(
    args: &[&str],
    check: impl FnOnce(&Cluster, &mut Kafka<std::net::TcpStream>) -> Result<()>,
) -> Result<()> {
    let kafka = free()?;
    let options = Options { bookies: 1, processes: false, ..Options::default() };
    let cluster = Cluster::with_args(options, &[args, &[&format!("--kafka={kafka}")]].concat(), &[])?;
    check(&cluster, &mut Kafka::connect(kafka)?)
}

#[test]
fn packed_objects_are_read_and_restored_and_their_damage_reaches_no_reader() -> Result<()> {
    let mut scene = Scene::new(1)?;
    let bucket = scene.add_bucket();
    scene.start_bookies(&BOOKIES[..1], &[])?;
    scene.start_broker()?;
    let mut logs = Vec::new();
    for topic in ["header", "table", "batch"] {
        logs.push(scene.create(topic, ONLY_IN_BUCKET)?);
    }
    logs.push(scene.create("compressed", ONLY_IN_BUCKET)?.compressed());
    // Each ledger is uploaded from blocks, and from entries that the bookie has not packed yet.
    scene.write(&mut logs, BATCHES)?;
    scene.pack(&BOOKIES[..1], 4 * BATCHES)?;
    scene.write(&mut logs, 50)?;
    let (client, mut ledgers) = (scene.client()?, Vec::new());
    for log in &logs {
        ledgers.push(scene.runtime.block_on(client.admin().describe_partition(&log.topic, 0))?.chain[0].id);
        move_to_bucket(&scene.members, &log.topic)?;
    }
    let packed = packed_entries(&bucket)?;
    ensure!(packed >= 4 * usize::from(BATCHES + 40), "the bucket has {packed} packed entries");
    scene.restart_broker()?;
    scene.check(&logs)?;
    scene.check(&[logs[0].from(37), logs[3].from(37)])?;

    let folder = bucket.display().to_string();
    let verify = || tidemill(&["offload", "verify", &folder, "--full"], b"", LIMIT);
    verify()?.ok()?;
    let dump =
        tidemill(&["offload", "inspect", &folder, "--topic", "batch", "--records"], b"", LIMIT)?.ok()?;
    assert_eq!(dump.stdout.lines().count(), logs[2].records()?.len());
    scene.members.stop(&[BROKER])?;
    with_other_cluster(&["--restore-from", &folder], |_, kafka| {
        logs.iter().try_for_each(|log| log.check(kafka))
    })?;

    let mut damaged = Vec::new();
    for (ledger, part) in ledgers.into_iter().zip(PARTS) {
        let block = inner_block(&bucket, ledger)?;
        block.flip(part)?;
        damaged.push(block);
    }
    let report = verify()?;
    let names_all = logs[..PARTS.len()].iter().all(|log| report.stdout.contains(&log.topic));
    ensure!(report.code == Some(1) && names_all, "{report:?}");
    scene.start_broker()?;
    for ((log, block), part) in logs.iter().zip(&damaged).zip(PARTS) {
        let describe = || scene.members.ok(&format!("admin partition describe {} 0", log.topic));
        scene.members.until("the partition is open", describe, |_| true)?;
        check_stops_at_damage(&scene, log, block.first_entry().try_into()?)?;
        // The broker has not cached the damage.
        block.flip(part)?;
        scene.check(std::slice::from_ref(log))?;
    }
    Ok(())
}

#[test]
fn packed_ledgers_are_mirrored_and_rebuilt_without_a_backup() -> Result<()> {
    let mut scene = Scene::new(1)?;
    scene.start_bookies(&BOOKIES[..1], &[])?;
    scene.start_broker()?;
    let mut logs = [scene.create("orders", "")?, scene.create("payments", "")?];
    // Each partition has a closed ledger and an open one.
    scene.write(&mut logs, BATCHES / 2)?;
    scene.restart_broker()?;
    scene.write(&mut logs, BATCHES / 2)?;
    scene.pack(&BOOKIES[..1], 2 * BATCHES)?;

    let id = scene.members.json("cluster status")?["cluster"].as_str().context("no cluster ID")?.to_owned();
    scene.members.kill(&[BROKER, BOOKIES[0], "meta-0"])?;
    fs::remove_dir_all(scene.members.path("meta-0"))?;
    scene.members.launch(&["meta-0"], &META_FLAGS)?;
    let quorum = scene.members.quorum();
    scene
        .members
        .ok(&format!("admin metadata restore none --yes --meta {quorum} --bookies 1 --cluster-id {id}"))?;
    scene.start_bookies(&BOOKIES[..1], &[])?;
    scene.start_broker()?;
    let status = || scene.members.json("admin rebuild status");
    scene.members.until("the rebuild ends", status, |status| status["state"] == "complete")?;
    scene.check(&logs)?;
    let last = logs[0].from(usize::from(BATCHES) - 1);
    assert_eq!(last.retry_first(&mut scene.connect()?)?, last.start());
    scene.write(&mut logs, 2)?;
    scene.check(&logs)?;

    let source = format!(r#"[{{"name":"east","bootstrap-servers":["{}"]}}]"#, scene.kafka);
    with_other_cluster(&[&format!("--set=broker.mirror-sources={source}")], |target, kafka| {
        target.ok("mirror create standby --source east --topics orders,payments")?;
        let has_all = |log: &Log| {
            let end = log.records()?.len();
            let describe = || target.json(&format!("admin partition describe {} 0", log.topic));
            target.until("the copy", describe, |partition| partition["highWatermark"] == end).map(drop)
        };
        logs.iter().try_for_each(has_all)?;
        target.ok("mirror compare standby")?;
        logs.iter().try_for_each(|log| log.check(kafka))
    })
}
