//! What is refused, and what the refusal says: the telling part stands beside each case, the whole message in `golden/`.

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use tidemill_e2e::kube::{CLUSTER, Namespace, Operator, Size, apply, cluster, refused, seen, topic};

use crate::{golden, merge::merged, schemas};

/// What is wrong, as a difference from a good manifest, and a part of the message that says so.
type Case = (&'static str, Value, &'static str);

/// What came of the cases: those with a wrong message, and all messages.
#[derive(Default)]
struct Refusals {
    wrong: Vec<String>,
    all: String,
}

impl Refusals {
    fn check(&mut self, namespace: &str, good: &Value, cases: &[Case]) {
        for (what, change, says) in cases {
            match refused(namespace, &merged(good, change).to_string()) {
                Ok(message) => {
                    if !message.contains(says) {
                        self.wrong.push(format!("{what}: says\n  {}\nand not\n  {says}", message.trim()));
                    }
                    self.all.push_str(&format!("{what}:\n"));
                    self.all.extend(message.trim().lines().map(|line| format!("    {}\n", line.trim_end())));
                }
                Err(error) => self.wrong.push(format!("{what}: {error:#}")),
            }
        }
    }

    fn verdict(self, of: &str, cases: usize) -> Result<()> {
        if !self.wrong.is_empty() {
            bail!("{} of {cases}:\n{}", self.wrong.len(), self.wrong.join("\n"));
        }
        // Another server may be of another version, with other words around ours.
        if std::env::var_os("TIDEMILL_E2E_XTASK").is_some() {
            golden::same(&format!("refused-{of}.txt"), &self.all)?;
        }
        seen(format!("{cases} bad {of} refused, each with the message that names what is wrong"))
    }
}

#[expect(clippy::needless_pass_by_value, reason = "tables read better without borrows")]
fn spec(change: Value) -> Value {
    json!({ "spec": change })
}

#[expect(clippy::needless_pass_by_value, reason = "tables read better without borrows")]
fn pool(change: Value) -> Value {
    let good = json!({ "name": "main", "replicas": 3, "storage": { "size": "1Gi" } });
    spec(json!({ "bookiePools": [merged(&good, &change)] }))
}

