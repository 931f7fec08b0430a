//! Queues as users meet them: the CLI, the stream, and workers while processes are killed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tidemill_client::{Client, ClientConfig, Queues, Settlement, v1};
use tidemill_e2e::{Cluster, Finished, Options, tidemill};
use tokio::{sync::mpsc, task::JoinSet, time::timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;

const LIMIT: Duration = Duration::from_secs(180);

/// Runs `tidemill queue`. The arguments of `line` contain no spaces.
fn queue(cluster: &Cluster, line: &str, more: &[&str], input: &[u8]) -> Result<Finished> {
    let line = format!("--server={} queue {line}", cluster.server());
    tidemill(&line.split(' ').chain(more.iter().copied()).collect::<Vec<_>>(), input, LIMIT)
}

fn stdout(cluster: &Cluster, line: &str) -> Result<String> {
    Ok(queue(cluster, line, &[], b"")?.ok()?.stdout)
}

fn json(cluster: &Cluster, line: &str) -> Result<Value> {
    Ok(serde_json::from_str(&stdout(cluster, &format!("{line} -o json"))?)?)
}

fn fails(cluster: &Cluster, line: &str, code: i32, says: &str) -> Result<()> {
    let done = queue(cluster, line, &[], b"")?;
    ensure!(
        done.code == Some(code) && done.stderr.contains(says),
        "{line}: expected {code} and {says:?}: {done:?}"
    );
    Ok(())
}

#[test]
fn a_failing_command_makes_a_dead_letter_that_can_be_redriven() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    stdout(&cluster, "create jobs --max-deliveries 2 --dead-letter dead")?;
    queue(&cluster, "send jobs", &[], "\u{feff}a\r\nbad\r\n\r\nb\r\n".as_bytes())?.ok()?;
    let script = r#"job=$(cat); if [ "$job" = bad ]; then echo "no good, try $TIDEMILL_DELIVERIES" >&2; exit 3; fi; echo "$job""#;
    let worked = queue(&cluster, "work jobs --until-empty -- sh -c", &[script], b"")?.ok()?;
    assert_eq!(worked.stdout, "a\nb\n");
    let counts = json(&cluster, "describe jobs")?;
    assert_eq!((&counts["acknowledged"], &counts["deadLettered"]), (&2.into(), &1.into()));

    let dead = json(&cluster, "receive dead --wait 60s --lease 1h")?;
    assert_eq!(dead["body"], "bad");
    assert_eq!(dead["deadLetter"]["error"], "exit status: 3: no good, try 2");
    stdout(&cluster, &format!("release dead {}", dead["receipt"].as_str().context("a receipt")?))?;
    assert_eq!(stdout(&cluster, "redrive dead")?, "queue dead: 1 messages moved\n");
    let back = json(&cluster, "receive jobs --wait 60s --ack")?;
    assert_eq!((&back["id"], &back["deliveries"]), (&dead["id"], &1.into()));

    stdout(&cluster, "send jobs c")?;
    fails(&cluster, "work jobs -- /no/such/program", 2, "/no/such/program")?;
    assert_eq!(json(&cluster, "receive jobs --wait 60s")?["deliveries"], 1, "the failed start did not count");
    cluster.stop()
}

#[test]
fn messages_are_settled_by_receipt_and_bad_input_is_refused() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    stdout(&cluster, "create q --lease 1h")?;
    stdout(&cluster, "send q low")?;
    stdout(&cluster, "send q later --delay 1h")?;
    stdout(&cluster, "send q urgent --priority 9")?;
    assert_eq!(stdout(&cluster, "receive q --ack -o value")?, "urgent\n");
    let first = stdout(&cluster, "receive q -o receipt")?;
    stdout(&cluster, &format!("extend q {} --lease 2h", first.trim()))?;
    stdout(&cluster, &format!("release q {}", first.trim()))?;
    let second = stdout(&cluster, "receive q --wait 60s -o receipt")?;
    fails(&cluster, &format!("ack q {}", first.trim()), 4, "RECEIPT_EXPIRED")?;
    stdout(&cluster, &format!("reject q {}", second.trim()))?;
    assert_eq!(stdout(&cluster, "purge q")?, "queue q: 1 messages purged\n");

    fails(&cluster, "ack q nonsense", 2, "INVALID_RECEIPT")?;
    fails(&cluster, "create q", 4, "QUEUE_EXISTS")?;
    fails(&cluster, "create r --lease 13h", 2, "queue.lease.ms")?;
    fails(&cluster, "send nowhere x", 3, "UNKNOWN_QUEUE")?;
    stdout(&cluster, "create f --fifo")?;
    fails(&cluster, "send f x", 2, "key")?;
    assert_eq!(stdout(&cluster, "list -o name")?, "f\nq\n");
    stdout(&cluster, "delete q")?;
    assert_eq!(stdout(&cluster, "list -o name")?, "f\n");
    cluster.stop()
}

