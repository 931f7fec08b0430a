//! Queues as users meet them: the CLI, manifests, the stream, and workers while processes are killed.

mod full;
mod kills;
mod retention;
mod unresponsive;

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    os::unix::process::CommandExt,
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;
use tidemill_client::{Client, ClientConfig, Queues, v1};
use tidemill_e2e::{Cluster, Finished, Options, get, program, tidemill};
use tokio::{sync::mpsc, time::timeout};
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
    assert_eq!(stdout(&cluster, "redrive dead")?, "queue dead: 1 message moved\n");
    let back = json(&cluster, "receive jobs --wait 60s --ack")?;
    assert_eq!((&back["id"], &back["deliveries"]), (&dead["id"], &1.into()));

    stdout(&cluster, "send dead stray")?;
    fails(&cluster, "redrive dead", 4, "no queue to return to")?;
    let counts = json(&cluster, "describe dead")?;
    assert_eq!(["accepted", "redriven", "available"].map(|key| counts[key].as_u64()), [2, 1, 1].map(Some));

    stdout(&cluster, "send jobs c")?;
    fails(&cluster, "work jobs -- /no/such/program", 2, "/no/such/program")?;
    assert_eq!(json(&cluster, "receive jobs --wait 60s")?["deliveries"], 1, "the failed start did not count");
    cluster.stop()
}