fn new_clusters() -> Vec<Case> {
    let named = |name: &str| json!({ "metadata": { "name": name } });
    vec![
        ("a name that is too long", named(&"c".repeat(25)), "a Cluster name must have at most 24"),
        ("a name that begins with a digit", named("1c"), "start with a letter"),
        ("a name with a dot", named("a.b"), "a Cluster name must have at most 24"),
        (
            "version and image",
            spec(json!({ "version": "1", "image": "i" })),
            "version and image are mutually exclusive",
        ),
        ("a version with a slash", spec(json!({ "version": "a/b" })), "spec.version"),
        ("an empty image", spec(json!({ "image": "" })), "spec.image"),
        (
            "a pull policy that is none",
            spec(json!({ "imagePullPolicy": "Sometimes" })),
            "spec.imagePullPolicy",
        ),
        ("an unknown field", spec(json!({ "brokerz": {} })), "unknown field \"spec.brokerz\""),
        (
            "an unknown field below",
            spec(json!({ "meta": { "size": 3 } })),
            "unknown field \"spec.meta.size\"",
        ),
        ("no pools", spec(json!({ "bookiePools": [] })), "spec.bookiePools"),
        ("pools left out", spec(json!({ "bookiePools": null })), "spec.bookiePools: Required value"),
        ("a pool without storage", pool(json!({ "storage": null })), "storage: Required value"),
        ("a pool without a name", pool(json!({ "name": null })), "name: Required value"),
        ("a pool with capitals", pool(json!({ "name": "Main" })), "spec.bookiePools[0].name"),
        ("a pool with a long name", pool(json!({ "name": "p".repeat(21) })), "spec.bookiePools[0].name"),
        ("a pool without bookies", pool(json!({ "replicas": 0 })), "greater than or equal to 1"),
        ("a pool with too many bookies", pool(json!({ "replicas": 1001 })), "less than or equal to 1000"),
        ("bookies as text", pool(json!({ "replicas": "3" })), "must be of type integer"),
        ("a size without a number", pool(json!({ "storage": { "size": "Gi" } })), "storage.size"),
        ("a size with a blank", pool(json!({ "storage": { "size": "1 Gi" } })), "storage.size"),
        ("a size that is negative", pool(json!({ "storage": { "size": "-1Gi" } })), "storage.size"),
        ("a class without a name", pool(json!({ "storage": { "class": "" } })), "storage.class"),
        ("two members", spec(json!({ "meta": { "replicas": 2 } })), "the quorum must have 1, 3 or 5 members"),
        ("no member", spec(json!({ "meta": { "replicas": 0 } })), "spec.meta.replicas"),
        ("seven members", spec(json!({ "meta": { "replicas": 7 } })), "spec.meta.replicas"),
        ("fewer than no brokers", spec(json!({ "brokers": { "replicas": -1 } })), "spec.brokers.replicas"),
        ("too many brokers", spec(json!({ "brokers": { "replicas": 1001 } })), "spec.brokers.replicas"),
        ("a bucket with a short name", spec(json!({ "offload": { "bucket": "ab" } })), "spec.offload.bucket"),
        (
            "an endpoint without a scheme",
            spec(json!({ "offload": { "bucket": "abc", "endpoint": "minio:9000" } })),
            "spec.offload.endpoint",
        ),
        (
            "a listener without a port",
            spec(json!({ "listeners": [{ "name": "a" }] })),
            "port: Required value",
        ),
        ("a port of 0", spec(json!({ "listeners": [{ "name": "a", "port": 0 }] })), "spec.listeners[0].port"),
        (
            "a port past the last",
            spec(json!({ "listeners": [{ "name": "a", "port": 65536 }] })),
            "spec.listeners[0].port",
        ),
        (
            "encryption of two origins",
            spec(
                json!({ "listeners": [{ "name": "a", "port": 1, "tls": { "secretName": "s", "issuerRef": { "name": "i" } } }] }),
            ),
            "tls needs exactly one of secretName and issuerRef",
        ),
        (
            "encryption of no origin",
            spec(json!({ "listeners": [{ "name": "a", "port": 1, "tls": {} }] })),
            "tls needs exactly one of secretName and issuerRef",
        ),
        (
            "a strategy that is none",
            spec(json!({ "updates": { "strategy": "Never" } })),
            "spec.updates.strategy",
        ),
        ("a policy that is none", spec(json!({ "storagePolicy": { "whenDeleted": "Keep" } })), "whenDeleted"),
        (
            "an unknown role in the configuration",
            spec(json!({ "config": { "proxy.x": "1" } })),
            "keys must be ROLE.KEY",
        ),
        (
            "a number in the configuration",
            spec(json!({ "config": { "broker.roll-bytes": 1 } })),
            "must be of type string",
        ),
        (
            "more acknowledgements than copies",
            spec(json!({ "topicDefaults": { "copies": 2, "ackQuorum": 3 } })),
            "ackQuorum must not exceed copies",
        ),
        ("no copies", spec(json!({ "topicDefaults": { "copies": 0 } })), "spec.topicDefaults.copies"),
        (
            "a retention without a unit",
            spec(json!({ "topicDefaults": { "retentionTime": "7" } })),
            "retentionTime",
        ),
        ("paused by a word", spec(json!({ "paused": "yes" })), "must be of type boolean"),
    ]
}

fn changed_clusters() -> Vec<Case> {
    let registry = json!({ "url": "http://registry", "basic": { "secretRef": { "name": "user" } } });
    let source = json!({ "name": "old", "bootstrapServers": ["kafka:9092"], "schemaRegistry": registry });
    vec![
        ("a registry password without TLS", spec(json!({ "mirrorSources": [source] })), "or allowPlaintext"),
        (
            "a smaller quorum",
            spec(json!({ "meta": { "replicas": 1 } })),
            "the quorum can grow but not shrink",
        ),
        (
            "a smaller volume",
            pool(json!({ "storage": { "size": "512Mi" } })),
            "a volume can grow but not shrink",
        ),
        ("another class", pool(json!({ "storage": { "class": "other" } })), "class is immutable"),
        (
            "a smaller volume of the quorum",
            spec(json!({ "meta": { "storage": { "size": "1Mi" } } })),
            "a volume can grow but not shrink",
        ),
        (
            "another bucket",
            spec(json!({ "offload": { "bucket": "another" } })),
            "bucket and prefix are immutable",
        ),
    ]
}