async fn create(queues: &Queues, settings: &[(&str, &str)]) -> Result<()> {
    let settings = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    queues
        .create(v1::CreateQueueRequest { name: "jobs".into(), settings, partitions: 3, ..Default::default() })
        .await?;
    Ok(())
}

async fn send(queues: &Queues, jobs: std::ops::Range<u32>) -> Result<()> {
    let message = |n: u32| v1::OutgoingMessage { body: n.to_string().into(), ..Default::default() };
    for result in queues.send("jobs", jobs.map(message).collect()).await? {
        result?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_leases_no_more_than_its_credit() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    let queues = Client::connect(ClientConfig::new([cluster.server()])).await?.queues();
    create(&queues, &[("queue.lease.ms", "3600000")]).await?;
    send(&queues, 0..10).await?;
    let channel = tidemill_runtime::net::lazy(&tidemill_runtime::net::endpoint(&cluster.server())?);
    let mut stub = v1::queues_client::QueuesClient::new(channel);
    let (credit, requests) = mpsc::unbounded_channel();
    credit.send(v1::ReceiveStreamRequest { queue: "jobs".into(), credit: 3, lease_ms: None })?;
    credit.send(v1::ReceiveStreamRequest { credit: 2, ..Default::default() })?;
    drop(credit);
    let mut stream = stub.receive_stream(UnboundedReceiverStream::new(requests)).await?.into_inner();
    let mut received = 0;
    while let Some(response) = timeout(LIMIT, stream.message()).await?? {
        received += response.messages.len();
    }
    assert_eq!((received, queues.describe("jobs").await?.counts.context("counts")?.in_flight), (5, 5));
    cluster.stop()
}

/// One job in a hundred is poison, and every tenth delivery that a worker gets is abandoned as if the worker had died.
async fn work(
    queues: Queues,
    done: Arc<Mutex<BTreeSet<u32>>>,
    progress: mpsc::UnboundedSender<()>,
) -> Result<()> {
    for turn in 1u64.. {
        let received = match queues.receive("jobs", 1, Duration::from_secs(5)).await {
            Err(e) if e.retryable => continue,
            other => other?,
        };
        let Some(message) = received.messages.first() else { continue };
        let job: u32 = std::str::from_utf8(&message.body)?.parse()?;
        let settlement = if job % 100 == 7 {
            Settlement::Release { delay: None, error: "poison".into() }
        } else if turn % 10 == 0 && message.deliveries == 1 {
            continue;
        } else {
            done.lock().map_err(|e| anyhow::anyhow!("{e}"))?.insert(job);
            progress.send(())?;
            Settlement::Acknowledge
        };
        // The lease may have ended during a failover. The job is then delivered again.
        let _expired = queues.settle("jobs", &message.receipt, settlement).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn twenty_workers_finish_every_job_while_brokers_are_killed() -> Result<()> {
    const JOBS: u32 = 600;
    let mut cluster = Cluster::start(Options { brokers: 3, ..Options::default() })?;
    let config = ClientConfig { timeout: Duration::from_secs(60), ..ClientConfig::new([cluster.server()]) };
    let queues = Client::connect(config).await?.queues();
    let settings =
        [("queue.lease.ms", "3000"), ("queue.max.deliveries", "12"), ("queue.dead.letter.topic", "dead")];
    create(&queues, &settings).await?;
    for first in (0..JOBS).step_by(50) {
        send(&queues, first..first + 50).await?;
    }
    let (done, mut workers) = (Arc::new(Mutex::new(BTreeSet::new())), JoinSet::new());
    let (progress, mut finished) = mpsc::unbounded_channel();
    for _ in 0..20 {
        workers.spawn(work(queues.clone(), done.clone(), progress.clone()));
    }
    for broker in ["broker-0", "broker-1", "broker-2"] {
        for _ in 0..50 {
            timeout(LIMIT, finished.recv()).await.context("the workers make no progress")?;
        }
        let pid = cluster.pid(broker)?;
        cluster.kill(broker)?;
        tokio::task::block_in_place(|| cluster.restarted(broker, pid))?;
    }
    let empty = async {
        loop {
            if let Some(ended) = workers.try_join_next() {
                ended??;
            }
            if let Ok(v1::Queue { counts: Some(c), .. }) = queues.describe("jobs").await
                && c.available + c.unread + c.in_flight + c.delayed + c.moving == 0
            {
                return anyhow::Ok(());
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    timeout(LIMIT, empty).await.context("the queue does not drain")??;
    workers.abort_all();

    let (poison, good): (BTreeSet<u32>, BTreeSet<u32>) = (0..JOBS).partition(|job| job % 100 == 7);
    assert_eq!(*done.lock().unwrap(), good);
    let line = format!("--server={} consume dead --until-end", cluster.server());
    let mut dead = BTreeMap::new();
    for job in tidemill(&line.split(' ').collect::<Vec<_>>(), b"", LIMIT)?.ok()?.stdout.lines() {
        *dead.entry(job.parse::<u32>()?).or_insert(0) += 1;
    }
    assert_eq!(dead, poison.into_iter().map(|job| (job, 1)).collect());
    cluster.stop()
}