#[test]
fn a_paused_queue_is_reported_by_a_worker_and_by_the_console_of_a_new_cluster() -> Result<()> {
    let mut cluster = Cluster::start(Options { processes: false, ..Options::default() })?;
    for line in ["create held", "send held a", "pause held", "describe held"] {
        stdout(&cluster, line)?;
    }
    // No request has needed the coordinators of groups yet.
    let (status, page) = get(cluster.http(), "/ui/api/queue?name=held")?;
    ensure!(status == 200 && page.contains(r#""paused":true"#), "{status}: {page}");

    let mut worker = program()?
        .arg(format!("--server={}", cluster.server()))
        .args(["queue", "work", "held", "--until-empty", "--", "cat"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let warnings = BufReader::new(worker.stderr.take().context("no standard error")?).lines();
    let (sender, warned) = std::sync::mpsc::channel();
    thread::spawn(move || {
        let mut paused = warnings.map_while(std::io::Result::ok).filter(|line| line.contains("is paused"));
        paused.try_for_each(|line| sender.send(line))
    });
    let warning = warned.recv_timeout(LIMIT);
    stdout(&cluster, "resume held")?;
    let worked = worker.wait_with_output()?;
    assert_eq!(warning?, "warning: the queue is paused; waiting for `tidemill queue resume held`");
    assert_eq!((worked.status.code(), worked.stdout), (Some(0), b"a".to_vec()));
    assert_eq!(warned.iter().count(), 0, "the warning was repeated");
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
    crate::upgrade::wait_until("the dead letter", || {
        let counts = json(&cluster, "describe q")?;
        Ok(counts["ownDeadLetters"] == 1 && counts["moving"] == 0)
    })?;
    assert_eq!(stdout(&cluster, "purge q")?, "queue q: 1 message purged\n");
    let counts = json(&cluster, "describe q")?;
    let outcomes = [&counts["accepted"], &counts["purged"], &counts["ownDeadLetters"]];
    assert_eq!(outcomes.map(|count| count.as_u64().unwrap_or(0)), [3, 1, 1]);
    assert_eq!(stdout(&cluster, "peek q --dead-letters -o position")?.lines().count(), 1);
    assert_eq!(stdout(&cluster, "redrive q --dead-letters")?, "queue q: 1 message moved\n");
    let position = stdout(&cluster, "peek q -o position")?;
    assert_eq!(
        stdout(&cluster, &format!("dead-letter q {}", position.trim()))?,
        "queue q: 1 message given up\n"
    );

    fails(&cluster, "ack q nonsense", 2, "INVALID_RECEIPT")?;
    fails(&cluster, "create q", 4, "QUEUE_EXISTS")?;
    fails(&cluster, "create r --lease 13h", 2, "queue.lease.ms")?;
    fails(&cluster, "send nowhere x", 3, "UNKNOWN_QUEUE")?;
    fails(&cluster, "send q x --ttl 0s", 2, "--ttl")?;
    fails(&cluster, "redrive q --to nowhere", 3, "UNKNOWN_QUEUE")?;
    let as_group = tidemill(&["--server", &cluster.server(), "group", "delete", "q"], b"", LIMIT)?;
    ensure!(as_group.code == Some(4) && as_group.stderr.contains("queue delete q"), "{as_group:?}");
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
    credit.send(v1::ReceiveStreamRequest { queue: "jobs".into(), credit: 3, ..Default::default() })?;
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

#[test]
fn a_declared_queue_gets_every_later_record_and_reads_back_as_declared() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    let server = format!("--server={}", cluster.server());
    let run =
        |args: &[&str], input: &str| tidemill(&[&[&*server], args].concat(), input.as_bytes(), LIMIT)?.ok();
    run(&["topic", "create", "jobs"], "")?;
    run(&["produce", "jobs"], "before\n")?;
    let manifest = "apiVersion: tidemill.dev/v1alpha1\nkind: ConsumerGroup\nmetadata: {name: jobs}\n\
                    spec: {clusterRef: {name: local}, mode: Queue, startAt: latest}\n";
    run(&["apply", "-f", "-"], manifest)?;
    run(&["produce", "jobs"], "after\n")?;
    let read: Value =
        serde_json::from_str(&run(&["get", "consumergroup", "jobs", "-o", "json"], "")?.stdout)?;
    assert!(read[0]["status"]["state"] == "waiting" && read[0]["status"]["lag"] == 1, "{read}");
    assert_eq!(stdout(&cluster, "work jobs --until-empty -- cat")?, "after");

    let spec = serde_json::json!({
        "clusterRef": { "name": "local" },
        "mode": "FifoQueue",
        "topics": ["jobs", "another"],
        "delivery": {
            "leaseDuration": "90s", "maxDeliveries": 1, "backoff": "500ms", "maxBackoff": "1m", "deadLetterTopic": "missing",
            "deadLetterExpired": true, "delay": "1ms", "ttl": "14d", "maxInFlight": 7, "dedupWindow": "1h",
            "dedupByContent": true, "dedupScope": "MessageGroup",
        },
        "filter": { "keys": ["#", "a.*"], "headers": { "a.b": "1" }, "match": "Any" },
    });
    let manifest = format!(
        "apiVersion: tidemill.dev/v1alpha1\nkind: ConsumerGroup\nmetadata: {{name: all}}\nspec: {spec}\n"
    );
    run(&["apply", "-f", "-"], &manifest)?;
    let read: Value = serde_json::from_str(&run(&["get", "consumergroup", "all", "-o", "json"], "")?.stdout)?;
    for field in ["mode", "topics", "delivery", "filter"] {
        assert_eq!(read[0]["spec"][field], spec[field], "{read}");
    }
    assert!(read[0]["spec"]["assignment"].is_null(), "{read}");

    // A queue that no manifest declares is found too, and applying its export does not claim it.
    run(&["queue", "create", "plain", "--max-deliveries", "3"], "")?;
    let names = run(&["get", "consumergroups", "-o", "name"], "")?.stdout;
    assert_eq!(names.replace("consumergroup.tidemill.dev/", ""), "all\njobs\nplain\n");
    let export = run(&["get", "consumergroup", "plain", "-o", "json"], "")?.stdout;
    let read: Value = serde_json::from_str(&export)?;
    assert!(
        read[0]["spec"]["mode"] == "Queue" && read[0]["spec"]["delivery"]["maxDeliveries"] == 3,
        "{read}"
    );
    assert_eq!(run(&["apply", "-f", "-"], &export)?.stdout, "consumergroup.tidemill.dev/plain unchanged\n");

    stdout(&cluster, "send all poison --key k --header a.b=1")?;
    stdout(&cluster, "work all --max 1 -- false")?;
    assert!(stdout(&cluster, "describe all")?.contains("waiting to be moved: 1\n"));
    cluster.stop()
}

/// Runs a worker as a terminal does, and presses Ctrl-C when its command has started. The command ends when the worker
/// has got the signal, or else waits for the next one. Returns the worker's exit code.
fn interrupt_worker(cluster: &Cluster, twice: bool) -> Result<Option<i32>> {
    let go = cluster.root().join(format!("go-{twice}"));
    let script = r#"echo started; until [ -e "$0" ]; do sleep 0.05; echo running; done"#;
    let mut worker = program()?
        .arg(format!("--server={}", cluster.server()))
        .args(["queue", "work", "jobs", "--", "sh", "-c", script])
        .arg(&go)
        .process_group(0)
        .stdout(Stdio::piped())
        .spawn()?;
    let group = Pid::from_child(&worker);
    let mut lines = BufReader::new(worker.stdout.take().context("no output")?).lines();
    lines.next().context("the command did not start")??;
    kill_process_group(group, Signal::INT)?;
    if !twice {
        std::fs::write(&go, "")?;
    }
    // The output ends only when the command has ended too.
    let mut repeat = twice;
    for line in lines {
        line?;
        // Another kind of signal, because two of one kind can arrive as one.
        if std::mem::take(&mut repeat) {
            kill_process_group(group, Signal::TERM)?;
        }
    }
    Ok(worker.wait()?.code())
}

#[test]
fn ctrl_c_lets_a_job_finish_and_a_second_signal_releases_it() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    stdout(&cluster, "create jobs --lease 1h")?;
    stdout(&cluster, "send jobs a b")?;
    assert_eq!(interrupt_worker(&cluster, false)?, Some(0));
    assert_eq!(json(&cluster, "describe jobs")?["acknowledged"], 1);
    assert_eq!(interrupt_worker(&cluster, true)?, Some(130));
    // A failed job is released with a short delay. The wait is far shorter than the lease.
    let again = json(&cluster, "receive jobs --wait 30s")?;
    assert_eq!((&again["body"], &again["deliveries"]), (&"b".into(), &2.into()));
    cluster.stop()
}

/// Forwards connections to `broker`, and breaks the first one whose response contains `marker`.
fn lossy_proxy(broker: SocketAddr, marker: &'static [u8], broken: Arc<AtomicBool>) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let forward = move |mut client: TcpStream, broken: &AtomicBool| -> std::io::Result<()> {
        let mut server = TcpStream::connect(broker)?;
        let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
        thread::spawn(move || std::io::copy(&mut from, &mut to));
        let (mut buffer, mut seen) = ([0; 4096], Vec::new());
        while let n @ 1.. = server.read(&mut buffer)? {
            seen.extend_from_slice(&buffer[..n]);
            if seen.windows(marker.len()).any(|bytes| bytes == marker) && !broken.swap(true, Ordering::SeqCst)
            {
                break;
            }
            client.write_all(&buffer[..n])?;
        }
        client.shutdown(Shutdown::Both)
    };
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let broken = broken.clone();
            thread::spawn(move || forward(client, &broken));
        }
    });
    Ok(address)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_response_costs_no_delivery() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    stdout(&cluster, "create jobs --lease 1h --max-deliveries 1")?;
    stdout(&cluster, "send jobs the-only-chance")?;
    let broken = Arc::new(AtomicBool::new(false));
    let proxy = lossy_proxy(cluster.address(), b"the-only-chance", broken.clone())?.to_string();
    let connect_to = vec![("127.0.0.1".to_owned(), proxy.clone())];
    let config = ClientConfig { connect_to, timeout: LIMIT, ..ClientConfig::new([proxy]) };
    let received =
        Client::connect(config).await?.queues().receive("jobs", 1, Duration::from_secs(60)).await?;
    assert!(broken.load(Ordering::SeqCst));
    assert_eq!(received.messages.iter().map(|m| m.deliveries).collect::<Vec<_>>(), [1]);
    cluster.stop()
}
