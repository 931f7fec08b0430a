//! Any broker names what keeps failing in the cluster.

use std::{
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use tidemill_bookie::BookieConfig;
use tidemill_broker::BrokerConfig;
use tidemill_proto::v1;
use tidemill_runtime::{Health, Metrics, Supervisor};
use tidemill_types::{
    ErrorCode,
    meta::{ControlAnswer, ControlQuery},
};

use crate::harness::{Broker, Cluster, code, eventually, within};

async fn problems(b: &Broker) -> Vec<(String, String)> {
    let response = b.admin().describe_health(v1::DescribeHealthRequest {}).await.unwrap();
    response.into_inner().problems.into_iter().map(|p| (p.reason, p.message)).collect()
}

async fn first_problem(b: &Broker) -> (String, String) {
    eventually("a problem", async || problems(b).await.into_iter().next()).await
}

async fn healthy(b: &Broker) {
    eventually("health", async || problems(b).await.is_empty().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_cannot_be_written_is_named_before_anybody_tries() {
    let c = Cluster::start(2).await;
    let b = c.broker("broker-0").await;
    b.create("orders", 1, &[("copies", "2"), ("ackQuorum", "2")]).await;
    healthy(&b).await;
    c.bookies[0].stop().await;
    let message = "topic orders cannot be written: too few bookies are available (1 writable, 2 required)";
    assert_eq!(first_problem(&b).await, ("NotEnoughBookies".to_owned(), message.to_owned()));
    b.kill().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_without_the_clusters_bucket_is_reported_until_the_bucket_is_forgotten() {
    let (c, folder) = (Cluster::start(1).await, tempfile::tempdir().unwrap());
    let url = folder.path().to_str().unwrap().to_owned();
    let with = c.start_broker(BrokerConfig { offload: Some(url.clone()), ..c.config("broker-0") }).await;
    within("a broker", with.sup.health().ready()).await;
    eventually("the bucket in the metadata", async || {
        let (answer, _) = c.client.control_query(ControlQuery::Bucket).await.unwrap();
        matches!(answer, ControlAnswer::Bucket(known) if known.url.is_some()).then_some(())
    })
    .await;
    healthy(&with).await;

    let without = c.broker("broker-1").await;
    let (reason, message) = first_problem(&with).await;
    assert_eq!(reason, "BucketNotConfigured");
    assert!(message.starts_with("broker broker-1 has no bucket") && message.contains(&url), "{message}");
    let refused = with.admin().forget_bucket(v1::ForgetBucketRequest {}).await.unwrap_err();
    assert_eq!(code(&refused), ErrorCode::WrongState);

    with.stop().await;
    without.admin().forget_bucket(v1::ForgetBucketRequest {}).await.unwrap();
    healthy(&without).await;
    without.stop().await;
    c.stop().await;
}

fn find_ledger_object(folder: &Path) -> Option<PathBuf> {
    fs::read_dir(folder).ok()?.find_map(|entry| {
        let path = entry.ok()?.path();
        if path.extension().is_some_and(|e| e == "ledger") { Some(path) } else { find_ledger_object(&path) }
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_background_task_that_keeps_failing_is_named_until_it_recovers() {
    const FAILING: &str =
        "tidemill_broker_background_task_failing_seconds{member=\"broker-0\",task=\"bucket garbage\"}";
    let c = Cluster::start(1).await;
    let folder = tempfile::tempdir().unwrap();
    let config = BrokerConfig {
        offload: Some(folder.path().to_str().unwrap().to_owned()),
        offload_catalog_ms: 500,
        offload_max_wait_ms: 1_000,
        ..c.config("broker-0")
    };
    let b = c.start_broker(config).await;
    within("a broker", b.sup.health().ready()).await;
    b.create("orders", 1, &[("copies", "1"), ("ackQuorum", "1")]).await;
    eventually("a write", async || b.produce("orders", 0, &["a".to_owned()]).await.ok()).await;
    let object = eventually("an upload", async || {
        (b.metric("tidemill_broker_offload_ledgers_uploaded_total") > 0.0).then_some(())?;
        find_ledger_object(folder.path())
    })
    .await;
    // Not even root can delete a folder as if it were a file.
    fs::remove_file(&object).unwrap();
    fs::create_dir(&object).unwrap();
    b.admin().delete_topic(v1::DeleteTopicRequest { name: "orders".into() }).await.unwrap();

    eventually("a failure", async || (b.metric(FAILING) >= 20.0).then_some(())).await;
    let (_, message) = eventually("the report", async || {
        problems(&b).await.into_iter().find(|(reason, _)| reason == "BackgroundTaskFailing")
    })
    .await;
    let start = "task \"bucket garbage\" on broker broker-0 has been failing since 20";
    assert!(message.starts_with(start) && message.contains(".ledger"), "{message}");

    fs::remove_dir(&object).unwrap();
    healthy(&b).await;
    assert_eq!(b.metric(FAILING), 0.0);
    b.kill().await;
    c.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bookie_with_a_segment_that_the_scrub_cannot_rebuild_is_named() {
    const BLOCK: usize = 4096;
    let (c, folder) = (Cluster::start(0).await, tempfile::tempdir().unwrap());
    let start_bookie = async || {
        let config = BookieConfig {
            data_dirs: vec![folder.path().to_owned()],
            listen: "127.0.0.1:0".parse().unwrap(),
            name: "bookie-0".to_owned(),
            meta: vec![c.meta_addr.clone()],
            segment_bytes: 32 << 20,
            scrub_interval_ms: 200,
            ..BookieConfig::default()
        };
        let sup = Supervisor::new(Health::new());
        let bookie = tidemill_bookie::start(config, &sup, &Metrics::new()).await.unwrap();
        within("a bookie", sup.health().ready()).await;
        (bookie, sup)
    };
    let (bookie, sup) = start_bookie().await;
    let b = c.broker("broker-0").await;
    b.create("orders", 1, &[("copies", "1"), ("ackQuorum", "1")]).await;
    // A segment that is mostly live is not rewritten.
    let records = ["x".repeat(512 << 10)];
    eventually("a write", async || b.produce("orders", 0, &records).await.ok()).await;
    // The restart seals the segment.
    bookie.stop().await;
    sup.stop().await;
    let (bookie, sup) = start_bookie().await;
    healthy(&b).await;

    let files = fs::read_dir(folder.path()).unwrap().map(|file| file.unwrap().path());
    let segment = files.filter(|path| path.extension().is_some_and(|e| e == "seg")).min().unwrap();
    let (bytes, file) =
        (fs::read(&segment).unwrap(), fs::File::options().write(true).open(&segment).unwrap());
    // Without the frame of its first group, the directory before its footer cannot be rebuilt.
    for at in [BLOCK, bytes.len() - 2 * BLOCK + 9] {
        file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
    }
    let message = "bookie bookie-0 cannot rebuild the damaged metadata of 1 of its segments";
    let expected = ("DataDamaged".to_owned(), message.to_owned());
    eventually("the damage", async || problems(&b).await.contains(&expected).then_some(())).await;
    b.kill().await;
    bookie.stop().await;
    sup.stop().await;
    c.stop().await;
}
