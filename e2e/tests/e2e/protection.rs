//! Protected topics and queues keep their records, whichever protocol tries to delete them.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tidemill_amqp_wire::methods::{QueueDelete, QueuePurge};
use tidemill_e2e::{free, security::SecureCluster};
use tidemill_kafka_wire::{
    Code, Uuid,
    messages::{
        AlterConfigsRequest, ConfigChange, ConfigChanges, ConfigValue, DeleteRecordsPartition,
        DeleteRecordsRequest, DeleteRecordsTopic, DeleteTopicsRequest, IncrementalAlterConfigsRequest,
        ReplacedConfig, TopicToDelete,
    },
};

use crate::upgrade::{amqp::Amqp, https::Request, kafka::Kafka, set::Set, wait_until};

const HOW_TO_LIFT: &str = "--deletion-protection=false";
const PRECONDITION_FAILED: u16 = 406;
/// Kafka's number for a topic among the resources that have a configuration.
const TOPIC: i8 = 2;

/// Sends a request that protection must refuse with a status that clients do not retry.
fn is_refused(secure: &SecureCluster, address: SocketAddr, line: &str, body: &str) -> Result<()> {
    let (status, text) = Request::send(secure, address, line, body)?.response()?;
    ensure!(status == 400 && text.contains(HOW_TO_LIFT), "{line} {body}: {status} {text}");
    Ok(())
}

fn succeeds(secure: &SecureCluster, address: SocketAddr, line: &str, body: &str) -> Result<()> {
    let (status, text) = Request::send(secure, address, line, body)?.response()?;
    ensure!((200..300).contains(&status), "{line} {body}: {status} {text}");
    Ok(())
}

fn through_kafka(secure: &SecureCluster, topic: &str) -> Result<()> {
    let mut kafka = Kafka::login(secure, "admin", &secure.admin)?;
    let (name, key, value) = (|| topic.to_owned(), || "retention.ms".to_owned(), || Some("1000".to_owned()));
    let topics = vec![TopicToDelete { name: Some(name()), id: Uuid(0) }];
    let deleted = kafka.call(&DeleteTopicsRequest { topics, names: Vec::new(), timeout_ms: 30_000 })?;
    let topics = vec![DeleteRecordsTopic {
        name: name(),
        partitions: vec![DeleteRecordsPartition { index: 0, offset: -1 }],
    }];
    let truncated = kafka.call(&DeleteRecordsRequest { topics, timeout_ms: 30_000 })?;
    let mut errors = vec![deleted.topics[0].error, truncated.topics[0].partitions[0].error];
    for validate_only in [true, false] {
        // This request resets the keys that it leaves out.
        let resources = vec![ReplacedConfig {
            kind: TOPIC,
            name: name(),
            configs: vec![ConfigValue { name: key(), value: value() }],
        }];
        errors.push(kafka.call(&AlterConfigsRequest { resources, validate_only })?.resources[0].error);
        let configs = vec![ConfigChange { name: key(), operation: 0, value: value() }];
        let resources = vec![ConfigChanges { kind: TOPIC, name: name(), configs }];
        errors.push(
            kafka.call(&IncrementalAlterConfigsRequest { resources, validate_only })?.resources[0].error,
        );
    }
    assert_eq!(errors, [Code::POLICY_VIOLATION; 6], "{topic}");
    assert!(deleted.topics[0].message.as_ref().is_some_and(|text| text.contains(HOW_TO_LIFT)), "{deleted:?}");
    Ok(())
}

fn through_sqs(secure: &SecureCluster, queue: &str) -> Result<()> {
    let shorter = "SetQueueAttributes&Attribute.1.Name=MessageRetentionPeriod&Attribute.1.Value=60";
    for action in ["DeleteQueue", "PurgeQueue", shorter] {
        let body =
            format!("Version=2012-11-05&QueueUrl=https://localhost/000000000000/{queue}&Action={action}");
        is_refused(secure, secure.sqs, "POST /", &body)?;
    }
    Ok(())
}

fn through_amqp(secure: &SecureCluster, [amqp, management]: [SocketAddr; 2], queue: &str) -> Result<()> {
    let login = || Amqp::login(secure, amqp, "/");
    let deletion = QueueDelete { queue: queue.to_owned(), ..QueueDelete::default() };
    assert_eq!(login()?.refusal(deletion)?, PRECONDITION_FAILED);
    assert_eq!(
        login()?.refusal(QueuePurge { queue: queue.to_owned(), no_wait: false })?,
        PRECONDITION_FAILED
    );
    is_refused(secure, management, &format!("DELETE /api/queues/%2F/{queue}"), "")?;
    is_refused(secure, management, &format!("DELETE /api/queues/%2F/{queue}/contents"), "")?;
    let policy = json!({ "pattern": queue, "definition": { "message-ttl": 1_000 } });
    is_refused(secure, management, "PUT /api/policies/%2F/short", &policy.to_string())
}

