//! Disks that are full: one, then so many that nothing is acknowledged; then room is made.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use tidemill_client::{Client, ProducerConfig, v1};
use tidemill_e2e::{Cluster, Load, Options, check, client, compare_replicas, read_all, repaired_at_rest};

use super::LIMIT;

/// Small segments, and everything that happens from time to time happens soon.
const SET: [&str; 6] = [
    "bookie.segment-bytes=4194304",
    "bookie.max-entry-bytes=1048576",
    "bookie.group-bytes=262144",
    "bookie.add-queue-bytes=4194304",
    "bookie.gc-pass-ms=500",
    "broker.max-copies=3",
];
const BULK: &str = "bulk";
const KEEP: &str = "keep";
const PUBLISHED: &str = "published";

/// Asks until it is so; a bookie that is being started again does not answer.
async fn until(what: &str, cluster: &Cluster, so: impl Fn() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + LIMIT;
    loop {
        let last = so();
        if matches!(last, Ok(true)) {
            return Ok(());
        }
        if Instant::now() >= end {
            bail!("never came: {what} ({last:?})\n{}", cluster.logs());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// How many of these bookies take no plain adds.
fn read_only(cluster: &Cluster, bookies: &[(&str, u64)]) -> Result<usize> {
    bookies.iter().map(|(name, _)| Ok(usize::from(cluster.figure(name, "read_only")? == 1.0))).sum()
}

fn patience(delivery: Duration) -> ProducerConfig {
    ProducerConfig { delivery_timeout: delivery, ..ProducerConfig::default() }
}

/// `Publish` reports full disks as a definite refusal, not as an unknown outcome at its deadline.
async fn publish_is_refused(
    cluster: &Cluster,
    topic: &str,
    value: Option<&'static str>,
    why: &str,
) -> Result<()> {
    let channel = tonic::transport::Endpoint::from_shared(cluster.server())?.connect_lazy();
    let mut messages = v1::messages_client::MessagesClient::new(channel);
    let records = vec![v1::Record { value: value.map(Into::into), ..Default::default() }];
    let request = v1::PublishRequest { topic: topic.to_owned(), records, ..Default::default() };
    let end = Instant::now() + LIMIT;
    loop {
        let result = messages.publish(request.clone()).await;
        if result.as_ref().is_err_and(|status| status.message().contains(why)) {
            return Ok(());
        }
        ensure!(Instant::now() < end, "Publish is not refused: {result:?}");
    }
}

/// Schemas are stored in the quorum, so one can be registered and enforced while the bookies are full.
async fn schemas_still_apply(cluster: &Cluster, client: &Client) -> Result<()> {
    const TOPIC: &str = "validated";
    let text = r#"{"type": "integer"}"#.to_owned();
    let definition =
        Some(v1::SchemaDefinition { r#type: v1::SchemaType::Json.into(), text, ..Default::default() });
    let request =
        v1::ApplySchemaRequest { subject: format!("{TOPIC}-value"), definition, ..Default::default() };
    client.schemas().apply(request).await?;
    let config = [("schema.value.validation", "Payload"), ("schema.value.framing", "None")];
    client.admin().create_topic(TOPIC, 1, config.map(|(k, v)| (k.to_owned(), v.to_owned())), false).await?;
    publish_is_refused(cluster, TOPIC, Some("true"), "does not match the schema").await?;
    publish_is_refused(cluster, TOPIC, Some("1"), "(DISK_FULL)").await?;
    client.admin().delete_topic(TOPIC).await?;
    Ok(())
}

/// The last two fill up together, or one stays a segment short: with the other full it is sent nothing more.
#[tokio::test(flavor = "multi_thread")]
async fn full_disks_lose_nothing_and_deleted_topics_make_room() -> Result<()> {
    fill_and_empty([("bookie-0", 64), ("bookie-1", 128), ("bookie-2", 128)], Free::DeleteTopic).await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_disk_with_room_is_as_none_and_truncation_makes_room() -> Result<()> {
    fill_and_empty([("bookie-0", 64), ("bookie-1", 128), ("bookie-2", 256)], Free::Truncate).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_bookie_replaces_the_incomplete_replica_of_a_full_one() -> Result<()> {
    let disks = [("bookie-0", 64)];
    let options = Options { set: SET.map(String::from).to_vec(), ..Options::default() };
    let mut cluster = tokio::task::block_in_place(|| Cluster::with_disks(options, &disks))?;
    let client = client(&cluster.server()).await?;
    client.admin().create_topic(BULK, 1, [], false).await?;
    let bulk = Load::with(&client, BULK, 100, patience(LIMIT)).await?.paced();
    bulk.progress(200, LIMIT).await?;
    // It misses some entries, and has no room for them when it returns.
    cluster.freeze("bookie-0")?;
    bulk.progress(500, LIMIT).await?;
    let written = bulk.finish().await?;
    tokio::task::block_in_place(|| cluster.kill_all())?;
    let mut ballast = File::create(cluster.data().join("bookie-0/ballast"))?;
    let filled = io::copy(&mut io::repeat(1).take(64 << 20), &mut ballast);
    ensure!(filled.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull), "{filled:?}");
    ballast.set_len(ballast.metadata()?.len() - (1 << 20))?;
    drop(ballast);

    cluster.options_mut().bookies = 4;
    tokio::task::block_in_place(|| cluster.up())?;
    check(&written, &read_all(&client, BULK, LIMIT).await?)?;
    repaired_at_rest(&client, LIMIT).await?;
    ensure!(read_only(&cluster, &disks)? == 1, "the disk is not full");
    ensure!(compare_replicas(&client, 3).await?.ledgers > 0, "no ledger is closed");
    tokio::task::block_in_place(|| cluster.stop())
}

/// How the test frees space on the full disks.
#[derive(Clone, Copy, PartialEq)]
enum Free {
    DeleteTopic,
    Truncate,
}

/// `disks`: names and MiB, the smallest first.
async fn fill_and_empty(disks: [(&'static str, u64); 3], free: Free) -> Result<()> {
    let options = Options { set: SET.map(String::from).to_vec(), ..Options::default() };
    let cluster = tokio::task::spawn_blocking(move || Cluster::with_disks(options, &disks)).await??;
    let client = client(&cluster.server()).await?;
    for topic in [KEEP, BULK, PUBLISHED] {
        // Truncation has to free several ledgers.
        let config = (free == Free::Truncate).then(|| ("roll.bytes".to_owned(), (8 << 20).to_string()));
        client.admin().create_topic(topic, 1, config, false).await?;
    }
    // It outlives everything: what it has under way while nobody has room is written when somebody has.
    let keep = Load::with(&client, KEEP, 100, patience(Duration::from_secs(600))).await?.paced();
    keep.progress(500, LIMIT).await?;
    let bulk = Load::with(&client, BULK, 32 << 10, patience(Duration::from_secs(15))).await?;

    until("the first disk is full", &cluster, || Ok(read_only(&cluster, &disks[..1])? == 1)).await?;
    ensure!(read_only(&cluster, &disks[1..])? == 0, "the others have room");
    // No spare: it goes on with the other two.
    bulk.progress(200, LIMIT).await?;

    let no_quorum_has_room = || Ok(read_only(&cluster, &disks)? >= 2);
    until("two disks are full", &cluster, no_quorum_has_room).await?;
    let end = Instant::now() + LIMIT;
    let failures = loop {
        let failures: BTreeMap<String, u64> = bulk.failures().await;
        if failures.contains_key("DISK_FULL") {
            break failures;
        }
        ensure!(
            Instant::now() < end,
            "no producer hears of the full disks: {failures:?}\n{}",
            cluster.logs()
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    let written = bulk.finish().await?;
    check(&written, &read_all(&client, BULK, LIMIT).await?).context("on full disks")?;
    publish_is_refused(&cluster, PUBLISHED, None, "(DISK_FULL)").await?;
    schemas_still_apply(&cluster, &client).await?;
    client.admin().delete_topic(PUBLISHED).await?;

    // Full is no reason not to start, to fence, or to be taken over.
    for member in ["bookie-0", "bookie-1", "broker-0"] {
        let old = cluster.pid(member)?;
        cluster.kill(member)?;
        cluster.restarted(member, old)?;
    }
    until("the killed bookies are back", &cluster, no_quorum_has_room).await?;
    check(&written, &read_all(&client, BULK, LIMIT).await?).context("on full disks, after kills")?;

    match free {
        Free::DeleteTopic => {
            client.admin().delete_topic(BULK).await?;
        }
        Free::Truncate => {
            client.admin().delete_records(BULK, 0, None).await?;
        }
    }
    until("there is room", &cluster, || Ok(read_only(&cluster, &disks)? == 0)).await?;
    keep.progress(500, LIMIT).await?;
    let kept = keep.finish().await?;
    check(&kept, &read_all(&client, KEEP, LIMIT).await?)?;

    if free == Free::Truncate {
        client.admin().delete_topic(BULK).await?;
    }
    // The last topic goes too: the bookies empty themselves and go on.
    client.admin().delete_topic(KEEP).await?;
    until("everything is collected", &cluster, || {
        disks.iter().try_fold(true, |all, (b, _)| Ok(all && cluster.figure(b, "ledgers")? == 0.0))
    })
    .await?;
    client.admin().create_topic(BULK, 1, [], false).await?;
    let again = Load::start(&client, BULK, 100).await?;
    again.progress(500, LIMIT).await?;
    check(&again.finish().await?, &read_all(&client, BULK, LIMIT).await?)?;
    #[expect(clippy::print_stdout, reason = "shown with --nocapture, and when the test fails")]
    {
        let acked: usize = written.iter().map(|s| s.acked.len()).sum();
        println!("{acked} records of 32 KiB before the disks were full, then {failures:?}");
    }
    let mut cluster = cluster;
    tokio::task::spawn_blocking(move || cluster.stop()).await?
}
