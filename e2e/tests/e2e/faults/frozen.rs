//! A broker is frozen past its session and woken up: it can neither acknowledge nor serve stale ends.

use std::{
    fs,
    net::Ipv4Addr,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream::FuturesOrdered};
use tidemill_client::{At, ErrorCode, OffsetQuery, v1};
use tidemill_e2e::Options;
use tidemill_proto::convert::code_of;
use tonic::{Request, transport::Endpoint};

use super::{LIMIT, Scene, TOPIC};

/// Requests stand in the sockets of the frozen process and are the first that it sees when it wakes up, before anybody could tell it that it
/// owns nothing any more: whatever its memory says, it has to find out first.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc and 127.0.0.2")]
async fn a_frozen_broker_wakes_up_as_nobody() -> Result<()> {
    let scene = Scene::start(Options { brokers: 2, ..Options::default() }, 4).await?;
    let frozen = scene.cluster.port("broker-1")?;
    let before = scene.client.admin().describe([TOPIC]).await?;
    let mine: Vec<u32> =
        before.topics[0].partitions.iter().filter(|p| p.owner_name == "broker-1").map(|p| p.index).collect();
    ensure!(!mine.is_empty(), "broker-1 owns nothing");
    // An address of its own tells this connection from all others to the same port.
    let from = Ipv4Addr::new(127, 0, 0, 2);
    let endpoint =
        Endpoint::from_shared(format!("http://127.0.0.1:{frozen}"))?.local_address(Some(from.into()));
    let channel = endpoint.connect().await?;
    let mut reader = v1::consumer_client::ConsumerClient::new(channel.clone());
    let writer = v1::producer_client::ProducerClient::new(channel);
    let served = reader.list_offsets(latest(&mine)).await?.into_inner();
    ensure!(served.offsets.iter().all(|o| o.error.is_none()), "{served:?}");

    scene.cluster.freeze("broker-1")?;
    moved(&scene, &mine).await?;
    scene.load.progress(2_000, LIMIT).await?;
    // Acknowledged by the next owner: the old one has never heard of these records.
    let query = |p: &u32| OffsetQuery { topic: TOPIC.into(), partition: *p, at: At::Latest };
    let mut ends = Vec::new();
    for end in scene.client.list_offsets(&mine.iter().map(query).collect::<Vec<_>>()).await? {
        ends.push((end.partition, end.offset.context("an end")?));
    }

    // They are sent in this order: the writes, which are the longest, come last.
    let (listing, fetching, writes) = (latest(&mine), fetch(&ends), mine.clone());
    let answers = tokio::spawn(async move {
        let mut lister = reader.clone();
        let written = writes.iter().map(|p| {
            let (mut writer, request) = (writer.clone(), record(*p));
            async move { writer.produce(request).await }
        });
        let written = FuturesOrdered::from_iter(written).collect::<Vec<_>>();
        tokio::join!(lister.list_offsets(listing), reader.fetch(fetching), written)
    });
    arrived(from, frozen, mine.len() * VALUE).await?;
    scene.cluster.thaw("broker-1")?;

    let (listed, fetched, written) = answers.await?;
    for o in listed?.into_inner().offsets {
        refused(&format!("the end of {}", o.partition), o.error.as_ref())?;
    }
    for p in fetched?.into_inner().partitions {
        refused(&format!("a fetch at the end of {}", p.partition), p.error.as_ref())?;
        ensure!(p.batches.is_empty() && p.records.is_empty(), "{p:?}");
    }
    let mut is_owner_again = false;
    for (partition, answer) in mine.iter().zip(written) {
        // On a busy machine, it may have a new session and the partition back before it gets to a write.
        if let Ok(stored) = answer.as_ref().map(tonic::Response::get_ref)
            && stored.epoch > before.topics[0].partitions[*partition as usize].epoch + 1
            && ends.iter().any(|(p, end)| p == partition && stored.base_offset >= *end)
        {
            is_owner_again = true;
            continue;
        }
        let code = answer.as_ref().err().and_then(code_of).map(|(code, _)| code);
        // The last two: it was taken before the broker knew more, and went to a fenced ledger, or waited for one.
        let refused = matches!(
            code,
            Some(
                ErrorCode::NotOwner | ErrorCode::NoOwner | ErrorCode::OutcomeUnknown | ErrorCode::NotWritten
            )
        );
        ensure!(refused, "a write to {partition}: {answer:?}");
    }
    if is_owner_again {
        // The load's history does not know that record.
        return scene.load.finish().await.map(drop);
    }
    scene.end().await.map(drop)
}

