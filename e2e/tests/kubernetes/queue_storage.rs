//! The four objects of a queue with dead letters become two with `storage`, while the queue is in use.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{CLUSTER, Namespace, Size, apply, client, delete, get, kubectl, patch, seen, until};

const LIMIT: Duration = Duration::from_secs(300);
/// The same queues with separate Topics, and with `storage`.
const BEFORE: &str = include_str!("queue_with_topics.yaml");
const AFTER: &str = include_str!("../../../examples/queue/queue.yaml");
const QUEUES: [&str; 2] = ["thumbnails", "thumbnails-dead"];

fn apply_example(ns: &str, manifests: &str) -> Result<()> {
    apply(ns, &manifests.replace("{name: demo}", &format!("{{name: {CLUSTER}}}")))
}

fn cli(ns: &str, line: &str, input: &str) -> Result<String> {
    client(ns, CLUSTER, &line.split(' ').collect::<Vec<_>>(), input, LIMIT)
}

fn topic_status(ns: &str, name: &str) -> Result<Value> {
    let mut printed: Value = serde_json::from_str(&cli(ns, &format!("get topic {name} -o json"), "")?)?;
    Ok(printed[0]["status"].take())
}

/// The jobs are numbers.
#[derive(Default)]
struct Load {
    sent: usize,
    done: BTreeSet<usize>,
}

impl Load {
    /// Sends more jobs than it finishes, so that some always wait, and makes one a dead letter.
    fn round(&mut self, ns: &str) -> Result<()> {
        let jobs: Vec<String> = (self.sent..self.sent + 200).map(|job| job.to_string()).collect();
        cli(ns, "queue send thumbnails", &jobs.join("\n"))?;
        self.sent += jobs.len();
        let receipt = cli(ns, "queue receive thumbnails --wait 30s --lease 10m -o receipt", "")?;
        self.finish(ns, "thumbnails", 150)?;
        cli(ns, &format!("queue reject thumbnails {}", receipt.trim()), "").map(drop)
    }

    fn finish(&mut self, ns: &str, queue: &str, most: usize) -> Result<()> {
        let line = format!("queue receive {queue} --max {most} --wait 2s --lease 10m --ack -o value");
        for job in cli(ns, &line, "")?.lines() {
            ensure!(self.done.insert(job.parse()?), "job {job} was delivered twice");
        }
        Ok(())
    }
}

/// Applies and then prunes, as Flux does. One Topic is pruned first, as Argo CD may do.
fn commit(namespace: &Namespace) -> Result<()> {
    let ns = namespace.name();
    kubectl(&["delete", "topic", QUEUES[0], "-n", ns, "--wait=false"])?.ok()?;
    until("the deletion to wait for the queue", LIMIT, || {
        let topic = get(ns, "topic", QUEUES[0])?.context("it was deleted")?;
        Ok(topic["status"].to_string().contains("UsedByQueue").then_some(()))
    })?;
    apply_example(ns, AFTER)?;
    for name in QUEUES.into_iter().rev() {
        delete(ns, "topic", name, LIMIT)?;
        namespace.wait_ready("consumergroup", name, LIMIT)?;
    }
    until("the claims of the Topics to end", LIMIT, || {
        let statuses = [topic_status(ns, QUEUES[0])?, topic_status(ns, QUEUES[1])?];
        Ok(statuses.iter().all(|status| status["claimedBy"].is_null()).then_some(()))
    })
}

fn migrate(namespace: &Namespace) -> Result<()> {
    let ns = namespace.name();
    apply_example(ns, BEFORE)?;
    for (kind, name) in QUEUES.into_iter().flat_map(|name| [("topic", name), ("consumergroup", name)]) {
        namespace.wait_ready(kind, name, LIMIT)?;
    }
    let mut load = Load::default();
    load.round(ns)?;
    let is_committed = AtomicBool::new(false);
    thread::scope(|scope| {
        let worker = scope.spawn(|| {
            while !is_committed.load(Ordering::Relaxed) {
                load.round(ns)?;
            }
            Ok(())
        });
        let committed = commit(namespace);
        is_committed.store(true, Ordering::Relaxed);
        committed.and(worker.join().map_err(|_| anyhow!("the worker panicked"))?)
    })?;
    load.round(ns)?;

    let mut failure = None;
    until("every job", LIMIT, || {
        failure = QUEUES.into_iter().try_for_each(|queue| load.finish(ns, queue, 10_000)).err();
        Ok((failure.is_some() || load.done.len() == load.sent).then_some(()))
    })?;
    failure.map_or(Ok(()), Err)?;
    seen(format!("four objects became two under load, and each of {} jobs was delivered once", load.sent))?;

    // The topic grows, is deleted with its queue, and is restored by a revert.
    let id = topic_status(ns, QUEUES[0])?["topicId"].take();
    let change = json!({"spec": {"deletionPolicy": "Delete", "storage": {"partitions": 2}}});
    patch(ns, "consumergroup", QUEUES[0], &change)?;
    namespace.wait_ready("consumergroup", QUEUES[0], LIMIT)?;
    delete(ns, "consumergroup", QUEUES[0], LIMIT)?;
    let deleted = topic_status(ns, QUEUES[0])?;
    ensure!(deleted["pendingPurgeAt"].is_string() && deleted["partitions"] == 2, "{deleted}");
    apply_example(ns, AFTER)?;
    namespace.wait_ready("consumergroup", QUEUES[0], LIMIT)?;
    let restored = topic_status(ns, QUEUES[0])?;
    ensure!(restored["topicId"] == id && restored["pendingPurgeAt"].is_null(), "{restored}");

    // New queues create their topics, and the API server accepts the export of all.
    apply_example(ns, &AFTER.replace("thumbnails", "mails"))?;
    namespace.wait_ready("consumergroup", "mails", LIMIT)?;
    cli(ns, "queue send mails hello", "")?;
    cli(ns, "topic create Not_An_Object_Name", "")?;
    let topics = cli(ns, &format!("get topics --export={CLUSTER}"), "")?;
    ensure!(!topics.contains("name: mails"), "the export has a queue's storage as a Topic: {topics}");
    for kind in ["topics", "queues"] {
        apply(ns, &cli(ns, &format!("get {kind} --export={CLUSTER}"), "")?)?;
    }
    namespace.wait_ready("topic", "not-an-object-name", LIMIT).map(drop)
}

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn one_commit_replaces_the_topics_of_a_queue_with_storage() -> Result<()> {
    let namespace = Namespace::with_cluster("queue-storage", Size::SMALL)?;
    migrate(&namespace).map_err(|error| namespace.explain(&error))
}
