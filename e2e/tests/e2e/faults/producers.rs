//! The owner of a partition is killed under its producers: what became of each batch is told exactly, to programs that ask and by the
//! client library, and no producer is forgotten.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, stream};
use tidemill_client::{
    Client, Compression, ErrorCode, ProducerConfig,
    v1::{self, producer_client::ProducerClient, producer_outcome_response::Outcome},
};
use tidemill_e2e::{Cluster, Load, Options, check, client, read_all};
use tidemill_record::{BatchBuilder, Limits, ProducerFields};
use tokio::sync::mpsc;
use tonic::{Status, transport::Channel};

use super::{LIMIT, TOPIC};

type Stub = ProducerClient<Channel>;

/// Name and address of the owner of partition 0.
async fn owner(client: &Client) -> Result<(String, String)> {
    let end = Instant::now() + LIMIT;
    loop {
        let told = client.admin().describe([TOPIC]).await?;
        let p = told.topics.first().and_then(|t| t.partitions.first()).context("partition 0")?;
        if !p.owner.is_empty() {
            return Ok((p.owner_name.clone(), p.owner.clone()));
        }
        ensure!(Instant::now() < end, "partition 0 has no owner after {LIMIT:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn stub(address: &str) -> Result<Stub> {
    Ok(ProducerClient::new(Channel::from_shared(format!("http://{address}"))?.connect().await?))
}

fn code(s: &Status) -> Option<ErrorCode> {
    tidemill_proto::convert::code_of(s).map(|(code, _)| code)
}

/// Asks whoever owns the partition until there is an answer that is no "come again".
async fn ask<T>(
    client: &Client,
    call: impl AsyncFn(Stub) -> Result<T, Status>,
) -> Result<Result<T, ErrorCode>> {
    let end = Instant::now() + LIMIT;
    loop {
        let tried = match stub(&owner(client).await?.1).await {
            Ok(stub) => call(stub).await,
            Err(e) => Err(Status::unavailable(e.to_string())),
        };
        match tried {
            Ok(answer) => return Ok(Ok(answer)),
            Err(s) => match code(&s) {
                Some(code) if !code.retryable() => return Ok(Err(code)),
                _ if Instant::now() >= end => bail!("no answer in {LIMIT:?}: {s}"),
                _ => tokio::time::sleep(Duration::from_millis(20)).await,
            },
        }
    }
}

/// One batch with one record, whose value is its sequence.
fn batch(id: i64, epoch: i16, sequence: i32) -> Result<Vec<u8>> {
    let mut b = BatchBuilder::new(Limits::DEFAULT);
    b.append(1, None, Some(sequence.to_string().as_bytes()), &[])?;
    let producer = ProducerFields { id, epoch, base_sequence: sequence };
    Ok(b.finish(Compression::None, Some(producer))?.to_vec())
}

fn produce(batches: Vec<u8>) -> v1::ProduceRequest {
    v1::ProduceRequest {
        topic: TOPIC.into(),
        partition: Some(0),
        batches: batches.into(),
        ..Default::default()
    }
}

/// Writes one batch after the other, many on their way at once, until the owner dies: what was acknowledged at which offset, and how
/// many were sent.
async fn until_it_dies(
    cluster: &Cluster,
    client: &Client,
    id: i64,
) -> Result<(BTreeMap<i32, i64>, i32, String)> {
    const UNDER_WAY: i32 = 64;
    let (name, address) = owner(client).await?;
    let (frames, mut sending) = mpsc::channel(256);
    let mut stub = stub(&address).await?;
    let mut answers =
        stub.produce_stream(stream::poll_fn(move |cx| sending.poll_recv(cx))).await?.into_inner();
    let (mut acked, mut sent) = (BTreeMap::new(), 0);
    let mut killed = false;
    loop {
        while !killed && sent < i32::try_from(acked.len())? + UNDER_WAY {
            let frame = v1::ProduceFrame {
                correlation: u64::try_from(sent)?,
                topic: TOPIC.into(),
                batches: batch(id, 0, sent)?.into(),
                ..v1::ProduceFrame::default()
            };
            frames.send(frame).await?;
            sent += 1;
        }
        if acked.len() > 200 && !killed {
            // What was sent just now is on its way, in memory, or on some of the bookies.
            cluster.kill(&name)?;
            killed = true;
        }
        match answers.next().await {
            Some(Ok(ack)) => {
                for r in ack.results {
                    ensure!(r.error.is_none(), "{r:?}");
                    acked.insert(i32::try_from(r.correlation)?, r.base_offset);
                }
            }
            Some(Err(_)) | None => return Ok((acked, sent, name)),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fate_of_each_batch_is_told_after_its_owner_was_killed() -> Result<()> {
    let options = Options { brokers: 2, ..Options::default() };
    let cluster = tokio::task::spawn_blocking(|| Cluster::start(options)).await??;
    let client = client(&cluster.server()).await?;
    client.admin().create_topic(TOPIC, 1, [], false).await?;
    let init = v1::InitProducerRequest::default();
    let id = ask(&client, async |mut s| Ok(s.init_producer(init).await?.into_inner())).await?;
    let id = id.map_err(|c| anyhow::anyhow!("{c:?}"))?.producer_id;
    let (acked, sent, killed) = until_it_dies(&cluster, &client, id).await?;
    ensure!(i32::try_from(acked.len())? < sent, "nothing was on its way when {killed} died");

    let outcome = async |first: i32, close| {
        let request = v1::ProducerOutcomeRequest {
            topic: TOPIC.into(),
            producer_id: id,
            first_sequence: first,
            last_sequence: first,
            close,
            ..v1::ProducerOutcomeRequest::default()
        };
        let told =
            ask(&client, async |mut s| Ok(s.producer_outcome(request.clone()).await?.into_inner())).await?;
        told.map_err(|c| anyhow::anyhow!("outcome of {first}: {c:?}"))
    };
    let mut told = BTreeMap::new();
    for sequence in 0..sent {
        let o = outcome(sequence, false).await?;
        told.insert(sequence, (o.outcome(), o.base_offset));
    }
    let log = read_all(&client, TOPIC, LIMIT).await?.remove(0);
    let there: BTreeMap<i32, i64> = (log.into_iter())
        .map(|(offset, value)| Ok((String::from_utf8(value)?.parse()?, offset)))
        .collect::<Result<_>>()?;
    for (sequence, (outcome, offset)) in &told {
        match outcome {
            Outcome::Written => {
                let found = there.get(sequence).with_context(|| format!("{sequence} is not in the log"))?;
                ensure!(*offset == -1 || offset == found, "{sequence}: at {found}, told {offset}");
            }
            Outcome::NotWritten => ensure!(!there.contains_key(sequence), "{sequence} is in the log"),
            other => bail!("{sequence}: {other:?} is no answer"),
        }
    }
    ensure!(acked.iter().all(|(s, offset)| there.get(s) == Some(offset)), "an acknowledgement was wrong");
    // The newest ones with their offsets: what a client needs that asks about the batches that it had on their way.
    let last = i32::try_from(there.len())? - 1;
    ensure!(told[&last].1 == there[&last], "{last}: {:?}", told[&last]);

    // "Not written" is a promise once somebody acts upon it: what comes late is refused, the next epoch goes on.
    ensure!(outcome(last + 1, true).await?.outcome() == Outcome::NotWritten);
    let write = async |epoch, sequence| {
        let request = produce(batch(id, epoch, sequence)?);
        ask(&client, async |mut s| Ok(s.produce(request.clone()).await?.into_inner())).await
    };
    ensure!(write(0, last + 1).await? == Err(ErrorCode::UnknownProducer), "a late frame was taken");
    let next = write(1, 0).await?.map_err(|c| anyhow::anyhow!("{c:?}"))?;
    ensure!(next.base_offset == i64::from(last) + 1 && !next.duplicate, "{next:?}");
    #[expect(clippy::print_stdout, reason = "shown with --nocapture, and when the test fails")]
    {
        println!(
            "{sent} batches sent, {} acknowledged, {} written when {killed} died",
            acked.len(),
            last + 1
        );
    }
    Ok(())
}

/// The time of the records is over before the next owner is there: the client asks it instead of reporting that it does not know.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_asks_the_next_owner_instead_of_guessing() -> Result<()> {
    // The only broker: nobody else can have its partitions, so they wait for the end of its session, 3 s.
    let cluster = tokio::task::spawn_blocking(|| Cluster::start(Options::default())).await??;
    let client = client(&cluster.server()).await?;
    client.admin().create_topic(TOPIC, 2, [], false).await?;
    let delivery_timeout = Duration::from_secs(1);
    let config = ProducerConfig { delivery_timeout, outcome_timeout: LIMIT, ..ProducerConfig::default() };
    let load = Load::with(&client, TOPIC, 100, config).await?;
    load.progress(1_000, LIMIT).await?;
    let (name, _) = owner(&client).await?;
    cluster.kill(&name)?;
    load.progress(5_000, LIMIT).await?;
    let failures = load.failures().await;
    let sent = load.finish().await?;
    let unknown: usize = sent.iter().map(|s| s.unknown.len()).sum();
    ensure!(unknown == 0, "{unknown} records of unknown outcome: {failures:?}");
    // Records that were not sent yet are given up; on a busy machine there may be none.
    let met = sent.iter().any(|s| !s.not_written.is_empty() || s.longest_gap > delivery_timeout);
    ensure!(met, "the delivery time-out was never met: {:?}", sent.iter().map(|s| s.longest_gap).max());
    check(&sent, &read_all(&client, TOPIC, LIMIT).await?)
}

/// 100 000 producers on one partition, each with a batch, and its owner is killed: the next one knows every one of them.
#[tokio::test(flavor = "multi_thread")]
async fn a_take_over_forgets_none_of_a_hundred_thousand_producers() -> Result<()> {
    const PRODUCERS: i64 = 100_000;
    const A_CALL: i64 = 1_000;
    let options = Options { brokers: 2, ..Options::default() };
    let cluster = tokio::task::spawn_blocking(|| Cluster::start(options)).await??;
    let client = client(&cluster.server()).await?;
    client.admin().create_topic(TOPIC, 1, [], false).await?;
    let write = async |first: i64, sequence: i32| {
        let mut batches = Vec::new();
        for id in first..first + A_CALL {
            batches.extend(batch(id, 0, sequence)?);
        }
        let request = produce(batches);
        let done = ask(&client, async |mut s| Ok(s.produce(request.clone()).await?.into_inner())).await?;
        done.map_err(|c| anyhow::anyhow!("producers from {first}: {c:?}"))
    };
    let calls = (0..PRODUCERS).step_by(usize::try_from(A_CALL)?);
    let mut offsets = BTreeMap::new();
    for first in calls.clone() {
        offsets.insert(first, write(first, 0).await?.base_offset);
    }
    let (name, _) = owner(&client).await?;
    cluster.kill(&name)?;
    let begin = Instant::now();
    for first in calls {
        let again = write(first, 0).await?;
        if first == 0 {
            #[expect(clippy::print_stdout, reason = "shown with --nocapture, and when the test fails")]
            {
                println!(
                    "{PRODUCERS} producers: {name} killed, the next owner answers after {:?}",
                    begin.elapsed()
                );
            }
        }
        ensure!(again.duplicate && again.base_offset == offsets[&first], "forgotten from {first}: {again:?}");
    }
    let next = write(0, 1).await?;
    ensure!(!next.duplicate && next.base_offset == PRODUCERS, "{next:?}");
    Ok(())
}
