//! An import of definitions deletes no message by applying a part of its rules, and has a dry run.

use serde_json::{Value, json};
use tidemill_amqp_wire::{Table, methods::*};

use crate::{
    client::*,
    harness::*,
    management::{GUEST, get, import, request, rows},
};

const PATH: &str = "/api/definitions/shop";
const DRY_RUN: &str = "/api/definitions/shop?dry_run=true";

fn policy(name: &str, pattern: &str, priority: i8, definition: Value) -> Value {
    let mut policy = json!({ "name": name, "pattern": pattern, "priority": priority });
    policy["definition"] = definition;
    policy
}

fn bound(source: &str, kind: &str, destination: &str) -> Value {
    json!({ "source": source, "destination": destination, "destination_type": kind })
}

fn stored_policies(node: &Node) -> Vec<String> {
    rows(&get(node, "/api/policies"), &["name", "pattern"])
}

fn reasons(report: &Value, list: &str) -> Vec<String> {
    rows(&report[list], &["name", "reason"])
}

/// A client of the virtual host `shop`, whose queue `orders` holds `a`, `b` and `c`.
fn shop(node: &Node) -> Client {
    let mut client = Client::connect(node.address, "shop");
    client.ok(queue("orders"));
    client.fill("orders", &["a", "b", "c"]);
    eventually("the messages", || client.count("orders") == 3);
    client
}

#[test]
fn a_refused_policy_keeps_out_the_limits_that_it_would_hide() {
    let (_cluster, node) = start();
    let mut client = shop(&node);
    let policies = [
        policy("scratch", "^tmp", 9, json!({ "message-ttl": 1 })),
        policy("keep", "(", 5, json!({ "max-length": 100 })),
        policy("clean-up", ".*", 0, json!({ "message-ttl": 0 })),
    ];
    let report = import(&node, PATH, &json!({ "policies": policies }));
    let skipped = reasons(&report, "skipped");
    assert_eq!(skipped[0], "clean-up not imported: it could delete messages without policy 'keep'");
    assert!(skipped[1].starts_with("keep not imported: pattern"), "{skipped:?}");
    assert_eq!(stored_policies(&node), ["scratch ^tmp"]);

    // Without its valid key, this policy would drop what it is meant to refuse.
    let broken = policy("bounded", "^orders", 0, json!({ "max-length": 3, "overflow": "reject" }));
    import(&node, PATH, &json!({ "policies": [broken] }));
    assert_eq!(stored_policies(&node), ["scratch ^tmp"]);
    client.fill("orders", &["d"]);
    assert_eq!(client.drain("orders"), "a b c d");
}

#[test]
fn policies_change_together() {
    let (_cluster, node) = start();
    let mut client = shop(&node);
    let keep = |name: &str, pattern: &str| policy(name, pattern, 5, json!({ "max-length": 100 }));
    let tight = policy("tight", ".*", 0, json!({ "max-length": 1 }));
    import(&node, PATH, &json!({ "policies": [tight, keep("a", "^orders"), keep("b", "^mail")] }));
    client.ok(queue("mail"));
    client.fill("mail", &["x", "y"]);
    eventually("the messages", || client.count("mail") == 2);

    // Either change alone uncovers the tight limit for one of the queues.
    let report = import(&node, PATH, &json!({ "policies": [keep("a", "^mail"), keep("b", "(")] }));
    assert_eq!(reasons(&report, "skipped").len(), 2, "{report}");
    let report = import(&node, PATH, &json!({ "policies": [keep("a", "^mail")] }));
    assert!(reasons(&report, "skipped")[0].contains("the 3 messages in queue 'orders'"), "{report}");
    let report = import(&node, PATH, &json!({ "policies": [keep("a", "^mail"), keep("b", "^orders")] }));
    assert_eq!([&report["skipped"], &report["at_risk"]], [&json!([]); 2]);
    assert_eq!(stored_policies(&node), ["a ^mail", "b ^orders", "tight .*"]);
    assert_eq!([client.drain("orders"), client.drain("mail")], ["a b c", "x y"]);
}

