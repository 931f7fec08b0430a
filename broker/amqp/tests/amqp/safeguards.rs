//! The arguments and policy keys that keep messages from being lost, and the warnings where they cannot.

use serde_json::{Value, json};
use tidemill_amqp_wire::{Table, methods::*};
use tidemill_broker::BrokerConfig;
use tidemill_types::{
    ErrorCode, Replication, TopicName,
    policy::{HostAction, HostChange},
};
use tokio::runtime::Runtime;

use crate::{
    client::*,
    harness::*,
    management::{GUEST, get, import, request},
};

fn quorum() -> Table {
    Table::default().with("x-queue-type", "quorum")
}

fn send(node: &Node, line: &str, body: &Value) -> u16 {
    request(node, line, GUEST, &body.to_string()).0
}

fn warnings(node: &Node, queue: &str) -> String {
    get(node, &format!("/api/queues/%2F/{queue}?disable_stats=true"))["tidemill_warnings"].to_string()
}

/// Publishes a message to `queue`, and rejects it.
fn reject_one(client: &mut Client, queue: &str) {
    client.fill(queue, &[queue]);
    let delivery_tag = client.get(queue).split(' ').next().unwrap().parse().unwrap();
    client.send(BasicReject { delivery_tag, requeue: false });
    assert_eq!(client.count(queue), 0);
}

#[test]
fn a_dead_letter_without_a_route_waits_for_one_only_with_at_least_once() {
    let (cluster, node) = start();
    let mut client = node.connect();
    let policy =
        json!({ "pattern": "^by-policy$", "definition": { "dead-letter-strategy": "at-least-once" } });
    assert_eq!(send(&node, "PUT /api/policies/%2F/safe", &policy), 201);
    let plain = quorum().with("x-dead-letter-exchange", "dead");
    let safe = plain.clone().with("x-dead-letter-strategy", "at-least-once");
    let limited = safe.clone().with("x-max-length", 9_i32);
    let queues = [
        ("by-argument", limited.clone().with("x-overflow", "reject-publish")),
        ("by-policy", plain.clone()),
        ("drop-head", limited),
        ("plain", plain),
    ];
    for (name, arguments) in queues {
        client.ok(queue_with(name, arguments));
        reject_one(&mut client, name);
    }
    assert_eq!(warnings(&node, "by-argument"), "null");
    assert!(warnings(&node, "drop-head").contains("overflow must be reject-publish"));
    let dropped = |name: &str| {
        cluster.run(node.core.queues().admin().describe_queue(&node.ctx, name)).unwrap().1.dropped
    };
    eventually("the other queues drop theirs", || dropped("drop-head") + dropped("plain") == 2);

    // The exchange exists for a while without a binding.
    client.ok(exchange("dead", "fanout"));
    client.ok(queue("letters"));
    client.ok(binding("dead", "letters", ""));
    eventually("the dead letters", || client.count("letters") == 2);
    let letters = client.drain("letters");
    assert!(["by-argument by-policy", "by-policy by-argument"].contains(&letters.as_str()), "{letters}");
    assert_eq!(dropped("by-argument") + dropped("by-policy"), 0);
}

#[test]
fn a_queue_gets_the_replicas_that_it_asks_for_as_far_as_there_are_bookies() {
    let mut cluster = Cluster::start(Runtime::new().unwrap());
    cluster.add_bookies(3);
    let node = cluster.broker_with(BrokerConfig { max_copies: None, ..cluster.config("a") });
    let mut client = node.connect();
    client.ok(queue_with("earlier", quorum()));
    client.fill("earlier", &["kept"]);
    client.ok(queue("mirrored"));
    let policy = json!({ "pattern": "^mirrored$", "definition": { "ha-mode": "exactly", "ha-params": 4 } });
    assert_eq!(send(&node, "PUT /api/policies/%2F/mirrors", &policy), 201);
    let policy = json!({ "pattern": "^(earlier|later)$", "definition": { "target-group-size": 4 } });
    assert_eq!(send(&node, "PUT /api/policies/%2F/wide", &policy), 201);
    let stream = Table::default().with("x-queue-type", "stream").with("x-initial-cluster-size", 4_i32);
    for (name, arguments) in [
        ("later", quorum()),
        ("one", quorum().with("x-quorum-initial-group-size", 1_i32)),
        ("five", quorum().with("x-quorum-initial-group-size", 5_i32)),
        ("stream", stream),
    ] {
        client.ok(queue_with(name, arguments));
    }
    let replication = |name: &str| {
        let names = [TopicName::new(name).unwrap()];
        let topics = cluster.run(node.core.admin().current_topics(&node.ctx, &names)).unwrap();
        let Replication { copies, ack_quorum } = topics[0].0.config.replication;
        (copies, ack_quorum)
    };
    assert_eq!(["mirrored", "one"].map(replication), [(3, 2); 2]);
    assert_eq!(["earlier", "later", "five", "stream"].map(replication), [(4, 3); 4]);
    assert_eq!(client.drain("earlier"), "kept");
    client.fill("five", &["a"]);
    assert_eq!(client.drain("five"), "a");
    assert_eq!(["earlier", "later", "one", "stream"].map(|name| warnings(&node, name)), ["null"; 4]);
    assert!(warnings(&node, "mirrored").contains("asks for 4 replicas and has 3"));
    assert!(warnings(&node, "five").contains("asks for 5 replicas and has 4"));

    client.ok(QueueDeclare { durable: false, auto_delete: true, ..queue_with("memory", quorum()) });
    assert!(warnings(&node, "memory").contains("not replicated"));
}

#[test]
fn a_protected_virtual_host_is_deleted_only_after_a_request_lifts_the_protection() {
    let (cluster, node) = start();
    let file = json!({
        "vhosts": [{ "name": "bank", "metadata": { "tags": ["eu"], "protected_from_deletion": true } }],
        "queues": [{ "vhost": "bank", "name": "payments" }],
    });
    import(&node, "/api/definitions", &file);
    let mut host = get(&node, "/api/vhosts/bank");
    assert_eq!((&host["protected_from_deletion"], &host["tags"]), (&json!(true), &json!(["eu"])));
    import(&node, "/api/definitions", &json!({ "vhosts": [{ "name": "bank" }] }));
    assert_eq!(send(&node, "PUT /api/vhosts/bank", &json!({ "description": "new" })), 204);
    assert_eq!(request(&node, "DELETE /api/vhosts/bank", GUEST, "").0, 412);
    // This is what `tidemill vhost delete` does.
    let deletion = HostChange::new("bank", HostAction::Delete { with_operator_policies: false });
    let refusal = cluster.run(node.core.policies().change(&node.ctx, deletion, false)).unwrap_err();
    assert_eq!(refusal.code(), ErrorCode::WrongState, "{refusal}");
    assert_eq!(get(&node, "/api/queues/bank/payments")["name"], "payments");
    assert_eq!(get(&node, "/api/definitions/bank")["metadata"]["protected_from_deletion"], true);

    assert_eq!(send(&node, "PUT /api/vhosts/bank", &json!({ "protected_from_deletion": 1 })), 400);
    host["protected_from_deletion"] = false.into();
    assert_eq!(send(&node, "PUT /api/vhosts/bank", &host), 204);
    assert_eq!(request(&node, "DELETE /api/vhosts/bank", GUEST, "").0, 204);
}
