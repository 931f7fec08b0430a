//! `tidemill plan`: its exit codes, and whether it predicts what brokers refuse for the sake of queues.

mod commit;
mod live;
mod property;
mod scene;
mod tables;

use std::{fs, time::Duration};

use anyhow::{Result, ensure};
use serde_json::Value;
use tidemill_e2e::{Cluster, Finished, Options, tidemill};

const LIMIT: Duration = Duration::from_secs(90);

fn manifest(kind: &str, name: &str, spec: &str) -> String {
    format!(
        "apiVersion: tidemill.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{clusterRef: {{name: main}}, {spec}}}\n---\n"
    )
}

fn plan(base: &str, new: &str) -> Result<Finished> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("base.yaml"), base)?;
    let base = dir.path().display().to_string();
    tidemill(&["plan", "-f", "-", "--base", &base, "-o", "json"], new.as_bytes(), LIMIT)
}

#[test]
fn the_exit_code_is_the_result() -> Result<()> {
    let topic = |spec: &str| manifest("Topic", "orders", spec);
    for (new, code, result) in [
        (topic("partitions: 3"), 0, "safe"),
        (String::new(), 1, "destructive"),
        (topic("partitions: 1"), 2, "refused"),
    ] {
        let done = plan(&topic("partitions: 2"), &new)?;
        let document: Value = serde_json::from_str(&done.stdout)?;
        ensure!(done.code == Some(code) && document["result"] == result, "{done:?}");
    }
    let missing = tidemill(&["plan", "-f", "no-such-folder"], b"", LIMIT)?;
    ensure!(missing.code == Some(2) && missing.stderr.contains("no-such-folder"), "{missing:?}");
    Ok(())
}

#[test]
fn a_plan_refuses_the_topic_changes_that_brokers_refuse_for_queues() -> Result<()> {
    let mut cluster = Cluster::start(Options { bookies: 1, processes: false, ..Options::default() })?;
    let server = format!("--server={}", cluster.server());
    let apply = |text: &str| tidemill(&["apply", "-f", "-", &server], text.as_bytes(), LIMIT);
    let one = "partitions: 1";
    let two = "partitions: 2";
    let compact = "cleanupPolicy: Compact";
    let on_ack = |time: &str| format!("deleteOnAck: true, retention: {{time: {time}}}");
    for (name, queue, before, after, is_refused) in [
        ("plain", "mode: Queue", one, two, false),
        ("fifo", "mode: FifoQueue", one, two, true),
        ("dedup", "mode: Queue, delivery: {dedupWindow: 1m}", one, two, true),
        ("compact", "mode: Queue", one, compact, true),
        ("allowed", "mode: Queue, delivery: {allowCompacted: true}", one, compact, false),
        ("shorter", "mode: Queue", on_ack("2d").as_str(), on_ack("1d").as_str(), true),
    ] {
        let group = manifest("ConsumerGroup", name, queue);
        let base = manifest("Topic", name, before) + &group;
        let new = manifest("Topic", name, after) + &group;
        apply(&base)?.ok()?;
        let planned = plan(&base, &new)?;
        ensure!((planned.code == Some(2)) == is_refused, "{name}: {planned:?}");
        let applied = apply(&new)?;
        ensure!((applied.code != Some(0)) == is_refused, "{name}: {applied:?}");
    }
    cluster.stop()
}