#[test]
fn a_limit_takes_effect_only_when_its_dead_letters_have_a_destination() {
    let (_cluster, node) = start();
    let mut client = shop(&node);
    let policies =
        [policy("bounded", "^orders$", 0, json!({ "max-length": 1, "dead-letter-exchange": "dead" }))];
    let file = |kind: &str| {
        json!({
            "policies": policies,
            "exchanges": [{ "name": "dead", "type": "fanout" }, { "name": "sorter", "type": kind }],
            "queues": [{ "name": "parked" }],
            "bindings": [bound("dead", "exchange", "sorter"), bound("sorter", "queue", "parked")],
        })
    };
    for (file, reason) in [
        (json!({ "policies": policies }), "whose dead letters have no destination"),
        (
            file("x-modulus-hash"),
            "dead-letter exchange 'dead' or something that it routes to was not imported",
        ),
    ] {
        let report = import(&node, PATH, &file);
        assert!(reasons(&report, "skipped").last().unwrap().contains(reason), "{report}");
        assert!(stored_policies(&node).is_empty());
    }
    let report = import(&node, PATH, &file("fanout"));
    assert_eq!(
        reasons(&report, "at_risk"),
        ["orders it gets a stricter max-length, so some of its 3 messages become dead letters at once"]
    );
    eventually("the dead letters", || client.count("parked") == 2);
    assert_eq!([client.drain("parked"), client.drain("orders")], ["a b", "c"]);
}

#[test]
fn a_dry_run_changes_nothing_and_reports_what_the_import_then_does() {
    let (_cluster, node) = start();
    let mut client = shop(&node);
    client.ok(exchange("taken", "direct"));
    client.ok(queue_with("log", Table::default().with("x-queue-type", "stream")));
    client.ok(QueueDeclare { durable: false, auto_delete: true, ..queue("updates") });
    client.fill("updates", &["1", "2"]);
    eventually("the messages", || client.count("updates") == 2);
    import(&node, PATH, &json!({ "policies": [policy("aging", "^nothing", 0, json!({ "expires": 9 }))] }));
    let file = json!({
        "metadata": { "default_queue_type": "quorum" },
        "policies": [
            policy("aging", "^orders", 0, json!({ "message-ttl": 600_000 })),
            policy("recent", "^log", 1, json!({ "max-age": "1D" })),
            policy("latest", "^updates", 1, json!({ "max-length": 1 })),
            policy("odd", "(", -1, json!({ "max-length": 1 })),
        ],
        "exchanges": [
            { "name": "events", "type": "topic" },
            { "name": "taken", "type": "fanout" },
            { "name": "spread", "type": "x-consistent-hash" },
        ],
        "queues": [
            { "name": "orders", "arguments": { "x-queue-type": "classic" } },
            { "name": "jobs", "type": "quorum" },
            { "name": "history", "type": "stream" },
            { "name": "bad", "arguments": { "x-max-length": -1 } },
        ],
        "bindings": [
            bound("events", "queue", "jobs"),
            bound("amq.topic", "queue", "history"),
            bound("events", "queue", "bad"),
            bound("missing", "queue", "jobs"),
            bound("spread", "queue", "jobs"),
        ],
    });
    let before = get(&node, "/api/definitions");
    assert_eq!(request(&node, &format!("POST {PATH}?dry-run=true"), GUEST, &file.to_string()).0, 400);
    let mut planned = import(&node, DRY_RUN, &file);
    assert_eq!(get(&node, "/api/definitions"), before);
    assert_eq!(client.count("updates"), 2);
    assert_eq!(
        rows(&planned["would_create"], &["kind", "name"]),
        [
            "exchange events",
            "exchange spread",
            "queue jobs",
            "queue history",
            "policy latest",
            "policy recent",
            "binding events to queue jobs with key ''",
            "binding amq.topic to queue history with key ''",
        ]
    );
    assert_eq!(
        reasons(&planned, "at_risk"),
        [
            "log it gets a stricter max-age, so the messages beyond that are deleted",
            "updates it gets a stricter max-length, so some of its 2 messages are dropped at once",
        ]
    );

    let mut done = import(&node, PATH, &file);
    assert_eq!([&planned["dry_run"], &done["dry_run"]], [true, false]);
    for report in [&mut planned, &mut done] {
        // The quorum words some refusals differently.
        report["skipped"] = rows(&report["skipped"], &["kind", "name"]).into();
        report["dry_run"] = Value::Null;
        report["would_create"] = Value::Null;
    }
    assert_eq!(planned, done);
    assert_eq!(done["skipped"].as_array().unwrap().len(), 7, "{done}");
}

#[test]
fn an_export_keeps_a_policy_that_only_hides_another() {
    let (_cluster, node) = start();
    let federated = policy("keep", "^orders", 1, json!({ "federation-upstream-set": "all" }));
    import(
        &node,
        PATH,
        &json!({ "policies": [federated, policy("ttl", ".*", 0, json!({ "message-ttl": 1 }))] }),
    );
    import(&node, "/api/definitions/copy", &get(&node, PATH));
    assert_eq!(rows(&get(&node, "/api/policies/copy"), &["name"]), ["keep", "ttl"]);
}

