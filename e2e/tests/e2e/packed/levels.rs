//! The previous release cannot read a series, so none is stored before the feature level is raised.

use std::time::Instant;

use anyhow::{Result, ensure};
use tidemill_meta_client::{MetaClient, MetaClientConfig};
use tidemill_runtime::{Health, Supervisor};
use tidemill_types::{ClusterId, block::SERIES_LEVEL};

use super::{
    files::packed_entries,
    log::LIMIT,
    scene::{BOOKIES, META_FLAGS, Scene},
};
use crate::{
    health::{Cli, Members},
    offload::move_to_bucket,
};

const BATCHES: u16 = 40;

#[test]
fn compressed_batches_are_packed_only_after_the_level_is_raised() -> Result<()> {
    let mut scene = Scene::with(Members::new()?)?;
    scene.members.launch(&["meta-0"], &META_FLAGS)?;
    let voters = vec![scene.members.address("meta-0")?.to_string()];
    scene.runtime.block_on(async {
        let supervisor = Supervisor::new(Health::new());
        let client = MetaClient::connect(MetaClientConfig::new(voters.clone()), &supervisor);
        client.initialize(ClusterId(uuid::Uuid::new_v4()), &voters).await?;
        client.raise_feature_level(SERIES_LEVEL - 1, false).await
    })?;
    scene.broker_flags.push("--max-copies=1".to_owned());
    let (bucket, bookie) = (scene.add_bucket(), scene.members.path(BOOKIES[0]));
    scene.start_bookies(&BOOKIES[..1], &[])?;
    scene.start_broker()?;
    let mut logs = [
        scene.create("plain", " --config offload.enabled=false")?,
        scene.create("local", " --config offload.enabled=false")?.compressed(),
        scene.create("offloaded", " --config local.retention.ms=0")?.compressed(),
    ];
    scene.write(&mut logs, BATCHES)?;
    scene.pack(&BOOKIES[..1], BATCHES)?;
    move_to_bucket(&scene.members, "offloaded")?;
    let packed = || scene.members.figure(BOOKIES[0], "packed_entries_total");
    let plain = packed_entries(&bookie)?;
    ensure!(plain < 2 * usize::from(BATCHES) && packed_entries(&bucket)? == 0, "{plain} entries are packed");

    scene.members.ok("admin feature-level raise --yes")?;
    // The bookie may sort another segment before it has read the new level.
    let (enough, end) = (packed()? + f64::from(BATCHES / 2), Instant::now() + LIMIT);
    while packed()? < enough {
        ensure!(Instant::now() < end, "the bookie packs no series");
        scene.write(&mut logs[1..2], BATCHES)?;
        scene.roll()?;
        scene.wait_until_sorted(&BOOKIES[..1])?;
    }
    scene.restart_broker()?;
    scene.check(&logs)
}
