//! Queues after a restore of the quorum from a backup that is older than their settings, or than the queues themselves.

use std::fs;

use anyhow::Result;
use serde_json::Value;
use tidemill_e2e::{Cluster, Options};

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
    assert_ne!(cluster.attempt("queue create jobs --max-length 1", "")?.code, Some(0));
    assert_eq!(config(&cluster, "jobs")?, fresh);
    assert_eq!(take(&cluster, "jobs", 2)?, "b\nc\n");

    cluster.ok(CREATE_LATER)?;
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
    assert_eq!(cluster.ok("consume orders --until-end")?, "x\n");
    Ok(())
}
