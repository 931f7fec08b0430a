//! Where a group begins that does not begin at the earliest record, and what comes to it later.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use tidemill_client::{GroupConsumer, GroupConsumerConfig, GroupEvent, v1};
use tidemill_e2e::{Cluster, Options, client};
use tidemill_runtime::net;

use super::{LIMIT, at};

/// What a member of a group prints that begins at the end and reads to the end.
fn read(cluster: &Cluster, group: &str) -> Result<BTreeSet<String>> {
    let group = format!("--group={group}");
    let args = ["consume", "t", group.as_str(), "--from=latest", "--until-end"];
    Ok(at(cluster, &args, b"")?.ok()?.stdout.lines().map(str::to_owned).collect())
}

fn set(lines: &[&str]) -> BTreeSet<String> {
    lines.iter().map(|l| (*l).to_owned()).collect()
}

/// Two runs of a job that begins at the end: what was written between them is read, also in partitions that came meanwhile.
#[test]
fn a_group_that_began_at_the_end_misses_nothing_from_then_on() -> Result<()> {
    let mut cluster = Cluster::start(Options::default())?;
    at(&cluster, &["topic", "create", "t", "--partitions=2"], b"")?.ok()?;
    for partition in ["--partition=0", "--partition=1"] {
        at(&cluster, &["produce", "t", partition], b"old\n")?.ok()?;
    }
    // Two members at once: each waits until the other one is through, and neither has anything to print.
    let both = std::thread::scope(|s| {
        let members = [0, 1].map(|_| s.spawn(|| read(&cluster, "jobs")));
        members.map(|m| m.join().map_err(|_| anyhow::anyhow!("a member panicked")).flatten())
    });
    for printed in both {
        ensure!(printed? == set(&[]), "it began before the end");
    }
    for (partition, line) in [("--partition=0", b"a\n"), ("--partition=1", b"b\n")] {
        at(&cluster, &["produce", "t", partition], line)?.ok()?;
    }
    let next = read(&cluster, "jobs")?;
    ensure!(next == set(&["a", "b"]), "{next:?}");
    at(&cluster, &["topic", "alter", "t", "--partitions=3"], b"")?.ok()?;
    at(&cluster, &["produce", "t", "--partition=2"], b"c\n")?.ok()?;
    let next = read(&cluster, "jobs")?;
    ensure!(next == set(&["c"]), "{next:?}");
    // Another group begins at the end of all three.
    ensure!(read(&cluster, "others")? == set(&[]));
    cluster.stop()
}

/// Polls until so many partitions are assigned.
async fn grown(member: &mut GroupConsumer, partitions: usize) -> Result<()> {
    let begin = Instant::now();
    while member.assignment().len() < partitions {
        ensure!(begin.elapsed() < LIMIT, "{partitions} partitions: {:?}", member.assignment());
        for event in member.poll(Duration::from_millis(500)).await? {
            ensure!(!matches!(event, GroupEvent::Lost(_) | GroupEvent::Revoking(_)), "{event:?}");
        }
    }
    Ok(())
}

/// A member that wants a pattern gets topics that are made, and partitions that are added.
#[tokio::test(flavor = "multi_thread")]
async fn topics_and_partitions_that_come_reach_a_member() -> Result<()> {
    let mut cluster = tokio::task::spawn_blocking(|| Cluster::start(Options::default())).await??;
    let client = client(&cluster.server()).await?;
    let (admin, none) = (client.admin(), Vec::<(String, String)>::new);
    admin.create_topic("orders", 1, none(), false).await?;
    let config = GroupConsumerConfig {
        pattern: Some("events-(eu|us)".into()),
        ..GroupConsumerConfig::new("g", ["orders"])
    };
    let mut member = client.group_consumer(config).await?;
    grown(&mut member, 1).await?;
    for (n, topic) in ["events-eu", "events-us"].into_iter().enumerate() {
        admin.create_topic(&format!("{topic}-old"), 1, none(), false).await?;
        admin.create_topic(topic, 1, none(), false).await?;
        grown(&mut member, 2 + n * 3).await?;
        for partitions in 2..4 {
            admin.alter_topic(topic, partitions, none()).await?;
            grown(&mut member, n * 3 + 1 + partitions as usize).await?;
        }
    }
    ensure!(member.assignment().iter().all(|p| !p.topic.ends_with("-old")), "{:?}", member.assignment());
    member.close().await?;
    cluster.stop()
}

/// The coordinator pushes new topics and partitions: they reach a member before its first heartbeat, which it never sends.
#[tokio::test(flavor = "multi_thread")]
async fn topics_and_partitions_that_come_do_not_wait_for_a_heartbeat() -> Result<()> {
    let mut cluster = tokio::task::spawn_blocking(|| Cluster::start(Options::default())).await??;
    let client = client(&cluster.server()).await?;
    client.admin().create_topic("events-eu", 1, [], false).await?;
    // The library's member waits until the coordinator serves, which a plain stub does not.
    client.group_consumer(GroupConsumerConfig::new("g", ["events-eu"])).await?.close().await?;
    let join = v1::JoinGroupRequest {
        group: "g".into(),
        subscription: Some(v1::Subscription { pattern: "events-.*".into(), ..Default::default() }),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        ..Default::default()
    };
    let request = Some(v1::subscribe_request::Request::Join(join));
    let requests =
        stream::iter([v1::SubscribeRequest { request, ..Default::default() }]).chain(stream::pending());
    let channel = net::connect(&net::endpoint(&cluster.server())?.keep_alive_timeout(LIMIT)).await?;
    let mut responses = v1::groups_client::GroupsClient::new(channel).subscribe(requests).await?.into_inner();
    let mut assigned = async |partitions: usize| -> Result<()> {
        loop {
            let response = tokio::time::timeout(LIMIT, responses.message()).await??;
            if response
                .context("the stream ended")?
                .assignment
                .is_some_and(|a| a.assigned.len() == partitions)
            {
                return Ok(());
            }
        }
    };
    assigned(1).await?;
    client.admin().create_topic("events-us", 1, [], false).await?;
    assigned(2).await?;
    client.admin().alter_topic("events-us", 3, []).await?;
    assigned(4).await?;
    drop(responses);
    tokio::task::spawn_blocking(move || cluster.stop()).await?
}
