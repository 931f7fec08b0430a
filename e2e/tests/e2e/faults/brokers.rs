//! A broker dies: another one takes its partitions over; a returning one gets its share back.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tidemill_client::{ProducerConfig, SendRecord};
use tidemill_e2e::Options;

use super::{LIMIT, Scene, TOPIC, ensure_all_acknowledged, gone, without_timeouts};

#[tokio::test(flavor = "multi_thread")]
async fn the_only_broker_is_killed_and_comes_back() -> Result<()> {
    let scene = Scene::start(Options::default(), 4).await?;
    let old = scene.cluster.pid("broker-0")?;
    scene.cluster.kill("broker-0")?;
    scene.cluster.restarted("broker-0", old)?;
    let (_cluster, _client, sent) = scene.end().await?;
    ensure!(sent.iter().all(|s| s.not_written.is_empty()), "a produce failed although the client may retry");
    Ok(())
}

/// Once the quorum reports a broker dead, each of its partitions accepts records under a new owner and a higher epoch.
#[tokio::test(flavor = "multi_thread")]
async fn produce_continues_after_the_session_of_a_dead_broker_ended() -> Result<()> {
    let options = Options { brokers: 2, restart: false, ..Options::default() };
    let scene = Scene::start(options, 8).await?;
    let described = scene.client.admin().describe([TOPIC]).await?;
    let partitions = &described.topics.first().context("no topic")?.partitions;
    let orphans: Vec<_> = partitions.iter().filter(|p| p.owner_name == "broker-1").collect();
    ensure!(!orphans.is_empty(), "broker-1 owns nothing");
    scene.cluster.kill("broker-1")?;
    gone(&scene, "broker-1").await?;
    let producer = scene.client.producer(ProducerConfig::default()).await?;
    let topic = producer.topic(TOPIC).await?;
    for partition in orphans.iter().map(|p| p.index) {
        let record = SendRecord { partition: Some(partition), ..SendRecord::new(None, Some(b"first")) };
        producer.send(&topic, record).await?.await?;
    }
    let described = scene.client.admin().describe([TOPIC]).await?;
    for old in orphans {
        let new = &described.topics.first().context("no topic")?.partitions[old.index as usize];
        ensure!(new.owner_name == "broker-0" && new.epoch > old.epoch, "{old:?} became {new:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_brokers_partitions_move_and_a_returning_one_gets_its_share() -> Result<()> {
    let scene = Scene::start(Options { brokers: 2, ..Options::default() }, 8).await?;
    let old = scene.cluster.pid("broker-1")?;
    scene.cluster.kill("broker-1")?;
    scene.cluster.restarted("broker-1", old)?;
    scene.load.progress(4_000, LIMIT).await?;
    // The share of a returning broker is half of the partitions.
    let end = Instant::now() + LIMIT;
    loop {
        let described = scene.client.admin().describe([TOPIC]).await?;
        let partitions = &described.topics.first().map(|t| t.partitions.clone()).unwrap_or_default();
        if partitions.iter().filter(|p| p.owner_name == "broker-1").count() == 4 {
            break;
        }
        ensure!(Instant::now() < end, "broker-1 did not get its share back: {partitions:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    scene.end().await.map(drop)
}

/// Sessions last much longer than this test may take, so what moves does not move because one ended.
#[tokio::test(flavor = "multi_thread")]
async fn the_partitions_of_a_killed_broker_move_long_before_its_session_ends() -> Result<()> {
    let scene = Scene::start(Options { brokers: 2, restart: false, ..without_timeouts() }, 8).await?;
    scene.cluster.kill("broker-1")?;
    let killed = Instant::now();
    loop {
        let described = scene.client.admin().describe([TOPIC]).await?;
        let partitions = &described.topics.first().map(|t| t.partitions.clone()).unwrap_or_default();
        if partitions.iter().filter(|p| p.owner_name == "broker-0").count() == 8 {
            break;
        }
        ensure!(killed.elapsed() < LIMIT, "they did not move: {partitions:?}\n{}", scene.cluster.logs());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let (_cluster, _client, sent) = scene.end().await?;
    ensure_all_acknowledged(&sent)
}
