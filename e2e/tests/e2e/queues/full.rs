//! Queues while every bookie is read-only.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tidemill_client::v1;
use tidemill_e2e::{Cluster, Options};
use tonic::transport::Endpoint;

use super::{LIMIT, json, queue, stdout};

/// Small segments, and frequent garbage collection.
const SET: [&str; 5] = [
    "bookie.segment-bytes=4194304",
    "bookie.max-entry-bytes=1048576",
    "bookie.group-bytes=262144",
    "bookie.add-queue-bytes=4194304",
    "bookie.gc-pass-ms=500",
];
const DISK_MIB: u64 = 128;
/// One segment takes a disk above these marks.
const FULL: [&str; 2] = ["bookie.disk-read-only-percent=2", "bookie.disk-read-write-percent=1"];
const BOOKIES: [&str; 3] = ["bookie-0", "bookie-1", "bookie-2"];
const SENDS: usize = 6;
/// Messages of 1 kB in one send.
const MESSAGES: usize = 500;

fn until(what: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + LIMIT;
    loop {
        let last = is_done();
        if matches!(last, Ok(true)) {
            return Ok(());
        }
        ensure!(Instant::now() < end, "timed out waiting until {what}: {last:?}");
        std::thread::park_timeout(Duration::from_millis(50));
    }
}

/// Restarts all members, and waits until the brokers accept or refuse writes accordingly.
fn restart(cluster: &mut Cluster, full: bool) -> Result<()> {
    cluster.stop()?;
    let marks = FULL.into_iter().filter(|_| full);
    cluster.options_mut().set = marks.chain(SET).map(str::to_owned).collect();
    cluster.launch()?;
    until("the bookies have their new state", || {
        let sent = queue(cluster, "send probe x --timeout 10s", &[], b"")?;
        Ok(if full { sent.stderr.contains("DISK_FULL") } else { sent.code == Some(0) })
    })
}

fn ledgers(cluster: &Cluster) -> Result<f64> {
    BOOKIES.iter().map(|bookie| cluster.figure(bookie, "ledgers")).sum()
}

fn depth(cluster: &Cluster, name: &str) -> Result<u64> {
    let counts = json(cluster, &format!("describe {name}"))?;
    let count = |state| counts[state].as_u64().ok_or_else(|| anyhow::anyhow!("no {state} in {counts}"));
    ["available", "inFlight", "delayed", "moving"].into_iter().map(count).sum()
}

/// Sends the requests without a client, which would retry them until its timeout.
async fn writes_are_refused(server: String) -> Result<()> {
    let channel = Endpoint::from_shared(server)?.connect().await?;
    let mut queues = v1::queues_client::QueuesClient::new(channel.clone());
    let mut transactions = v1::transactions_client::TransactionsClient::new(channel);
    let purge = |name: &str| v1::PurgeQueueRequest { name: name.to_owned() };
    let receive = v1::ReceiveRequest { queue: "shared".to_owned(), ..Default::default() };
    let init = v1::InitTransactionsRequest { transactional_id: "t".to_owned(), timeout_ms: 60_000 };
    for (status, why) in [
        (queues.purge_queue(purge("shared")).await.err(), "queue second reads it too"),
        (queues.purge_queue(purge("second")).await.err(), "queue shared reads it too"),
        (queues.purge_queue(purge("kept")).await.err(), "does not have delete.on.ack=true"),
        (queues.receive(receive).await.err(), "disks are full"),
        (transactions.init_transactions(init).await.err(), "disks are full"),
    ] {
        let refused = |s: &tonic::Status| s.message().ends_with("(DISK_FULL)") && s.message().contains(why);
        ensure!(status.as_ref().is_some_and(refused), "expected {why:?}: {status:?}");
    }
    Ok(())
}

#[test]
fn a_purge_frees_full_disks_unless_others_need_the_records() -> Result<()> {
    let options = Options { set: SET.map(str::to_owned).into(), ..Options::default() };
    let mut cluster = Cluster::with_disks(options, &BOOKIES.map(|bookie| (bookie, DISK_MIB)))?;
    for line in [
        "create jobs --config roll.bytes=1048576",
        "create probe",
        "create shared",
        "create second --topic shared",
        "create kept --config delete.on.ack=false",
        "send shared a b",
        "send kept a b",
    ] {
        stdout(&cluster, line)?;
    }
    let input = format!("{}\n", "x".repeat(1_000)).repeat(MESSAGES);
    for _ in 0..SENDS {
        queue(&cluster, "send jobs", &[], input.as_bytes())?.ok()?;
    }
    stdout(&cluster, "receive jobs --wait 60s --ack")?;
    stdout(&cluster, "receive jobs --wait 60s --lease 1h")?;
    let others = |cluster: &Cluster| ["shared", "second", "kept"].map(|name| depth(cluster, name).ok());
    assert_eq!(others(&cluster), [Some(2); 3]);

    restart(&mut cluster, true)?;
    let waiting = u64::try_from(SENDS * MESSAGES - 1)?;
    assert_eq!(depth(&cluster, "jobs")?, waiting);
    // A coordinator that is still loading gives another error first.
    let runtime = tokio::runtime::Runtime::new()?;
    until("writes are refused", || runtime.block_on(writes_are_refused(cluster.server())).map(|()| true))?;
    let before = ledgers(&cluster)?;
    assert_eq!(stdout(&cluster, "purge jobs")?, format!("queue jobs: {waiting} messages purged\n"));
    assert_eq!(depth(&cluster, "jobs")?, 0);
    assert_eq!(stdout(&cluster, "receive jobs -o value")?, "");
    until("the bookies have deleted ledgers", || Ok(ledgers(&cluster)? < before))?;

    // The stored state of the queue still lists the messages.
    restart(&mut cluster, false)?;
    assert_eq!(depth(&cluster, "jobs")?, 0);
    stdout(&cluster, "send jobs new")?;
    assert_eq!(stdout(&cluster, "receive jobs --max 10 --wait 60s -o value")?, "new\n");
    assert_eq!(others(&cluster), [Some(2); 3]);
    cluster.stop()
}