/// Bytes of each stale record: so many in the socket say that all requests have arrived. Less than what a connection may send to somebody
/// who does not read.
const VALUE: usize = 8 << 10;

fn latest(partitions: &[u32]) -> Request<v1::ListOffsetsRequest> {
    let one = |p: &u32| v1::ListOffsetsPartition {
        topic: TOPIC.to_owned(),
        topic_id: 0,
        partition: *p,
        at: Some(v1::list_offsets_partition::At::Latest(true)),
        ..Default::default()
    };
    Request::new(v1::ListOffsetsRequest { partitions: partitions.iter().map(one).collect() })
}

fn fetch(at: &[(u32, i64)]) -> Request<v1::FetchRequest> {
    let one = |(partition, end): &(u32, i64)| v1::FetchPartition {
        topic: TOPIC.to_owned(),
        partition: *partition,
        offset: *end,
        ..v1::FetchPartition::default()
    };
    let partitions = at.iter().map(one).collect();
    Request::new(v1::FetchRequest { partitions, max_wait_ms: 1_000, ..v1::FetchRequest::default() })
}

fn record(partition: u32) -> Request<v1::ProduceRequest> {
    let record = v1::Record { value: Some(vec![b's'; VALUE].into()), ..v1::Record::default() };
    let request = v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        partition: Some(partition),
        records: vec![record],
        ..v1::ProduceRequest::default()
    };
    Request::new(request)
}

fn refused(what: &str, error: Option<&v1::Error>) -> Result<()> {
    let code = error.map(|e| e.code.as_str());
    // The second: while its view of the quorum catches up, it may be between the end of its session and the next owner.
    let refusals = [ErrorCode::NotOwner, ErrorCode::NoOwner].map(|c| Some(c.wire()));
    ensure!(refusals.contains(&code), "{what}: {error:?}");
    Ok(())
}

/// Waits until so many bytes from this address stand unread at the port.
async fn arrived(from: Ipv4Addr, port: u16, bytes: usize) -> Result<()> {
    let end = Instant::now() + LIMIT;
    // Addresses are in the byte order of the machine.
    let peer = format!("{:08X}:", u32::from_ne_bytes(from.octets()));
    let here = format!(":{port:04X}");
    loop {
        let table = fs::read_to_string("/proc/self/net/tcp")?;
        let unread = table.lines().find_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let (local, remote, queues) = (fields.get(1)?, fields.get(2)?, fields.get(4)?);
            let ours = local.ends_with(&here) && remote.starts_with(&peer);
            ours.then(|| usize::from_str_radix(queues.split_once(':')?.1, 16).ok()).flatten()
        });
        if unread.is_some_and(|unread| unread >= bytes) {
            return Ok(());
        }
        ensure!(Instant::now() < end, "{unread:?} of {bytes} bytes have arrived");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Waits until the other broker owns these partitions.
async fn moved(scene: &Scene, partitions: &[u32]) -> Result<()> {
    let end = Instant::now() + LIMIT;
    loop {
        let d = scene.client.admin().describe([TOPIC]).await?;
        let all = &d.topics[0].partitions;
        if partitions.iter().all(|p| all[*p as usize].owner_name == "broker-0") {
            return Ok(());
        }
        ensure!(Instant::now() < end, "not taken over: {all:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
