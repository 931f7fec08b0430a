//! The previous release cannot read a block with a series, so none is stored before the feature level is raised.

use std::{os::unix::fs::symlink, time::Instant};

use anyhow::{Result, ensure};
use tidemill_meta_client::{MetaClient, MetaClientConfig};
use tidemill_runtime::{Health, Supervisor};
use tidemill_types::block::SERIES_LEVEL;

use super::{releases_dir, unpacked::Unpacked};
use crate::{
    health::{Cli, Members},
    offload::move_to_bucket,
    packed::{
        files::has_series,
        log::LIMIT,
        scene::{BOOKIES, Scene},
    },
};

const BATCHES: u16 = 40;

#[test]
fn compressed_batches_are_packed_only_after_the_level_is_raised() -> Result<()> {
    // A new quorum would start at the highest level.
    let release = Unpacked::new(&releases_dir().join("185e399"))?;
    let mut scene = Scene::with(Members::new()?)?;
    for name in BOOKIES.into_iter().chain(["meta-0"]) {
        symlink(release.path("data").join(name), scene.members.path(name))?;
    }
    scene.members.start(&["meta-0"], &[])?;
    let quorum = scene.members.quorum();
    scene.members.ok(&format!("admin metadata readdress --meta {quorum}"))?;
    let raise = || -> Result<u32> {
        let raised = scene.runtime.block_on(async {
            let supervisor = Supervisor::new(Health::new());
            let client = MetaClient::connect(MetaClientConfig::new(vec![quorum.clone()]), &supervisor);
            client.raise_feature_level(SERIES_LEVEL - 1, false).await
        })?;
        Ok(raised.level)
    };
    scene.members.until("the previous level", raise, |level| *level == SERIES_LEVEL - 1)?;
    let (bucket, bookie) = (scene.add_bucket(), scene.members.path(BOOKIES[0]));
    scene.start_bookies(&BOOKIES, &[])?;
    scene.start_broker()?;
    let mut logs = [
        scene.create("plain", " --config offload.enabled=false")?,
        scene.create("local", " --config offload.enabled=false")?.compressed(),
        scene.create("offloaded", " --config local.retention.ms=0")?.compressed(),
    ];
    scene.write(&mut logs, BATCHES)?;
    scene.pack(&BOOKIES[..1], BATCHES)?;
    move_to_bucket(&scene.members, "offloaded")?;
    ensure!(!has_series(&bookie)? && !has_series(&bucket)?, "a series is stored at the previous level");

    scene.members.eventually("admin feature-level raise --yes")?;
    // The bookie may sort another segment before it has read the new level.
    let end = Instant::now() + LIMIT;
    while !has_series(&bookie)? {
        ensure!(Instant::now() < end, "the bookie packs no series");
        scene.write(&mut logs[1..2], BATCHES)?;
        scene.roll()?;
        scene.wait_until_sorted(&BOOKIES[..1])?;
    }
    scene.check(&logs)
}