#[test]
fn bad_clusters_are_refused_with_a_reason() -> Result<()> {
    Operator::installed()?;
    let namespace = Namespace::create("bad-clusters")?;
    let ns = namespace.name();
    let good = merged(&cluster(Size { metas: 3, ..Size::SMALL }), &spec(json!({ "paused": true })));
    let (new, changed) = (new_clusters(), changed_clusters());
    let mut refusals = Refusals::default();
    refusals.check(ns, &good, &new);
    let offload = json!({ "bucket": "bucket", "credentials": { "secretRef": { "name": "keys" } } });
    let there = merged(&good, &spec(json!({ "offload": offload })));
    apply(ns, &there.to_string()).context("the good one")?;
    refusals.check(ns, &there, &changed);
    refusals.verdict("Clusters", new.len() + changed.len())
}

#[test]
fn bad_topics_are_refused_with_a_reason() -> Result<()> {
    bad("bad-topics", "Topics", &topic("orders", 2), &new_topics(), &changed_topics())
}

#[test]
fn bad_consumer_groups_are_refused_with_a_reason() -> Result<()> {
    let good = json!({
        "apiVersion": "tidemill.dev/v1alpha1",
        "kind": "ConsumerGroup",
        "metadata": { "name": "billing" },
        "spec": { "clusterRef": { "name": CLUSTER }, "topics": ["orders"] },
    });
    bad("bad-groups", "ConsumerGroups", &good, &new_groups(), &changed_groups())
}

#[test]
fn bad_schemas_are_refused_with_a_reason() -> Result<()> {
    const EITHER: &str = "either schemaRef, or subject and version";
    let reference = |fields: Value| spec(json!({ "references": [merged(&json!({ "name": "a" }), &fields)] }));
    let twice = json!({ "name": "a", "schemaRef": "a" });
    let new = [
        ("no type", spec(json!({ "type": null })), "spec.type: Required value"),
        ("an empty definition", spec(json!({ "definition": "" })), "spec.definition"),
        ("an unknown level", spec(json!({ "compatibility": "BACKWARD" })), "BackwardTransitive"),
        ("a reference without a target", reference(json!({})), EITHER),
        ("a subject without a version", reference(json!({ "subject": "a" })), EITHER),
        ("a schemaRef with a version", reference(json!({ "schemaRef": "a", "version": 1 })), EITHER),
        ("version 0", reference(json!({ "subject": "a", "version": 0 })), "spec.references[0].version"),
        ("two references with one name", spec(json!({ "references": [twice, twice] })), "Duplicate value"),
    ];
    let changed = [
        ("another Cluster", spec(json!({ "clusterRef": { "name": "other" } })), "clusterRef is immutable"),
        ("another subject", spec(json!({ "subject": "other" })), "subject is immutable"),
    ];
    bad("bad-schemas", "Schemas", &schemas::manifest("orders-value"), &new, &changed)
}

/// Objects that name a Cluster which is not there: the definition judges them all the same.
fn bad(prefix: &str, of: &str, good: &Value, new: &[Case], changed: &[Case]) -> Result<()> {
    Operator::installed()?;
    let namespace = Namespace::create(prefix)?;
    let ns = namespace.name();
    let mut refusals = Refusals::default();
    refusals.check(ns, good, new);
    apply(ns, &good.to_string()).context("the good one")?;
    refusals.check(ns, good, changed);
    refusals.verdict(of, new.len() + changed.len())
}

