//! Queues after a restore of the quorum from a backup that is older than their settings, or than the queues themselves.

use std::{
    fs,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use anyhow::{Result, ensure};
use serde_json::Value;
use tidemill_client::{Client, ClientConfig, v1};
use tidemill_e2e::{Cluster, Options, free};

use super::Cli;

fn take(cluster: &Cluster, queue: &str, count: usize) -> Result<String> {
    cluster.ok(&format!("queue receive {queue} --max {count} --wait 60s --ack -o value"))
}

fn config(cluster: &Cluster, topic: &str) -> Result<Value> {
    Ok(cluster.json(&format!("topic describe {topic}"))?["config"].take())
}

#[test]
fn old_limits_remove_nothing_and_a_queue_that_is_declared_again_is_the_queue_that_it_was() -> Result<()> {
    const CREATE_LATER: &str = "queue create later --dead-letter dead";
    let set = vec!["broker.internal-partitions=1".to_owned()];
    let mut cluster = Cluster::start(Options { processes: false, set, ..Options::default() })?;
    let backup = cluster.root().join("backup").display().to_string();
    cluster.ok("queue create jobs --max-length 1")?;
    cluster.ok(&format!("admin metadata export {backup}"))?;
    for line in ["queue alter jobs --set queue.max.length=", CREATE_LATER, "topic create orders"] {
        cluster.ok(line)?;
    }
    for queue in ["jobs", "later", "dead"] {
        cluster.attempt(&format!("queue send {queue}"), "a\nb\nc\n")?.ok()?;
    }
    cluster.produce("orders", "x\n")?;
    assert_eq!(take(&cluster, "later", 1)?, "a\n");
    let fresh = config(&cluster, "later")?;

    cluster.kill_all()?;
    fs::remove_dir_all(cluster.data().join("meta-0"))?;
    cluster.set_args(&["--restore-metadata", &backup]);
    cluster.up()?;

    assert_eq!(take(&cluster, "jobs", 1)?, "a\n");
    // The declaration differs from the backup. Only a held queue accepts that.
    cluster.ok("queue create jobs --max-length 5")?;
    assert!(held(&cluster)?.contains(&"jobs".to_owned()));
    cluster.ok("admin hold release jobs --yes")?;
    assert_ne!(cluster.attempt("queue create jobs --max-length 1", "")?.code, Some(0));
    assert_eq!(config(&cluster, "jobs")?, fresh);
    assert_eq!(take(&cluster, "jobs", 2)?, "b\nc\n");

    cluster.ok(CREATE_LATER)?;
    cluster.ok("admin hold release later dead --yes")?;
    for topic in ["later", "dead"] {
        assert_eq!(config(&cluster, topic)?, fresh, "{topic}");
    }
    assert_eq!(take(&cluster, "later", 1)?, "b\n");
    assert_eq!(take(&cluster, "dead", 1)?, "a\n");
    for line in ["queue delete later --yes", CREATE_LATER, "queue send later new"] {
        cluster.ok(line)?;
    }
    assert_eq!(take(&cluster, "later", 1)?, "new\n");

    // An ordinary topic is only read by a queue with its name.
    for line in ["queue create orders", "queue delete orders --yes"] {
        cluster.ok(line)?;
    }
    assert_eq!(config(&cluster, "orders")?["restore.settings"], "unknown");
    cluster.ok("topic alter orders --deletion-protection")?;
    let list = cluster.ok("admin hold list")?;
    assert!(list.lines().any(|row| row.starts_with("orders ") && row.contains("restore.settings")), "{list}");
    cluster.ok("admin hold release orders --yes")?;
    assert!(!held(&cluster)?.contains(&"orders".to_owned()));
    assert_eq!(cluster.ok("consume orders --until-end")?, "x\n");
    Ok(())
}

/// Sends SQS's `CreateQueue`. `query` is the queue's name, and may continue with further parameters.
fn create_through_sqs(address: SocketAddr, query: &str) -> Result<()> {
    let body = format!("Version=2012-11-05&Action=CreateQueue&QueueName={query}");
    let headers = "connection: close\r\ncontent-type: application/x-www-form-urlencoded";
    let request = format!(
        "POST / HTTP/1.1\r\nhost: {address}\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let (mut stream, mut response) = (TcpStream::connect(address)?, String::new());
    stream.set_read_timeout(Some(Duration::from_secs(180)))?;
    stream.write_all(request.as_bytes())?;
    stream.read_to_string(&mut response)?;
    ensure!(response.starts_with("HTTP/1.1 200"), "{query}: {response}");
    Ok(())
}

/// Creates a queue without settings, as a program does at every start.
fn create_if_missing(cluster: &Cluster, name: &str, if_exists: v1::IfExists) -> Result<()> {
    let request =
        v1::CreateQueueRequest { name: name.into(), if_exists: if_exists.into(), ..Default::default() };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let queues = Client::connect(ClientConfig::new([cluster.server()])).await?.queues();
        queues.create(request).await?;
        anyhow::Ok(())
    })
}

/// The held topics and groups, each name once.
fn held(cluster: &Cluster) -> Result<Vec<String>> {
    let mut names: Vec<String> = cluster.ok("admin hold list -o name")?.lines().map(str::to_owned).collect();
    names.sort();
    names.dedup();
    Ok(names)
}

#[test]
fn no_declaration_releases_a_hold() -> Result<()> {
    const BRIEF: &str = "brief&Attribute.1.Name=MessageRetentionPeriod&Attribute.1.Value=60";
    let sqs = free()?;
    let listener = format!("--sqs={sqs}");
    let set = vec!["broker.internal-partitions=1".to_owned()];
    let mut cluster =
        Cluster::with_args(Options { processes: false, set, ..Options::default() }, &[&listener], &[])?;
    let backup = cluster.root().join("backup").display().to_string();
    for query in [BRIEF, "usual"] {
        create_through_sqs(sqs, query)?;
    }
    for line in [
        "queue create limited --max-length 10 --overflow drop-head",
        "queue create plain",
        "queue create capped",
        "policy set cap ^capped max-length=5",
        &format!("admin metadata export {backup}"),
        "policy delete cap",
        "queue create capped-later",
    ] {
        cluster.ok(line)?;
    }
    let messages = "m\n".repeat(8);
    cluster.attempt("queue send capped-later", &messages)?.ok()?;
    cluster.kill_all()?;
    fs::remove_dir_all(cluster.data().join("meta-0"))?;
    cluster.set_args(&[&listener, "--restore-metadata", &backup]);
    cluster.up()?;

    for query in ["brief", "usual"] {
        create_through_sqs(sqs, query)?;
    }
    create_if_missing(&cluster, "limited", v1::IfExists::MatchNamed)?;
    create_if_missing(&cluster, "plain", v1::IfExists::Keep)?;
    cluster.ok("queue create capped")?;
    cluster.ok("queue create capped-later")?;
    assert_eq!(take(&cluster, "capped-later", 8)?, messages);
    let list = cluster.ok("admin hold list")?;
    assert!(list.lines().any(|row| row.starts_with("capped ") && row.contains("queue.max.length")), "{list}");

    create_through_sqs(sqs, BRIEF)?;
    create_if_missing(&cluster, "plain", v1::IfExists::MatchNamed)?;
    cluster.ok("queue create limited --max-length 10 --overflow drop-head")?;
    assert_eq!(held(&cluster)?, ["brief", "capped", "capped-later", "limited", "plain", "usual"]);

    cluster.ok("queue alter limited --max-length 10 --overflow drop-head --yes")?;
    assert!(!held(&cluster)?.contains(&"limited".to_owned()));
    Ok(())
}