fn cluster_with_amqp() -> Result<(SecureCluster, [SocketAddr; 2])> {
    let [amqp, management] = [free()?, free()?];
    let set = [format!("broker.amqp-listen={amqp}"), format!("broker.amqp-management-listen={management}")];
    Ok((SecureCluster::small(1, &set.each_ref().map(String::as_str))?, [amqp, management]))
}

#[test]
fn protected_topics_and_queues_survive_every_protocol() -> Result<()> {
    let (mut secure, rabbitmq) = cluster_with_amqp()?;
    let set = Set { secure: &secure, prefix: "p" };
    set.run("topic create orders --retention 90d --deletion-protection")?;
    set.run("queue create jobs --deletion-protection")?;
    // These two are protected only by their queue, and by their topic.
    set.run("topic create events --retention 90d")?;
    set.run("queue create reader --topic events --deletion-protection")?;
    set.run("queue create mail --config deletion.protection=true")?;
    for line in ["produce orders", "produce events", "queue send jobs", "queue send mail"] {
        set.write(line, 3)?;
    }

    for topic in ["orders", "events"] {
        for line in [
            "delete # --yes",
            "delete # --purge-after 1h --yes",
            "truncate # --partition 0 --before 2 --yes",
            "alter # --retention 7d",
            "alter # --config retention.ms=",
            "alter # --retention-bytes 1MiB",
        ] {
            set.is_protected_from(&format!("topic {}", line.replace('#', topic)))?;
        }
        through_kafka(&secure, topic)?;
        set.run(&format!("topic alter {topic} --retention 100d"))?;
        assert_eq!(set.run(&format!("consume {topic} --until-end"))?.lines().count(), 3);
    }
    for queue in ["jobs", "mail"] {
        for line in
            ["delete # --yes", "purge # --yes", "alter # --ttl 1s", "alter # --set queue.expires.ms=1000"]
        {
            set.is_protected_from(&format!("queue {}", line.replace('#', queue)))?;
        }
        through_sqs(&secure, queue)?;
        through_amqp(&secure, rabbitmq, queue)?;
        set.run(&format!("queue alter {queue} --lease 1m"))?;
        set.settle("ack", queue)?;
        assert_eq!(set.counts(queue)?, "accepted=3 available=2 acknowledged=1");
    }
    set.is_protected_from("group delete reader --yes")?;
    assert_eq!(set.counts("reader")?, "accepted=3 available=3");

    set.run("topic alter orders --deletion-protection=false --retention 7d")?;
    set.run("topic truncate orders --partition 0 --before 2 --yes")?;
    assert_eq!(set.run("consume orders --until-end -o %o")?, "2\n");
    set.run("topic delete orders --yes")?;
    set.run("queue alter jobs --deletion-protection=false --ttl 1h")?;
    set.run("queue delete jobs --yes")?;
    secure.cluster.kill_all()
}