/// Imports `file` after a dry run, and returns what both have skipped.
fn skipped_by_both(node: &Node, vhost: &str, file: &Value) -> Vec<String> {
    let planned = import(node, &format!("/api/definitions/{vhost}?dry_run=true"), file);
    let done = import(node, &format!("/api/definitions/{vhost}"), file);
    let names = |report: &Value| rows(&report["skipped"], &["kind", "name"]);
    assert_eq!(names(&planned), names(&done));
    assert_eq!(planned["at_risk"], done["at_risk"]);
    reasons(&done, "skipped")
}

fn queue_names(node: &Node, vhost: &str) -> Vec<String> {
    rows(&get(node, &format!("/api/queues/{vhost}?disable_stats=true")), &["name"])
}

#[test]
fn a_new_queue_with_a_limit_needs_its_dead_letter_route() {
    let (_cluster, node) = start();
    let expiring = |name: &str, exchange: &str| json!({ "name": name, "arguments": { "x-message-ttl": 1, "x-dead-letter-exchange": exchange } });
    let file = json!({
        "exchanges": [{ "name": "odd", "type": "x-modulus-hash" }, { "name": "next", "type": "fanout" }],
        "queues": [
            expiring("first", "next"),
            expiring("second", "odd"),
            // RabbitMQ drops these dead letters too.
            expiring("careless", "absent"),
            { "name": "unlimited", "arguments": { "x-dead-letter-exchange": "odd" } },
        ],
        "bindings": [bound("next", "queue", "second"), bound("amq.topic", "queue", "first")],
    });
    let skipped = skipped_by_both(&node, "shop", &file);
    let expected = [
        "odd not imported",
        "first not imported: its limit could delete messages: dead-letter exchange 'next'",
        "second not imported: its limit could delete messages: dead-letter exchange 'odd'",
        "next to queue second with key '' not imported",
        "amq.topic to queue first with key '' not imported",
    ];
    assert_eq!(skipped.len(), expected.len(), "{skipped:#?}");
    assert!(skipped.iter().zip(expected).all(|(row, start)| row.starts_with(start)), "{skipped:#?}");
    assert_eq!(queue_names(&node, "shop"), ["careless", "unlimited"]);
    assert_eq!(rows(&import(&node, PATH, &file)["at_risk"], &["name"]), ["unlimited"]);
}

#[test]
fn a_new_queue_with_a_limit_needs_the_policy_that_keeps_its_messages() {
    let (_cluster, node) = start();
    let file = |pattern: &str, definition: Value| {
        json!({
            "policies": [policy("keep", pattern, 0, definition)],
            "exchanges": [{ "name": "dead", "type": "fanout" }],
            "queues": [
                { "name": "parked" },
                { "name": "aging", "arguments": { "x-message-ttl": 1 } },
                { "name": "bounded", "arguments": { "x-max-length": 1 } },
            ],
            "bindings": [bound("dead", "queue", "parked")],
        })
    };
    let dead_letters = json!({ "dead-letter-exchange": "dead" });
    let skipped = skipped_by_both(&node, "shop", &file("(", dead_letters.clone()));
    assert!(skipped[0].contains("policy 'keep', which may set its dead-letter-exchange"), "{skipped:?}");
    assert_eq!(queue_names(&node, "shop"), ["parked"]);
    skipped_by_both(&node, "full", &file("(", json!({ "overflow": "reject-publish" })));
    assert_eq!(queue_names(&node, "full"), ["aging", "parked"]);

    assert!(skipped_by_both(&node, "shop", &file("^(aging|bounded)$", dead_letters)).is_empty());
    assert_eq!(queue_names(&node, "shop"), ["aging", "bounded", "parked"]);
}

#[test]
fn a_limit_policy_needs_the_dead_letter_routes_of_its_queues() {
    let (_cluster, node) = start();
    let mut file = json!({
        "policies": [
            policy("other", "^mail", 1, json!({ "message-ttl": 1 })),
            policy("ttl", ".*", 0, json!({ "message-ttl": 1 })),
        ],
        "exchanges": [{ "name": "odd", "type": "x-modulus-hash" }],
        "queues": [{ "name": "orders", "arguments": { "x-dead-letter-exchange": "odd" } }],
    });
    // The second file does not have the queue, which exists by then.
    for _ in 0..2 {
        let skipped = skipped_by_both(&node, "shop", &file);
        let reason = "ttl not imported: its limit could delete messages in queue 'orders'";
        assert!(skipped[1].starts_with(reason), "{skipped:?}");
        assert_eq!(stored_policies(&node), ["other ^mail"]);
        assert_eq!(queue_names(&node, "shop"), ["orders"]);
        file["queues"] = json!([]);
    }
}
