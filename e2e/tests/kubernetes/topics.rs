//! A Topic from its creation to its purge, and what it says on the way.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{
    CLUSTER, Forward, Namespace, Size, apply, cluster, condition, consume_numbers, delete, get, patch,
    produce_numbers, ready, refused, seen, topic, until,
};
use tidemill_e2e::tidemill;

use crate::merge::merged;

const LIMIT: Duration = Duration::from_secs(120);

/// A Cluster that purges soon.
fn hasty() -> Value {
    let config = json!({ "meta.tick-ms": "1000", "meta.purge-wait-ms": "1000" });
    merged(&cluster(Size::SMALL), &json!({ "spec": { "config": config } }))
}

/// Waits until the topic is a tombstone: not listed any more, and still there for who looks at it by its name.
pub(crate) fn tombstone(server: &str, name: &str) -> Result<()> {
    until(&format!("the tombstone of {name}"), LIMIT, || {
        let listed = tidemill(&["topic", "list", "--output=name", server], b"", LIMIT)?.ok()?.stdout;
        ensure!(!listed.lines().any(|line| line == name), "it is still listed");
        Ok(Some(()))
    })?;
    tidemill(&["topic", "describe", name, server], b"", LIMIT)?.ok().context("it is gone for good").map(drop)
}

/// A namespace with a Cluster, and a way to ask the Cluster itself.
struct Place {
    namespace: Namespace,
    server: String,
    _forward: Forward,
}

impl Place {
    fn new(prefix: &str) -> Result<Self> {
        let namespace = Namespace::with(prefix, &hasty())?;
        let forward = Forward::start(namespace.name(), &format!("service/{CLUSTER}"))?;
        Ok(Self { server: format!("--server={}", forward.url()), _forward: forward, namespace })
    }

    fn ns(&self) -> &str {
        self.namespace.name()
    }

    /// What the data plane says about a topic: the topic, or why there is none.
    fn describe(&self, name: &str) -> Result<Result<Value, String>> {
        let done = tidemill(&["topic", "describe", name, "--output=json", &self.server], b"", LIMIT)?;
        if done.code == Some(0) { Ok(Ok(serde_json::from_str(&done.stdout)?)) } else { Ok(Err(done.stderr)) }
    }

    fn partitions(&self, name: &str) -> Result<usize> {
        let topic = self.describe(name)?.map_err(anyhow::Error::msg)?;
        Ok(topic["partitions"].as_array().context("no partitions")?.len())
    }

    /// Waits until the data plane knows no such topic.
    fn purged(&self, name: &str) -> Result<()> {
        until(&format!("the purge of {name}"), LIMIT, || match self.describe(name)? {
            Err(says) if says.contains("(UNKNOWN_TOPIC)") => Ok(Some(())),
            other => bail!("{other:?}"),
        })
    }

    fn id(&self, name: &str) -> Result<String> {
        let object = get(self.ns(), "topic", name)?.context("the Topic is gone")?;
        Ok(object["status"]["topicId"].as_str().context("no topicId")?.to_owned())
    }

    fn ready(&self, name: &str) -> Result<Value> {
        self.namespace.wait_ready("topic", name, LIMIT)
    }

    /// Waits until the Topic's Ready is False for its newest generation, for this reason, and answers the message.
    fn says(&self, name: &str, reason: &str) -> Result<String> {
        until(&format!("Topic {name} to say {reason}"), LIMIT, || {
            let object = get(self.ns(), "topic", name)?.context("it is not there")?;
            let newest = object["status"]["observedGeneration"] == object["metadata"]["generation"];
            let (status, is, message) = condition(&object, "Ready").context("no verdict")?;
            ensure!(newest && status == "False" && is == reason, "{is}: {message}");
            Ok(Some(message))
        })
    }

    fn records(&self, name: &str, wanted: std::ops::RangeInclusive<u32>) -> Result<()> {
        let found = consume_numbers(self.ns(), CLUSTER, name, LIMIT)?;
        let wanted: std::collections::BTreeSet<u32> = wanted.collect();
        ensure!(found == wanted, "{} records of {name}, not {}", found.len(), wanted.len());
        Ok(())
    }
}

/// The broker raises `roll.ms` for such a retention, which must not count as a difference from the spec.
fn a_protected_topic_with_a_long_retention_is_ready_and_kept(place: &Place) -> Result<()> {
    let keeping = |time: &str| {
        let spec = json!({ "spec": { "deletionProtection": true, "retention": { "time": time } } });
        apply(place.ns(), &merged(&topic("salaries", 1), &spec).to_string())
    };
    keeping("90d")?;
    place.ready("salaries")?;
    keeping("1s")?;
    place.says("salaries", "DeletionProtected")?;
    delete(place.ns(), "topic", "salaries", LIMIT)?;
    let kept = place.describe("salaries")?.map_err(anyhow::Error::msg)?;
    ensure!(kept["state"] == "ready" && kept["config"]["retention.ms"] == "7776000000", "{kept}");
    Ok(())
}

