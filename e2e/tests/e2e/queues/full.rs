//! Queues while every bookie is read-only.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use bytes::BytesMut;
use tidemill_amqp_wire::{
    Assembler, Credentials, Encoder, FRAME_MAX, Frame, Method, PROTOCOL_HEADER, Table,
    methods::{ConnectionOpen, ConnectionStartOk, ConnectionTuneOk, QueuePurge},
};
use tidemill_client::v1;
use tidemill_e2e::{Cluster, Options, tidemill};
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
/// One segment takes a disk above these marks. Above the last one it has no headroom either.
const FULL: [&str; 3] = [
    "bookie.disk-read-only-percent=2",
    "bookie.disk-read-write-percent=1",
    "bookie.disk-recovery-stop-percent=3",
];
const BOOKIES: [&str; 3] = ["bookie-0", "bookie-1", "bookie-2"];
const DECLARED_QUEUE: &str = "apiVersion: tidemill.dev/v1alpha1
kind: ConsumerGroup
metadata: {name: declared}
spec: {clusterRef: {name: demo}, mode: Queue, topics: [probe]}
";
const SENDS: usize = 6;
/// Messages of 1 kB in one send.
const MESSAGES: usize = 500;

pub(super) fn until(what: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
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
    let set = &mut cluster.options_mut().set;
    set.retain(|setting| !FULL.contains(&setting.as_str()));
    set.extend(marks.map(str::to_owned));
    cluster.launch()?;
    until("the bookies have their new state", || {
        let sent = queue(cluster, "send probe x --timeout 10s", &[], b"")?;
        Ok(if full { sent.stderr.contains("DISK_FULL") } else { sent.code == Some(0) })
    })
}

/// The sum of a metric over the bookies.
fn total(cluster: &Cluster, metric: &str) -> Result<f64> {
    BOOKIES.iter().map(|bookie| cluster.figure(bookie, metric)).sum()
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
    let purge = |name: &str| v1::PurgeQueueRequest { name: name.to_owned(), dead_letters: false };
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

/// Purges a queue over AMQP, and returns the number of messages.
fn amqp_purge(address: SocketAddr, name: &str) -> Result<u32> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(LIMIT))?;
    stream.write_all(&PROTOCOL_HEADER)?;
    let (mut input, mut assembler) = (BytesMut::new(), Assembler::new(usize::MAX));
    loop {
        let Some(frame) = Frame::decode(&mut input, FRAME_MAX)? else {
            let mut buffer = [0; 4_096];
            let read = stream.read(&mut buffer)?;
            ensure!(read > 0, "the broker has closed the socket");
            input.extend_from_slice(&buffer[..read]);
            continue;
        };
        let Some(command) = assembler.push(frame)? else { continue };
        if let Method::QueuePurgeOk(purged) = &command.method {
            return Ok(purged.message_count);
        }
        let mut encoder = Encoder::new(FRAME_MAX);
        match command.method.name() {
            "connection.start" => {
                let login = ConnectionStartOk {
                    client_properties: Table::default(),
                    mechanism: "PLAIN".to_owned(),
                    response: Credentials { user: "guest".to_owned(), password: "guest".to_owned() }
                        .to_plain(),
                    locale: "en_US".to_owned(),
                };
                encoder.method(0, &login.into());
            }
            "connection.tune" => {
                encoder.method(
                    0,
                    &ConnectionTuneOk { channel_max: 1, frame_max: FRAME_MAX, heartbeat_secs: 0 }.into(),
                );
                encoder.method(0, &ConnectionOpen { virtual_host: "/".to_owned() }.into());
            }
            "connection.open-ok" => {
                encoder.method(1, &Method::ChannelOpen);
            }
            "channel.open-ok" => {
                encoder.method(1, &QueuePurge { queue: name.to_owned(), no_wait: false }.into());
            }
            _ => anyhow::bail!("unexpected {command:?}"),
        }
        stream.write_all(&encoder.take().concat())?;
    }
}

#[test]
fn without_headroom_a_purge_frees_full_disks_unless_others_need_the_records() -> Result<()> {
    let amqp = tidemill_e2e::free()?;
    let mut options = Options { set: SET.map(str::to_owned).into(), ..Options::default() };
    options.set.push(format!("broker.amqp-listen={amqp}"));
    let mut cluster = Cluster::with_disks(options, &BOOKIES.map(|bookie| (bookie, DISK_MIB)))?;
    for line in [
        "create jobs --config roll.bytes=1048576",
        "create probe",
        "create shared",
        "create second --topic shared",
        "create kept --config delete.on.ack=false",
        "send shared a b",
        "send kept a b",
        "create unused",
        "create pushed",
        "send pushed a b",
        "receive pushed --wait 60s --lease 1h",
    ] {
        stdout(&cluster, line)?;
    }
    cli(&cluster, "apply -f -", DECLARED_QUEUE.as_bytes())?;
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
    until("health names the queue that keeps the most", || {
        let health = tidemill(&["--server", &cluster.server(), "cluster", "health"], b"", LIMIT)?;
        Ok(format!("{}{}", health.stdout, health.stderr)
            .contains("for queue jobs: `tidemill queue purge jobs`"))
    })?;
    assert_eq!(depth(&cluster, "pushed")?, 2);
    assert_eq!((amqp_purge(amqp, "pushed")?, depth(&cluster, "pushed")?), (2, 0));
    let before = total(&cluster, "ledgers")?;
    assert_eq!(stdout(&cluster, "purge jobs")?, format!("queue jobs: {waiting} messages purged\n"));
    assert_eq!(depth(&cluster, "jobs")?, 0);
    assert_eq!(stdout(&cluster, "receive jobs -o value")?, "");
    until("the bookies have deleted ledgers", || Ok(total(&cluster, "ledgers")? < before))?;

    // A deletion asks whether a manifest manages the queue.
    stdout(&cluster, "delete unused")?;
    let refused = queue(&cluster, "delete declared", &[], b"")?;
    ensure!(refused.stderr.contains("GROUP_CLAIMED"), "{}", refused.stderr);

    // The stored state of the queue still lists the messages.
    restart(&mut cluster, false)?;
    assert_eq!(depth(&cluster, "jobs")?, 0);
    stdout(&cluster, "send jobs new")?;
    assert_eq!(stdout(&cluster, "receive jobs --max 10 --wait 60s -o value")?, "new\n");
    assert_eq!(others(&cluster), [Some(2); 3]);
    cluster.stop()
}

