//! A real S3-compatible server. These tests need `minio` on the path.

mod disaster;
mod health;

use std::{
    fs,
    net::SocketAddr,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tidemill_e2e::{free, get};

use super::{LIMIT, attempt, cli, json, move_to_bucket, produce, records, refused_start, start, wait_until};

const KEYS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "test-user"), ("AWS_SECRET_ACCESS_KEY", "test-password")];

/// MinIO on loopback, with the bucket `records`.
struct Minio {
    dir: tempfile::TempDir,
    address: SocketAddr,
    process: Option<Child>,
}

impl Minio {
    fn new() -> Result<Self> {
        let mut minio = Self { dir: tempfile::tempdir()?, address: free()?, process: None };
        minio.start()?;
        // On a single drive, a folder is a bucket.
        fs::create_dir(minio.dir.path().join("data/records"))?;
        Ok(minio)
    }

    fn start(&mut self) -> Result<()> {
        let log = self.dir.path().join("log");
        let mut command = Command::new("minio");
        command.args(["server", "--address", &self.address.to_string(), "--certs-dir", "certs", "data"]);
        command.envs([("MINIO_ROOT_USER", KEYS[0].1), ("MINIO_ROOT_PASSWORD", KEYS[1].1)]);
        command.envs(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"].map(|name| (name, "off")));
        command.current_dir(self.dir.path()).stdout(Stdio::null()).stderr(fs::File::create(&log)?);
        self.process = Some(command.spawn().context("cannot start minio")?);
        let end = Instant::now() + LIMIT;
        // An anonymous request is denied once the server is initialised, and gets 503 before.
        while !matches!(get(self.address, "/"), Ok((403, _))) {
            ensure!(Instant::now() < end, "minio did not start: {}", fs::read_to_string(&log)?);
            std::thread::park_timeout(Duration::from_millis(50));
        }
        Ok(())
    }

    fn kill(&mut self) -> Result<()> {
        if let Some(mut process) = self.process.take() {
            process.kill()?;
            process.wait()?;
        }
        Ok(())
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        drop(self.kill());
    }
}

#[test]
fn records_survive_an_outage_of_the_bucket_a_crash_and_the_loss_of_the_cluster() -> Result<()> {
    let mut minio = Minio::new()?;
    let endpoint = format!("--offload-endpoint=http://{}", minio.address);
    let offload = [endpoint.as_str(), "--offload=s3://records/prod/a"];
    let wrong_key = refused_start(&offload, &[KEYS[0], ("AWS_SECRET_ACCESS_KEY", "wrong")])?;
    assert!(wrong_key.contains("SignatureDoesNotMatch"), "{wrong_key}");
    let no_bucket = refused_start(&[&endpoint, "--offload=s3://missing"], &KEYS)?;
    assert!(no_bucket.contains("NoSuchBucket"), "{no_bucket}");

    let mut cluster = start(1, &offload, &KEYS)?;
    cli(&cluster, "topic create orders --config local.retention.ms=0")?;
    // 20 MB, which is a multipart upload.
    produce(&cluster, "orders", 0..2_000, 10_000)?;
    move_to_bucket(&cluster, "orders")?;
    cli(&cluster, "tenant set shop --names orders")?;
    wait_until(&cluster, "the tenant's bytes are in the bucket", || {
        let total = &json(&cluster, "tenant describe shop")?["total"];
        let megabytes = ["bookieBytes", "bucketBytes"].map(|tier| Some(total[tier].as_u64()? / 1_000_000));
        Ok(megabytes == [Some(0), Some(20)])
    })?;
    assert!(refused_start(&offload, &KEYS)?.contains("each cluster needs its own prefix"));

    minio.kill()?;
    let reason = |cluster: &_| anyhow::Ok(json(cluster, "cluster status")?["offload"]["reason"].clone());
    wait_until(&cluster, "the outage is reported", || Ok(reason(&cluster)? == "Unreachable"))?;
    produce(&cluster, "orders", 2_000..2_100, 8)?;
    let failed = attempt(&cluster, "topic offload orders --wait --timeout 2s", "")?;
    assert_ne!(failed.code, Some(0), "{failed:?}");
    cluster.kill_all()?;
    cluster.up()?;
    produce(&cluster, "orders", 2_100..2_200, 8)?;
    assert_eq!(cli(&cluster, "consume orders --from 2000 --partition 0 --until-end")?.lines().count(), 200);

    minio.start()?;
    wait_until(&cluster, "the bucket is back", || Ok(reason(&cluster)? == "Available"))?;
    move_to_bucket(&cluster, "orders")?;
    let written = records(&cluster, "orders")?;
    assert_eq!(written.len(), 2_200);
    drop(cluster);

    let restored =
        start(1, &[&endpoint, "--restore-from=s3://records/prod/a", "--offload=s3://records/prod/b"], &KEYS)?;
    assert!(records(&restored, "orders")? == written);
    Ok(())
}