#[test]
fn a_protected_queue_outlives_its_expiry_and_keeps_its_virtual_host_whole() -> Result<()> {
    let (mut secure, [_, management]) = cluster_with_amqp()?;
    let set = Set { secure: &secure, prefix: "p" };
    set.run("queue create kept --set queue.expires.ms=500 --deletion-protection")?;
    set.write("queue send kept", 1)?;
    set.run("queue create witness --set queue.expires.ms=4000")?;
    wait_until("the later expiry", || Ok(!set.run("queue list -o name")?.contains("witness")))?;
    assert_eq!(set.counts("kept")?, "accepted=1 available=1");

    succeeds(&secure, management, "PUT /api/vhosts/shop", "{}")?;
    for queue in ["a", "b"] {
        succeeds(&secure, management, &format!("PUT /api/queues/shop/{queue}"), r#"{"durable": true}"#)?;
    }
    let names = set.run("queue list -o name")?;
    let protected = names.lines().rfind(|name| name.contains("shop")).unwrap_or_default();
    set.run(&format!("queue alter {protected} --deletion-protection"))?;
    is_refused(&secure, management, "DELETE /api/vhosts/shop", "")?;
    assert_eq!(set.run("queue list -o name")?, names);
    set.run(&format!("queue alter {protected} {HOW_TO_LIFT}"))?;
    succeeds(&secure, management, "DELETE /api/vhosts/shop", "")?;
    secure.cluster.kill_all()
}

#[test]
fn protection_covers_unread_records_and_the_route_of_dead_letters() -> Result<()> {
    let (mut secure, [_, management]) = cluster_with_amqp()?;
    let set = Set { secure: &secure, prefix: "p" };
    set.run("topic create inbox --config delete.on.ack=true --deletion-protection")?;
    set.write("produce inbox", 1)?;
    set.is_protected_from("queue create fast --topic inbox --from latest")?;
    set.is_protected_from("queue create fast --topic inbox --ttl 1s")?;
    set.run("queue create slow --topic inbox")?;
    set.run("queue create fast --topic inbox --from latest")?;
    set.is_protected_from("queue delete slow --yes")?;
    set.is_protected_from("group delete slow --yes")?;
    set.run("queue delete fast --yes")?;
    set.run("queue delete slow --yes")?;

    let call = |line: &str, body: Value| succeeds(&secure, management, line, &body.to_string());
    call("PUT /api/exchanges/%2F/dead", json!({"type": "direct", "durable": true}))?;
    for (queue, key) in [("letters", "failed"), ("spare", "other")] {
        set.run(&format!("queue create {queue}"))?;
        call(&format!("POST /api/bindings/%2F/e/dead/q/{queue}"), json!({"routing_key": key}))?;
    }
    set.run("queue create jobs --dead-letter-exchange dead --dead-letter-routing-key failed --deletion-protection \
         --set declared.argument.x-queue-type=quorum")?;
    let strategy = json!({"dead-letter-strategy": "at-least-once"});
    call("PUT /api/policies/%2F/keep", json!({"pattern": "jobs", "definition": strategy}))?;
    for path in ["policies/%2F/keep", "exchanges/%2F/dead", "bindings/%2F/e/dead/q/letters/failed"] {
        is_refused(&secure, management, &format!("DELETE /api/{path}"), "")?;
    }
    set.is_protected_from("queue delete letters --yes")?;
    set.is_protected_from("queue alter jobs --dead-letter-routing-key failures")?;
    set.run("queue alter jobs --dead-letter-routing-key other")?;
    set.run("queue delete letters --yes")?;
    secure.cluster.kill_all()
}

fn object(kind: &str, name: &str, mut spec: Value) -> String {
    if kind != "Cluster" {
        spec["clusterRef"] = json!({ "name": "c" });
    }
    let mut object =
        json!({ "apiVersion": "tidemill.dev/v1alpha1", "kind": kind, "metadata": { "name": name } });
    object["spec"] = spec;
    format!("---\n{object}\n")
}

#[test]
fn manifests_keep_what_is_protected_until_one_lifts_that() -> Result<()> {
    let mut secure = SecureCluster::small(1, &[])?;
    let set = Set { secure: &secure, prefix: "p" };
    let run = |line: &str, manifests: &str| set.run_as(&secure.admin, line, manifests);
    let pools = json!([{ "name": "hot", "storage": { "size": "1Gi" } }]);
    let cluster = object(
        "Cluster",
        "c",
        json!({ "bookiePools": pools, "topicDefaults": { "deletionProtection": true } }),
    );
    let orders = |spec: Value| cluster.clone() + &object("Topic", "orders", spec);
    let jobs = |delivery: Value| {
        let mut spec = json!({ "mode": "Queue", "deletionPolicy": "Delete", "deletionProtection": true });
        spec["delivery"] = delivery;
        object("Topic", "jobs", json!({})) + &object("ConsumerGroup", "jobs", spec)
    };
    let all = [orders(json!({ "retention": { "time": "90d" } })), jobs(json!({}))];
    for manifests in &all {
        run("apply -f -", manifests)?;
        run("diff -f -", manifests)?;
    }
    set.write("produce orders", 3)?;
    set.write("queue send jobs", 3)?;

    for shorter in [orders(json!({ "retention": { "time": "7d" } })), jobs(json!({ "ttl": "1s" }))] {
        let result = run("apply -f -", &shorter).map_err(|error| format!("{error:#}"));
        assert!(result.as_ref().is_err_and(|error| error.contains("DeletionProtected")), "{result:?}");
    }
    // Neither the objects nor a Cluster ask for the protection any more.
    let unstated = [
        object("Topic", "orders", json!({ "retention": { "time": "100d" } })),
        object("Topic", "jobs", json!({}))
            + &object("ConsumerGroup", "jobs", json!({ "mode": "Queue", "deletionPolicy": "Delete" })),
    ];
    for manifests in &unstated {
        run("apply -f -", manifests)?;
        run("diff -f -", manifests)?;
        run("delete -f - --yes", manifests)?;
    }
    assert_eq!(set.run("consume orders --until-end")?.lines().count(), 3);
    assert_eq!(set.counts("jobs")?, "accepted=3 available=3");

    let lifted =
        orders(json!({ "adoption": "Take", "deletionProtection": false, "retention": { "time": "7d" } }));
    run("apply -f -", &lifted)?;
    assert_eq!(set.json("topic describe orders")?["config"]["retention.ms"], "604800000");
    run("delete -f - --yes", &lifted)?;
    assert!(set.run("consume orders --until-end").is_err());
    secure.cluster.kill_all()
}