/// Runs a command whose arguments contain no spaces, and returns its output.
pub(super) fn cli(cluster: &Cluster, line: &str, input: &[u8]) -> Result<String> {
    let line = format!("--server={} {line}", cluster.server());
    Ok(tidemill(&line.split(' ').collect::<Vec<_>>(), input, LIMIT)?.ok()?.stdout)
}

/// Sends messages until they are refused, and returns how many were acknowledged.
fn fill_disks(cluster: &Cluster) -> Result<usize> {
    const PER_SEND: usize = 5;
    let input = format!("{}\n", "x".repeat(100_000)).repeat(PER_SEND);
    let mut acknowledged = 0;
    until("the disks are full", || {
        let sent = queue(cluster, "send jobs --timeout 10s", &[], input.as_bytes())?;
        if sent.code == Some(0) {
            acknowledged += PER_SEND;
        }
        Ok(sent.stderr.contains("DISK_FULL"))
    })?;
    Ok(acknowledged)
}

/// The whole backlog is in one ledger. `stuck` messages at its start stay leased.
fn drain_full_disks(stuck: u64) -> Result<()> {
    let options = Options { set: SET.map(str::to_owned).into(), ..Options::default() };
    let mut cluster = Cluster::with_disks(options, &BOOKIES.map(|bookie| (bookie, 64)))?;
    cli(&cluster, "topic create events", b"")?;
    cli(&cluster, "produce events", b"event\n")?;
    stdout(&cluster, "create jobs")?;
    for _ in 0..stuck {
        stdout(&cluster, "send jobs stuck")?;
        assert_eq!(stdout(&cluster, "receive jobs --wait 60s --lease 1h -o value")?, "stuck\n");
    }
    let sent = fill_disks(&cluster)?;
    ensure!(sent >= 300, "only {sent} messages fit");

    // The first group of the cluster joins and commits.
    let consume = "consume events --group readers --from earliest --until-end";
    assert_eq!(cli(&cluster, consume, b"")?, "event\n");
    assert_eq!(cli(&cluster, consume, b"")?, "");
    ensure!(total(&cluster, "read_only")? >= 2.0, "the disks are no longer full");

    let mut received = 0;
    while received < sent || depth(&cluster, "jobs")? > stuck {
        let count = stdout(&cluster, "receive jobs --max 10 --wait 60s --ack -o value")?.lines().count();
        ensure!(count > 0, "only {received} of {sent} messages arrived");
        received += count;
    }
    until("the space is back", || {
        Ok(total(&cluster, "read_only")? == 0.0 && total(&cluster, "live_bytes")? < 20e6)
    })?;
    until("producers resume", || Ok(queue(&cluster, "send jobs new", &[], b"")?.code == Some(0)))?;
    cluster.stop()
}

#[test]
fn workers_drain_full_disks_and_producers_resume() -> Result<()> {
    drain_full_disks(0)
}

#[test]
fn a_stuck_message_does_not_keep_the_disks_full() -> Result<()> {
    drain_full_disks(1)
}

#[test]
fn dead_letters_do_not_stop_a_fifo_queue_on_full_disks() -> Result<()> {
    let options = Options { set: SET.map(str::to_owned).into(), ..Options::default() };
    let mut cluster = Cluster::with_disks(options, &BOOKIES.map(|bookie| (bookie, 64)))?;
    for line in [
        "queue create jobs",
        "queue create direct --fifo --dead-letter first",
        "queue create second",
        "exchange create dead --type fanout",
        "exchange bind dead --queue first",
        "exchange bind dead --queue second",
        "queue create routed --fifo --dead-letter-exchange dead",
        "queue send direct --key k bad next",
        "queue send routed --key k bad next",
    ] {
        cli(&cluster, line, b"")?;
    }
    fill_disks(&cluster)?;
    for name in ["direct", "routed"] {
        let receipt = stdout(&cluster, &format!("receive {name} --wait 60s -o receipt"))?;
        stdout(&cluster, &format!("reject {name} {}", receipt.trim()))?;
        assert_eq!(stdout(&cluster, &format!("receive {name} --wait 60s --ack -o value"))?, "next\n");
    }
    assert_eq!([depth(&cluster, "first")?, depth(&cluster, "second")?], [2, 1]);
    ensure!(total(&cluster, "read_only")? >= 2.0, "the disks are no longer full");
    cluster.stop()
}