#[test]
fn a_topic_lives_from_its_creation_to_its_purge() -> Result<()> {
    let place = Place::new("topics")?;
    a_protected_topic_with_a_long_retention_is_ready_and_kept(&place)?;
    let all = created_and_grown(&place)
        .and_then(|()| deleted_and_undeleted(&place))
        .and_then(|()| only_when_empty(&place))
        .and_then(|()| purged(&place));
    all.map_err(|error| place.namespace.explain(&error))
}

fn created_and_grown(place: &Place) -> Result<()> {
    let ns = place.ns();
    apply(ns, &topic("orders", 2).to_string())?;
    let object = place.ready("orders")?;
    ensure!(object["status"]["partitions"] == 2, "{}", object["status"]);
    ensure!(object["status"]["effective"].is_object(), "no effective configuration: {}", object["status"]);
    ensure!(place.partitions("orders")? == 2, "the data plane has other partitions");
    produce_numbers(ns, CLUSTER, "orders", 1..=500, LIMIT)?;
    let says = refused(ns, &topic("orders", 1).to_string())?;
    ensure!(says.contains("partitions cannot be decreased"), "{says}");
    apply(ns, &topic("orders", 4).to_string())?;
    let object = place.ready("orders")?;
    ensure!(object["status"]["partitions"] == 4, "{}", object["status"]);
    ensure!(place.partitions("orders")? == 4, "the data plane has other partitions");
    place.records("orders", 1..=500)?;
    seen("created with 2 partitions, grown to 4, shrinking refused by the definition: 500 of 500 records")
}

fn deleted_and_undeleted(place: &Place) -> Result<()> {
    let ns = place.ns();
    let id = place.id("orders")?;
    delete(ns, "topic", "orders", LIMIT)?;
    tombstone(&place.server, "orders")?;
    apply(ns, &topic("orders", 4).to_string())?;
    place.ready("orders")?;
    ensure!(place.id("orders")? == id, "another topic came back");
    place.records("orders", 1..=500)?;
    seen("deleted: a tombstone; applied again: the same topic with its 500 records")
}

fn only_when_empty(place: &Place) -> Result<()> {
    let ns = place.ns();
    patch(ns, "topic", "orders", &json!({ "spec": { "deletionPolicy": "DeleteIfEmpty" } }))?;
    place.ready("orders")?;
    let gone = delete(ns, "topic", "orders", Duration::from_secs(1));
    ensure!(gone.is_err(), "a topic with records went");
    let says = place.says("orders", "NotEmpty")?;
    ensure!(place.partitions("orders")? == 4, "it went all the same");
    // What a person does who means it.
    patch(ns, "topic", "orders", &json!({ "spec": { "deletionPolicy": "Delete" } }))?;
    until("the Topic to go", LIMIT, || Ok(get(ns, "topic", "orders")?.is_none().then_some(())))?;
    apply(ns, &topic("orders", 4).to_string())?;
    place.ready("orders")?;
    place.records("orders", 1..=500)?;
    seen(format!("DeleteIfEmpty waits: {says}"))
}

fn purged(place: &Place) -> Result<()> {
    let ns = place.ns();
    let id = place.id("orders")?;
    patch(ns, "topic", "orders", &json!({ "spec": { "purgeAfter": "1s" } }))?;
    place.ready("orders")?;
    delete(ns, "topic", "orders", LIMIT)?;
    place.purged("orders")?;
    apply(ns, &topic("orders", 1).to_string())?;
    place.ready("orders")?;
    ensure!(place.id("orders")? != id, "a purged topic came back");
    ensure!(place.partitions("orders")? == 1, "a purged topic's partitions came back");
    let found = consume_numbers(ns, CLUSTER, "orders", LIMIT)?;
    ensure!(found.is_empty(), "{} records outlived the purge", found.len());
    seen("deleted with purgeAfter 1s: purged; the same name again is a new, empty topic")
}

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn of_all_who_want_a_topic_one_has_it() -> Result<()> {
    let place = Place::new("claims")?;
    let all = two_objects(&place)
        .and_then(|()| pruned_first(&place))
        .and_then(|()| adopted(&place))
        .and_then(|()| crate::handover::move_every_kind(&place.namespace, |commit| commit()));
    all.map_err(|error| place.namespace.explain(&error))
}

