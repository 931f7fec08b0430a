//! The same workers while the disks of two of five bookies hang.

use tidemill_e2e::HungDisk;

use super::*;

async fn finish_beside_hung_disks(replicas: u8) -> Result<()> {
    let set = vec![format!("broker.max-copies={replicas}")];
    let mut cluster = Cluster::start(Options { bookies: 5, brokers: 2, set, ..Options::default() })?;
    let mut workers = Workers::start(&cluster).await?;
    workers.make_progress().await?;
    let hung = [HungDisk::of(&cluster, "bookie-1")?, HungDisk::of(&cluster, "bookie-3")?];
    workers.finish().await?;
    drop(hung);
    cluster.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_job_is_finished_beside_hung_disks_with_two_replicas() -> Result<()> {
    finish_beside_hung_disks(2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_job_is_finished_beside_hung_disks_with_three_replicas() -> Result<()> {
    finish_beside_hung_disks(3).await
}
