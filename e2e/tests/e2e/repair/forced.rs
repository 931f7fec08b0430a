//! Two of three bookies are gone for ever, with the only other copies of ledgers whose owner died: nobody can decide where those end
//! until a person accepts the loss (1.6).

use std::{collections::BTreeMap, fs, time::Instant};

use anyhow::{Context, Result, bail, ensure};
use tidemill_client::{Client, ConsumerConfig, Event, GapKind, ResetTo, Start, v1};
use tidemill_e2e::{Finished, Load, Sent, bookie_id, declare_lost, repaired, tidemill};

use super::{LIMIT, Scene, TOPIC, options};

/// Offsets that are given up behind an end that nobody knows.
const UNKNOWN: i64 = 1 << 40;

#[tokio::test(flavor = "multi_thread")]
async fn two_of_three_bookies_are_gone_for_ever() -> Result<()> {
    let scene = Scene::start(options(3, true)).await?;
    let sent = scene.load.finish().await?;
    let (cluster, client) = (scene.cluster, scene.client);
    // Ledgers that were rolled under load have all their copies.
    repaired(&client, LIMIT).await?;
    // The owner must not move its ledgers to other bookies before it dies.
    let broker = cluster.pid("broker-0")?;
    cluster.freeze("broker-0")?;
    let mut lost = Vec::new();
    for name in ["bookie-1", "bookie-2"] {
        let pid = cluster.pid(name)?;
        lost.push(fs::read_dir(cluster.data().join(name))?.count());
        fs::rename(cluster.data().join(name), cluster.root().join(name))?;
        cluster.kill(name)?;
        cluster.restarted(name, pid)?;
    }
    ensure!(lost.iter().all(|files| *files > 1), "nothing was lost: {lost:?}");
    cluster.kill("broker-0")?;
    cluster.restarted("broker-0", broker)?;
    for id in former(&client).await? {
        declare_lost(&client, &id, LIMIT).await?;
    }

    let server = cluster.server();
    let stuck = stuck(&client).await?;
    for id in &stuck {
        let plan = run(&server, &["admin", "ledger", "force-close", &id.to_string()]).await?.ok()?;
        ensure!(plan.stdout.contains("would lose"), "{plan:?}");
        let refused = run(&server, &["admin", "ledger", "force-close", &id.to_string(), "--execute"]).await?;
        ensure!(refused.code == Some(2) && refused.stderr.contains("--accept-loss"), "{refused:?}");
    }
    ensure!(open(&client).await? == stuck, "a plan changed something");
    for id in &stuck {
        let id = id.to_string();
        let args = ["admin", "ledger", "force-close", &id, "--accept-loss", "--execute", "--yes"];
        let done = run(&server, &args).await?.ok()?;
        ensure!(done.stdout.contains("is closed"), "{done:?}");
    }
    // The partitions go on by themselves, and readers are told.
    let again = Load::start(&client, TOPIC, 100).await?;
    again.progress(1_000, LIMIT).await?;
    let more = again.finish().await?;
    let there = told(&client, &sent, &more).await?;
    let lag = lag_from_the_start(&client).await?;
    ensure!(lag == there, "a group that has read nothing is behind by {lag:?}, records: {there:?}");
    repaired(&client, LIMIT).await?;
    ensure!(bookie_id(&client, "bookie-1").await?.len() == 36, "it takes part under a new uuid");
    let mut cluster = cluster;
    cluster.stop()
}

async fn run(server: &str, args: &[&str]) -> Result<Finished> {
    let args: Vec<String> =
        args.iter().map(|a| (*a).to_owned()).chain([format!("--server={server}")]).collect();
    tokio::task::spawn_blocking(move || {
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        tidemill(&args, b"", LIMIT)
    })
    .await?
}