/// Two Topics for one topic: one wins, the loser says whom it lost to, and takes over when it is free.
fn two_objects(place: &Place) -> Result<()> {
    let ns = place.ns();
    place.namespace.add_topic("first", 2)?;
    let id = place.id("first")?;
    produce_numbers(ns, CLUSTER, "first", 1..=200, LIMIT)?;
    let rival = json!({ "spec": { "topicName": "first", "adoption": "Take" } });
    apply(ns, &merged(&topic("second", 2), &rival).to_string())?;
    let says = place.says("second", "Conflict")?;
    ensure!(says.contains(&format!("Topic {ns}/first")), "it does not say whom it lost to: {says}");
    ensure!(get(ns, "topic", "first")?.is_some_and(|object| ready(&object)), "the winner lost its Ready");
    delete(ns, "topic", "first", LIMIT)?;
    place.ready("second")?;
    ensure!(place.id("second")? == id, "another topic was made");
    seen(format!("two Topics for one topic: the second says {says:?}, and has it when the first is gone"))
}

/// The next object arrives after the prune, and with a mistake. Its topic is restored all the same.
fn pruned_first(place: &Place) -> Result<()> {
    let ns = place.ns();
    let id = place.id("second")?;
    delete(ns, "topic", "second", LIMIT)?;
    tombstone(&place.server, "first")?;
    apply(ns, &merged(&topic("third", 1), &json!({ "spec": { "topicName": "first" } })).to_string())?;
    place.says("third", "PartitionsShrink")?;
    let listed = tidemill(&["topic", "list", "--output=name", &place.server], b"", LIMIT)?.ok()?.stdout;
    ensure!(listed.lines().any(|line| line == "first"), "a declared topic is about to be purged: {listed}");
    patch(ns, "topic", "third", &json!({ "spec": { "partitions": 2 } }))?;
    place.ready("third")?;
    ensure!(place.id("third")? == id, "another topic was made");
    place.records("first", 1..=200)?;
    seen("a Topic that was applied after the prune restored the topic with its 200 records")
}

/// A topic that was made by hand.
fn adopted(place: &Place) -> Result<()> {
    let ns = place.ns();
    place.namespace.create_topic(CLUSTER, "legacy", 2)?;
    produce_numbers(ns, CLUSTER, "legacy", 1..=100, LIMIT)?;
    apply(ns, &topic("legacy", 3).to_string())?;
    let refused = place.says("legacy", "Exists")?;
    ensure!(place.partitions("legacy")? == 2, "it was changed without being adopted");
    patch(ns, "topic", "legacy", &json!({ "spec": { "adoption": "IfMatches" } }))?;
    until("the difference to be named", LIMIT, || {
        let says = place.says("legacy", "Exists")?;
        ensure!(says.contains("2 partitions instead of 3"), "{says}");
        Ok(Some(()))
    })?;
    patch(ns, "topic", "legacy", &json!({ "spec": { "adoption": "Take" } }))?;
    place.ready("legacy")?;
    ensure!(place.partitions("legacy")? == 3, "it was adopted and not grown");
    place.records("legacy", 1..=100)?;

    place.namespace.create_topic(CLUSTER, "alike", 2)?;
    apply(ns, &merged(&topic("alike", 2), &json!({ "spec": { "adoption": "IfMatches" } })).to_string())?;
    place.ready("alike")?;
    seen(format!(
        "a topic made by hand: {refused:?}; IfMatches names the difference, Take adopts and grows it with its records"
    ))
}

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn a_topic_that_is_retained_stays_and_its_claim_is_freed() -> Result<()> {
    let place = Place::new("retain")?;
    let ns = place.ns();
    apply(ns, &merged(&topic("kept", 2), &json!({ "spec": { "deletionPolicy": "Retain" } })).to_string())?;
    let object = place.ready("kept")?;
    ensure!(object["metadata"]["finalizers"].is_null(), "Retain needs no finalizer: {}", object["metadata"]);
    produce_numbers(ns, CLUSTER, "kept", 1..=100, LIMIT)?;
    delete(ns, "topic", "kept", LIMIT)?;
    ensure!(place.partitions("kept")? == 2, "it went with its object");
    until("the sweep to release the claim", LIMIT * 5, || {
        let shown =
            tidemill(&["get", "topic", "kept", "--output=json", &place.server], b"", LIMIT)?.ok()?.stdout;
        Ok((!shown.contains(&format!("{ns}/kept"))).then_some(()))
    })?;
    apply(ns, &merged(&topic("heir", 2), &json!({ "spec": { "topicName": "kept" } })).to_string())?;
    let says = place.says("heir", "Exists")?;
    patch(ns, "topic", "heir", &json!({ "spec": { "adoption": "IfMatches" } }))?;
    place.ready("heir")?;
    place.records("kept", 1..=100)?;
    seen(format!(
        "Retain: no finalizer, the topic stays, and its claim is freed: the next Topic says {says:?}"
    ))
}
