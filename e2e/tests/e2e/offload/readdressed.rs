//! A quorum at new addresses, which may be a copy of a stopped original.

use std::{fs, net::TcpStream, path::Path};

use anyhow::{Result, ensure};

use super::{move_to_bucket, records, start, text};
use crate::{
    health::Cli,
    packed::scene::{META_FLAGS, Scene},
};

fn kept_points(bucket: &Path) -> usize {
    fs::read_dir(bucket.join("before-restore")).map_or(0, Iterator::count)
}

#[test]
fn a_readdressed_quorum_offloads_again_and_keeps_the_former_objects() -> Result<()> {
    let mut scene = Scene::new(1)?;
    let bucket = scene.add_bucket();
    scene.start_bookies(&["bookie-0"], &[])?;
    scene.start_broker()?;
    for topic in ["orders", "other"] {
        scene.members.ok(&format!("topic create {topic} --config local.retention.ms=0"))?;
    }
    scene.members.produce("orders", "a\nb\n")?;
    move_to_bucket(&scene.members, "orders")?;
    scene.members.stop(&["broker-0", "bookie-0"])?;
    scene.members.stop(&["meta-0"])?;

    scene.members.forget_address("meta-0");
    scene.members.launch(&["meta-0"], &META_FLAGS)?;
    let address = scene.members.address("meta-0")?;
    scene.members.until("the member listens", || Ok(TcpStream::connect(address)?), |_| true)?;
    scene.members.ok(&format!("admin metadata readdress --meta {address}"))?;
    scene.start_bookies(&["bookie-0"], &[])?;
    scene.start_broker()?;
    let cluster = &scene.members;
    cluster.until("the holds", || cluster.ok("admin hold list"), |list| list.contains("orders"))?;

    // The other topic's hold alone must keep the objects.
    cluster.ok("admin hold release orders --yes")?;
    cluster.ok("topic truncate orders --before latest --yes")?;
    // More than the bucket keeps of its newest recovery points.
    for _ in 0..6 {
        cluster.produce("other", "c\n")?;
        move_to_bucket(cluster, "other")?;
    }
    let former = start(1, &["--restore-from", text(&bucket.join("before-restore"))], &[])?;
    assert_eq!(records(&former, "orders")?.len(), 2);

    ensure!(kept_points(&bucket) == 1);
    cluster.ok("admin hold release --all --yes")?;
    cluster.until("the point is released", || Ok(kept_points(&bucket)), |kept| *kept == 0)?;
    Ok(())
}