/// Uuids of bookies that have no session any more.
async fn former(client: &Client) -> Result<Vec<String>> {
    let end = Instant::now() + LIMIT;
    loop {
        let members = client.admin().cluster_status().await?.members;
        let gone: Vec<String> =
            members.iter().filter(|m| m.role == "bookie" && !m.live).map(|m| m.id.clone()).collect();
        if gone.len() == 2 {
            return Ok(gone);
        }
        ensure!(Instant::now() < end, "the wiped bookies are not missed: {members:?}");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
}

/// Ledgers of the topic that are not closed.
async fn open(client: &Client) -> Result<Vec<u64>> {
    let request = v1::ListLedgersRequest { topic: TOPIC.to_owned(), ..v1::ListLedgersRequest::default() };
    let all = client.admin().list_ledgers(request).await?.ledgers;
    Ok(all.iter().filter(|l| l.state != "closed").map(|l| l.id).collect())
}

/// One ledger of each partition, all in recovery.
async fn stuck(client: &Client) -> Result<Vec<u64>> {
    let end = Instant::now() + LIMIT;
    loop {
        let request = v1::ListLedgersRequest { topic: TOPIC.to_owned(), ..v1::ListLedgersRequest::default() };
        let all = client.admin().list_ledgers(request).await?.ledgers;
        let found: Vec<u64> = all.iter().filter(|l| l.state == "in_recovery").map(|l| l.id).collect();
        if found.len() == 4 {
            return Ok(found);
        }
        ensure!(Instant::now() < end, "the new owner recovers nothing: {all:?}");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
}

/// What a group that begins at the start is behind, by partition.
async fn lag_from_the_start(client: &Client) -> Result<BTreeMap<u32, i64>> {
    client.groups().reset("late", &[TOPIC.to_owned()], &[], &ResetTo::Earliest, true).await?;
    let offsets = client.groups().describe("late").await?.offsets;
    Ok(offsets.iter().map(|o| (o.partition, o.lag)).collect())
}

/// Every acknowledged record is at its offset, or within a gap that says that it is lost; what came later is all there. Returns how many
/// offsets each partition has, without those that were given up because nobody knows what was there.
async fn told(client: &Client, sent: &[Sent], more: &[Sent]) -> Result<BTreeMap<u32, i64>> {
    let partitions = client.partitions(TOPIC).await?;
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign((0..partitions).map(|p| (TOPIC, p, Start::Earliest)))?;
    let mut ends = BTreeMap::new();
    for e in consumer.end_offsets().await? {
        ends.insert(e.partition, e.offset.context("end offset")?);
    }
    let mut read: Vec<BTreeMap<i64, u64>> = vec![BTreeMap::new(); partitions as usize];
    let mut gaps: Vec<Vec<(i64, i64)>> = vec![Vec::new(); partitions as usize];
    let end = Instant::now() + LIMIT;
    while (0..partitions).any(|p| {
        let at = read[p as usize].last_key_value().map_or(0, |(o, _)| o + 1);
        ends.get(&p).is_some_and(|e| at < *e)
    }) {
        ensure!(Instant::now() < end, "not read to the end: {ends:?}, gaps {gaps:?}");
        for event in consumer.poll(std::time::Duration::from_secs(1)).await? {
            match event {
                Event::Batch(b) => {
                    for r in b.records {
                        let value = r.value.context("value")?;
                        let number = std::str::from_utf8(&value)?.trim().parse()?;
                        read[b.source.partition as usize].insert(r.offset, number);
                    }
                }
                Event::Gap(g) if g.kind == GapKind::DataLoss => {
                    gaps[g.source.partition as usize].push((g.from, g.to));
                }
                other => bail!("unexpected event: {other:?}"),
            }
        }
    }
    for (p, (sent, more)) in sent.iter().zip(more).enumerate() {
        ensure!(!gaps[p].is_empty(), "partition {p}: nobody told of the loss");
        for (number, offset) in &sent.acked {
            let Some(offset) = offset else { continue };
            let lost = gaps[p].iter().any(|(from, to)| from <= offset && offset < to);
            ensure!(
                lost || read[p].get(offset) == Some(number),
                "partition {p}: record {number} at {offset} went in silence, gaps {:?}",
                gaps[p]
            );
        }
        for (number, offset) in &more.acked {
            let Some(offset) = offset else { continue };
            ensure!(read[p].get(offset) == Some(number), "partition {p}: record {number} at {offset}");
        }
    }
    let unknown =
        |p: u32| gaps[p as usize].iter().map(|(from, to)| to - from).filter(|n| *n == UNKNOWN).sum::<i64>();
    Ok(ends.into_iter().map(|(p, end)| (p, end - unknown(p))).collect())
}