fn new_topics() -> Vec<Case> {
    vec![
        ("no Cluster", spec(json!({ "clusterRef": null })), "spec.clusterRef: Required value"),
        (
            "a Cluster with a long name",
            spec(json!({ "clusterRef": { "name": "c".repeat(25) } })),
            "spec.clusterRef.name",
        ),
        ("no partitions", spec(json!({ "partitions": 0 })), "spec.partitions"),
        ("too many partitions", spec(json!({ "partitions": 100_001 })), "spec.partitions"),
        ("partitions as text", spec(json!({ "partitions": "2" })), "must be of type integer"),
        ("a name with a slash", spec(json!({ "topicName": "a/b" })), "spec.topicName"),
        ("a name that is too long", spec(json!({ "topicName": "a".repeat(250) })), "spec.topicName"),
        (
            "an object's name that is too long for a topic",
            json!({ "metadata": { "name": "a".repeat(250) } }),
            "set a shorter one",
        ),
        ("a name of the system", spec(json!({ "topicName": "__groups" })), "two underscores are reserved"),
        ("a name of dots", spec(json!({ "topicName": ".." })), "a topic name must not be '.' or '..'"),
        (
            "more acknowledgements than copies",
            spec(json!({ "replication": { "copies": 2, "ackQuorum": 3 } })),
            "ackQuorum must not exceed copies",
        ),
        ("no copies", spec(json!({ "replication": { "copies": 0 } })), "spec.replication.copies"),
        ("a retention without a unit", spec(json!({ "retention": { "time": "7" } })), "spec.retention.time"),
        ("a size with a word", spec(json!({ "retention": { "bytes": "much" } })), "spec.retention.bytes"),
        ("an unknown field", spec(json!({ "partition": 3 })), "unknown field \"spec.partition\""),
        ("an unknown policy", spec(json!({ "deletionPolicy": "Forget" })), "spec.deletionPolicy"),
        ("an adoption that is none", spec(json!({ "adoption": "Steal" })), "spec.adoption"),
        ("a delay without a unit", spec(json!({ "purgeAfter": "72" })), "spec.purgeAfter"),
        (
            "schema IDs without framing",
            spec(json!({ "schema": { "value": { "validation": "Id", "framing": "None" } } })),
            "requires framing Confluent",
        ),
        (
            "an invalid message name",
            spec(json!({ "schema": { "key": { "message": "shop/Order" } } })),
            "spec.schema.key.message",
        ),
    ]
}

fn changed_topics() -> Vec<Case> {
    vec![
        ("another Cluster", spec(json!({ "clusterRef": { "name": "other" } })), "clusterRef is immutable"),
        ("a name afterwards", spec(json!({ "topicName": "other" })), "topicName is immutable"),
        ("fewer partitions", spec(json!({ "partitions": 1 })), "partitions cannot be decreased"),
    ]
}

fn new_groups() -> Vec<Case> {
    vec![
        ("no Cluster", spec(json!({ "clusterRef": null })), "spec.clusterRef: Required value"),
        ("a name with a blank", spec(json!({ "groupName": "a b" })), "spec.groupName"),
        ("a mode that is none", spec(json!({ "mode": "Stack" })), "spec.mode"),
        (
            "deliveries of a stream",
            spec(json!({ "delivery": { "maxDeliveries": 3 } })),
            "delivery requires mode Queue or FifoQueue",
        ),
        (
            "too many deliveries",
            spec(json!({ "mode": "Queue", "delivery": { "maxDeliveries": 1001 } })),
            "spec.delivery.maxDeliveries",
        ),
        (
            "a lease without a unit",
            spec(json!({ "mode": "Queue", "delivery": { "leaseDuration": "30" } })),
            "spec.delivery.leaseDuration",
        ),
        ("a start that is none", spec(json!({ "startAt": "yesterday" })), "spec.startAt"),
        (
            "a reset without an id",
            spec(json!({ "reset": { "to": "earliest" } })),
            "spec.reset.id: Required value",
        ),
        ("a reset to nowhere", spec(json!({ "reset": { "id": "1", "to": "middle" } })), "spec.reset.to"),
        ("a lag below nothing", spec(json!({ "limits": { "maxLag": -1 } })), "spec.limits.maxLag"),
        (
            "an unknown strategy",
            spec(json!({ "assignment": { "strategy": "random" } })),
            "spec.assignment.strategy",
        ),
        ("an unknown field", spec(json!({ "topic": "a" })), "unknown field \"spec.topic\""),
    ]
}

fn changed_groups() -> Vec<Case> {
    vec![
        ("another Cluster", spec(json!({ "clusterRef": { "name": "other" } })), "clusterRef is immutable"),
        ("a name afterwards", spec(json!({ "groupName": "other" })), "groupName is immutable"),
        ("another mode", spec(json!({ "mode": "Queue" })), "mode is immutable"),
    ]
}
