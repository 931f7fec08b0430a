//! The default retention waits for queues, and bounds the wait for groups. Lowering it spares a protected queue.

use anyhow::Result;
use tidemill_e2e::{Cluster, Options};

use super::{
    full::{cli, until},
    stdout,
};

const LOWERED: &str = "broker.retention-ms=2s";
const SET: [&str; 3] = ["broker.time-settle-ms=1s", "meta.tick-ms=500ms", "broker.erasure-time-ms=30s"];

#[test]
fn the_default_retention_waits_for_a_queue_and_a_retention_of_the_topic_does_not() -> Result<()> {
    let mut cluster = Cluster::start(Options { set: SET.map(str::to_owned).into(), ..Options::default() })?;
    cli(&cluster, "topic create guarded", b"")?;
    cli(&cluster, "queue create guard --topic guarded --deletion-protection", b"")?;
    cluster.stop()?;
    cluster.options_mut().set.push(LOWERED.to_owned());
    cluster.up()?;
    // This record is the oldest, and is settled, so only the earlier default keeps it.
    cli(&cluster, "produce guarded", b"a\n")?;
    assert_eq!(stdout(&cluster, "receive guard --wait 60s --ack -o value")?, "a\n");

    for line in [
        "topic create events",
        "topic create limited --retention 3s",
        "topic create plain",
        "queue create waiting --topic events",
        "queue create overtaken --topic limited",
        "queue create jobs",
        "group reset idle --topic jobs --to earliest --execute",
    ] {
        cli(&cluster, line, b"")?;
    }
    for topic in ["events", "jobs", "limited", "plain"] {
        cli(&cluster, &format!("produce {topic}"), b"a\n")?;
    }
    stdout(&cluster, "receive jobs --wait 60s --ack")?;
    let emptied = |topic: &str| {
        until(&format!("{topic} is empty"), || {
            Ok(cli(&cluster, &format!("consume {topic} --until-end"), b"")?.is_empty())
        })
    };
    ["plain", "limited", "jobs"].into_iter().try_for_each(emptied)?;
    assert_eq!(stdout(&cluster, "receive waiting --wait 10s --ack -o value")?, "a\n");
    emptied("events")?;
    assert_eq!(cli(&cluster, "consume guarded --until-end", b"")?.lines().count(), 1);
    cluster.stop()
}
