//! What each kind of change is predicted to do.

use serde_json::{Value, json};

use super::{check, cluster, effects, find, object, plan, topic};
use crate::{
    finding::Effect::{self, *},
    markdown, report,
};

/// Checks edits of one object, each given as the old spec, the new spec and the effects.
#[track_caller]
fn check_edits(make: impl Fn(Value) -> Value, edits: Vec<(Value, Value, Vec<Effect>)>) {
    for (old, new, expected) in edits {
        check(&[make(old)], &[make(new)], &expected);
    }
}

#[test]
fn another_spelling_of_the_same_objects_changes_nothing() {
    let base = [cluster(json!({})), topic("data/a", json!({}))];
    let new = [
        topic("data/a", json!({"partitions": 1, "retention": null})),
        cluster(json!({"brokers": {"replicas": 3}})),
    ];
    assert_eq!(
        report::text(&plan(&base, &new)),
        "Nothing changes. Tidemill objects: 2. Other documents: 0.\n"
    );
}

#[test]
fn only_the_pods_whose_template_changes_restart() {
    let pods =
        |set: &str, count: i32| -> Vec<String> { (0..count).map(|i| format!("main-{set}-{i}")).collect() };
    let others = [pods("bookie-hot", 3), pods("broker", 3)].concat();
    let all = [pods("meta", 3), others.clone()].concat();
    let listeners = json!([{"name": "kafka", "port": 9092, "protocol": "Kafka"}]);
    for (spec, expected) in [
        (json!({"config": {"broker.roll-bytes": "2MiB"}}), pods("broker", 3)),
        (json!({"config": {"bookie.gc-pass-ms": "1000"}}), pods("bookie-hot", 3)),
        (json!({"listeners": listeners, "brokers": {"replicas": 2}}), pods("broker", 2)),
        (json!({"meta": {"replicas": 5}}), others),
        (json!({"version": "9.9.9"}), all),
        (json!({"brokers": {"replicas": 5}, "topicDefaults": {"copies": 3}}), Vec::new()),
        (json!({"bookiePools": [{"name": "hot", "replicas": 4, "storage": {"size": "9Gi"}}]}), Vec::new()),
    ] {
        let findings = plan(&[cluster(json!({}))], &[cluster(spec)]);
        let restarts = findings.all.iter().filter(|finding| finding.effect == PodsRestart);
        let restarted: Vec<String> = restarts.flat_map(|finding| finding.pods.clone()).collect();
        assert_eq!(restarted, expected, "{}", report::text(&findings));
        assert_eq!(report::json(&findings)["result"], "safe", "{}", report::text(&findings));
    }
}

#[test]
fn edits_of_a_cluster() {
    let pool = |name: &str, size: &str| json!({"bookiePools": [{"name": name, "storage": {"size": size}}]});
    let bucket =
        |name: &str| json!({"offload": {"bucket": name, "credentials": {"secretRef": {"name": "s3"}}}});
    let ttl = |ms: u32| {
        let policy = json!({"name": "p", "pattern": "^jobs", "definition": {"message-ttl": ms}});
        json!({"virtualHosts": [{"name": "shop", "policies": [policy]}]})
    };
    let delegate =
        |grant: &str| json!({"security": {"delegations": [{"namespace": "shop", "grants": [grant]}]}});
    let kafka = json!({"listeners": [{"name": "kafka", "port": 9092, "protocol": "Kafka"}]});
    check_edits(
        cluster,
        vec![
            (json!({"version": "9.9.9"}), json!({}), vec![]),
            (pool("a", "5Gi"), pool("b", "5Gi"), vec![PodsRemoved, PodsAdded]),
            (pool("a", "5Gi"), pool("a", "1Gi"), vec![Invalid]),
            (json!({}), json!({"config": {"broker.roll-byte": "1"}}), vec![Invalid]),
            (json!({}), json!({"config": {"broker.retention-ms": "1h"}}), vec![RecordsDeleted, PodsRestart]),
            (kafka, json!({}), vec![AccessLost, PodsRestart]),
            (delegate("read:topic:a*"), delegate("read:topic:a"), vec![AccessLost]),
            (delegate("read:topic:a"), delegate("all:topic:a*"), vec![]),
            (ttl(5_000), ttl(1_000), vec![RecordsDeleted]),
            (ttl(1_000), ttl(5_000), vec![]),
        ],
    );
    for new in [bucket("two"), json!({})] {
        assert_eq!(report::json(&plan(&[cluster(bucket("one"))], &[cluster(new)]))["result"], "refused");
    }
    check(
        &[cluster(json!({})), topic("data/a", json!({}))],
        &[topic("data/a", json!({}))],
        &[ClusterDeleted, Waits],
    );
}

#[test]
fn edits_of_a_policy() {
    let with = |definition: Value| {
        let policy = json!({"name": "p", "pattern": "^jobs", "definition": definition});
        json!({"virtualHosts": [{"name": "shop", "policies": [policy]}]})
    };
    let (none, dead) =
        (json!({"virtualHosts": [{"name": "shop"}]}), with(json!({"dead-letter-exchange": "dead"})));
    let rejecting = with(json!({"max-length": 5, "overflow": "reject-publish"}));
    check_edits(
        cluster,
        vec![
            (none.clone(), rejecting.clone(), vec![]),
            (rejecting, with(json!({"max-length": 5})), vec![RecordsDeleted]),
            (none.clone(), dead.clone(), vec![]),
            (dead, none.clone(), vec![RecordsDeleted]),
            (none.clone(), with(json!({"expires": 1000})), vec![RecordsDeleted]),
            (with(json!({"expires": 1000})), none, vec![]),
            (with(json!({"max-age": "7D"})), with(json!({"max-age": "1h"})), vec![RecordsDeleted]),
            (with(json!({"max-age": "7D"})), with(json!({"max-age": "1M"})), vec![]),
            (with(json!({"max-age": "7D"})), json!({}), vec![UnknownDeletion]),
            (with(json!({"delivery-limit": 100})), json!({}), vec![RecordsDeleted]),
            (with(json!({"dead-letter-strategy": "at-least-once"})), json!({}), vec![RecordsDeleted]),
            (with(json!({"alternate-exchange": "rest"})), json!({}), vec![BindingsRemoved]),
            (json!({}), with(json!({"target-group-size": 5})), vec![]),
        ],
    );
}

#[test]
fn a_policy_is_compared_with_the_one_that_it_replaces() {
    let policy = |name: &str, pattern: &str, priority: i32, definition: &Value| json!({"name": name, "pattern": pattern, "priority": priority, "definition": definition});
    let host = |policies: &[&Value]| json!({"virtualHosts": [{"name": "shop", "policies": policies}]});
    let (week, month) = (json!({"max-age": "7D"}), json!({"max-age": "1M"}));
    let (all, logs) = (policy("all", ".*", 0, &week), policy("logs", "^logs", 1, &month));
    let dead = json!({"dead-letter-exchange": "dead"});
    let jobs = policy("jobs", "^jobs", 0, &dead);
    let timeout = |pattern: &str| policy("slow", pattern, 5, &json!({"consumer-timeout": 1000}));
    let ttl = |pattern: &str| policy("ttl", pattern, 0, &json!({"message-ttl": 1000}));
    check_edits(
        cluster,
        vec![
            (host(&[&all]), host(&[&all, &logs]), vec![]),
            (host(&[&all]), host(&[&policy("renamed", ".*", 9, &month)]), vec![]),
            (host(&[&all, &logs]), host(&[&all]), vec![RecordsDeleted]),
            (host(&[&all, &logs]), host(&[&policy("all", ".*", 2, &week), &logs]), vec![RecordsDeleted]),
            (host(&[&jobs]), host(&[&jobs, &timeout("^jobs-eu")]), vec![RecordsDeleted]),
            (host(&[&jobs]), host(&[&jobs, &timeout("^mail")]), vec![]),
            (host(&[&jobs]), host(&[&jobs, &timeout("^mail|jobs")]), vec![RecordsDeleted]),
            (host(&[&jobs]), host(&[&policy("jobs", "^jobs-eu", 0, &dead)]), vec![RecordsDeleted]),
            (host(&[&ttl("^jobs")]), host(&[&ttl("^jobs-eu$")]), vec![]),
            (host(&[&ttl("^jobs")]), host(&[&ttl("^jobs?")]), vec![RecordsDeleted]),
        ],
    );
}

#[test]
fn a_filter_deletes_only_if_it_is_narrower() {
    let keys = |patterns: &[&str]| json!({"mode": "Queue", "filter": {"keys": patterns}});
    check_edits(
        |spec| object("ConsumerGroup", "data/g", spec),
        vec![
            (keys(&["a.b"]), keys(&["a.*"]), vec![]),
            (keys(&["a.eu.#"]), keys(&["a.*.#"]), vec![]),
            (keys(&["a.#"]), keys(&["a", "a.*.#"]), vec![]),
            (keys(&["a.#"]), keys(&["a.*.#"]), vec![RecordsDeleted]),
            (keys(&["a.#"]), keys(&["a", "a.*", "a.*.*"]), vec![RecordsDeleted]),
            (keys(&[]), keys(&["*.#"]), vec![RecordsDeleted]),
        ],
    );
}

#[test]
fn an_object_that_takes_something_over_is_not_safe() {
    let take = |time: &str| [topic("data/a", json!({"adoption": "Take", "retention": {"time": time}}))];
    check(&[], &take("1s"), &[UnknownDeletion, Created]);
    check(&[], &take("Unlimited"), &[Created]);
    check(&take("1s"), &take("1s"), &[]);
    check(&[topic("data/a", json!({"retention": {"time": "1s"}}))], &take("1s"), &[UnknownDeletion]);
    let renamed = topic("data/b", json!({"topicName": "a", "retention": {"time": "1s"}}));
    check(&[renamed], &take("1s"), &[HandedOver]);

    let queue = |spec: Value| [object("ConsumerGroup", "data/g", spec)];
    check(
        &[],
        &queue(json!({"mode": "Queue", "storage": {}, "delivery": {"ttl": "1s"}})),
        &[Advice, Created],
    );
    check(&[], &queue(json!({"mode": "Queue", "topics": ["t"]})), &[UnknownReference, Created]);
}

#[test]
fn edits_of_a_topic() {
    let lag = |ms: &str| json!({"cleanupPolicy": "Compact", "config": {"min.compaction.lag.ms": ms}});
    let keep = |time: &str| json!({"retention": {"time": time}});
    check_edits(
        |spec| topic("data/a", spec),
        vec![
            (keep("7d"), keep("1d"), vec![RecordsDeleted]),
            (keep("Unlimited"), keep("52w"), vec![RecordsDeleted]),
            (keep("1d"), keep("Unlimited"), vec![]),
            (keep("7d"), keep("168h"), vec![]),
            (keep("30d"), json!({}), vec![RecordsDeleted]),
            (keep("1d"), json!({}), vec![UnknownDeletion]),
            (json!({}), keep("30d"), vec![UnknownDeletion]),
            (json!({}), keep("Unlimited"), vec![]),
            (json!({"cleanupPolicy": "Compact"}), keep("Unlimited"), vec![]),
            (json!({}), json!({"cleanupPolicy": "Compact"}), vec![RecordsDeleted]),
            (json!({"cleanupPolicy": "Compact"}), json!({}), vec![RecordsDeleted]),
            (json!({}), json!({"deleteOnAck": true}), vec![RecordsDeleted]),
            (lag("5000"), lag("0"), vec![RecordsDeleted]),
            (lag("5000"), json!({"cleanupPolicy": "Compact"}), vec![RecordsDeleted]),
            (lag("0"), lag("5000"), vec![]),
            (keep("7d"), json!({"retention": {"time": "1d"}, "paused": true}), vec![RecordsDeleted, Waits]),
            (json!({"partitions": 4}), json!({"partitions": 6}), vec![KeysMove]),
            (json!({"partitions": 4}), json!({"partitions": 2}), vec![Invalid]),
            (json!({}), json!({"topicName": "b"}), vec![Invalid]),
            (json!({"partitions": "many"}), json!({}), vec![UnknownDeletion, Created]),
        ],
    );
    for config in [json!({"roll.byte": "1"}), json!({"roll.bytes": "1"})] {
        let wrong = [topic("data/a", json!({"config": config}))];
        assert_eq!(report::json(&plan(&wrong, &wrong))["result"], "refused", "{config}");
    }
    let findings = plan(&[], &[topic("data/a", keep("7 days"))]);
    assert!(find(&findings, Invalid).message.ends_with("(for kubectl, write \"7d\")"), "{findings:?}");
}

#[test]
fn a_clusters_default_reaches_the_topics_without_a_retention() {
    let all = |time: &str| {
        let own = topic("data/own", json!({"retention": {"time": "30d"}}));
        [cluster(json!({"topicDefaults": {"retentionTime": time}})), own, topic("data/plain", json!({}))]
    };
    let findings = plan(&all("30d"), &all("2d"));
    assert_eq!(effects(&findings), [RecordsDeleted, RecordsDeleted]);
    assert!(find(&findings, RecordsDeleted).message.contains("other folders"), "{findings:?}");
    let deletion = &findings.all[1];
    assert_eq!(deletion.object.as_ref().unwrap().name, "plain");
    assert_eq!(deletion.details, ["retention.ms: 30d -> 2d"]);
}

#[test]
fn moved_keys_name_their_share_and_their_readers() {
    let all = |partitions: u32| {
        [
            topic("data/a", json!({"partitions": partitions})),
            object("ConsumerGroup", "data/g", json!({"topics": ["a"]})),
        ]
    };
    let findings = plan(&all(8), &all(10));
    let moved = find(&findings, KeysMove);
    assert!(moved.message.contains("about 80% of its keys"), "{moved:?}");
    assert_eq!(moved.details, ["ConsumerGroup data/g reads it."]);
}

#[test]
fn a_growth_says_whether_it_keeps_the_order_and_whether_it_may_be_refused() {
    let grown = |spec| find(&plan(&[topic("data/a", json!({}))], &[topic("data/a", spec)]), KeysMove).clone();
    assert!(grown(json!({"partitions": 2})).message.contains("keep each key's order"));
    assert!(grown(json!({"partitions": 2, "unorderedGrowth": true})).message.contains("is unordered"));
    let compacted = grown(json!({"partitions": 2, "cleanupPolicy": "Compact"}));
    assert!(compacted.details[0].contains("tidemill copy"), "{compacted:?}");
}

#[test]
fn a_removal_follows_the_deletion_policy() {
    let schema = json!({"type": "Avro", "definition": "\"int\"", "deletionPolicy": "Delete"});
    for (kind, spec, expected) in [
        ("Topic", json!({}), TopicDeleted),
        ("Topic", json!({"paused": true}), TopicDeleted),
        ("Topic", json!({"deletionPolicy": "Retain"}), Retained),
        ("Topic", json!({"partitions": "many"}), UnknownDeletion),
        ("ConsumerGroup", json!({"topics": ["t"]}), Retained),
        ("ConsumerGroup", json!({"topics": ["t"], "deletionPolicy": "Delete"}), GroupDeleted),
        ("Exchange", json!({}), ExchangeDeleted),
        ("Schema", schema, SubjectDeleted),
        ("Mirror", json!({"source": "old"}), MirrorStopped),
        ("User", json!({}), AccessLost),
    ] {
        check(&[object(kind, "data/a", spec)], &[], &[expected]);
    }
}

#[test]
fn a_move_deletes_nothing_if_the_new_namespace_is_admitted() {
    let security = json!({"delegations": [{"namespace": "shop", "grants": ["manage:topic:*"]}]});
    let open = cluster(json!({"access": {"topicNamespaces": ["shop"]}, "security": security}));
    let base = [open.clone(), topic("data/a", json!({"partitions": 2}))];
    let moved = |id: &str, spec: Value| [open.clone(), topic(id, spec)];
    check(&base, &moved("shop/a", json!({"partitions": 2})), &[HandedOver]);
    check(&base, &moved("data/b", json!({"partitions": 2, "topicName": "a"})), &[HandedOver]);
    check(&base, &moved("data/b", json!({"partitions": 2})), &[TopicDeleted, Created]);
    check(&base, &moved("other/a", json!({"partitions": 2})), &[Rejected, TopicDeleted]);
    check(&base, &moved("shop/a", json!({"partitions": 1})), &[Rejected]);
    let shorter = json!({"partitions": 2, "retention": {"time": "1h"}});
    check(&base, &moved("shop/a", shorter), &[RecordsDeleted, HandedOver]);

    let both = [open.clone(), base[1].clone(), topic("shop/a", json!({"partitions": 2}))];
    check(&base, &both, &[Rejected]);
    check(&both, &moved("shop/a", json!({"partitions": 2})), &[HandedOver]);
}

#[test]
fn edits_of_groups_and_mirrors() {
    let reset = |id: &str| json!({"topics": ["t"], "reset": {"id": id, "to": "latest"}});
    let ttl = |time: &str| json!({"mode": "Queue", "delivery": {"ttl": time}});
    check_edits(
        |spec| object("ConsumerGroup", "data/g", spec),
        vec![
            (reset("1"), reset("1"), vec![]),
            (reset("1"), reset("2"), vec![OffsetsReset]),
            (ttl("1h"), ttl("1m"), vec![RecordsDeleted]),
            (ttl("1m"), ttl("1h"), vec![]),
            (
                json!({"mode": "Queue", "bindings": [{"exchange": "x"}]}),
                json!({"mode": "Queue"}),
                vec![BindingsRemoved],
            ),
        ],
    );
    let resync = |id: &str| json!({"source": "old", "resync": {"id": id, "topics": ["t"]}});
    check_edits(
        |spec| object("Mirror", "data/m", spec),
        vec![
            (resync("1"), resync("1"), vec![]),
            (resync("1"), resync("2"), vec![RecordsDeleted]),
            (
                json!({"source": "old"}),
                json!({"source": "old", "promote": {"topics": ["t"]}}),
                vec![TopicsPromoted],
            ),
        ],
    );
}

#[test]
fn edits_of_a_user() {
    let grants = |all: &[&str]| json!({"grants": all});
    check_edits(
        |spec| object("User", "shop/app", spec),
        vec![
            (grants(&["read:topic:a", "write:topic:a"]), grants(&["read:topic:a"]), vec![AccessLost]),
            (grants(&["read:topic:a"]), grants(&["read:topic:a*"]), vec![AccessGained]),
            (grants(&["read:topic:a*"]), grants(&["read:topic:a*", "deny:read:topic:ab"]), vec![AccessLost]),
            (json!({"serviceAccountName": "a"}), json!({"serviceAccountName": "b"}), vec![AccessLost]),
            (json!({}), json!({"serviceAccountName": "a"}), vec![AccessLost]),
        ],
    );
}

#[test]
fn a_moved_user_keeps_its_access_only_with_its_name() {
    let secure = cluster(json!({"security": {"delegations": [
        {"namespace": "shop", "grants": ["read:topic:a"]},
        {"namespace": "billing", "grants": ["read:topic:a"], "usernames": ["shop.app"]},
    ]}}));
    let with = |id: &str, spec: Value| [secure.clone(), object("User", id, spec)];
    let base = with("shop/app", json!({"grants": ["read:topic:a"]}));
    check(
        &base,
        &with("billing/app", json!({"grants": ["read:topic:a"], "username": "shop.app"})),
        &[HandedOver],
    );
    check(
        &base,
        &with("billing/app", json!({"grants": ["read:topic:a"]})),
        &[AccessLost, Created, AccessGained],
    );
    check(&base, &with("shop/app", json!({"grants": ["read:topic:a", "read:topic:b"]})), &[Rejected]);
}

#[test]
fn schemas_are_compared_with_their_references() {
    let all = |cents: &str, level: &str| {
        let money = format!("syntax = \"proto3\"; message Money {{ {cents} cents = 1; }}");
        let payment = "syntax = \"proto3\"; import \"money.proto\"; message Payment { Money amount = 1; }";
        let references = json!([{"name": "money.proto", "schemaRef": "money"}]);
        [
            object(
                "Schema",
                "data/money",
                json!({"type": "Protobuf", "definition": money, "compatibility": level}),
            ),
            object(
                "Schema",
                "data/payment",
                json!({"type": "Protobuf", "definition": payment, "references": references}),
            ),
        ]
    };
    let base = all("int32", "Backward");
    check(&base, &base, &[]);
    check(&base, &all("string", "Backward"), &[SchemaIncompatible, SchemaIncompatible]);
    check(&base, &all("string", "None"), &[SchemaIncompatible, SchemaBreaksReaders]);
    check(&base, &all("=", "Backward"), &[Rejected, Rejected]);
    check(&base, &base[1..], &[NotChecked, Retained]);
}

#[test]
fn the_text_of_manifests_stays_text() {
    let hostile = "x\u{1b}[2J\n# @all <img src=x>";
    let findings = plan(&[], &[topic("data/a", json!({hostile: 1}))]);
    assert!(find(&findings, Invalid).message.contains(hostile), "{findings:?}");
    assert!(report::text(&findings).contains("x\\u{1b}[2J\\n# @all"));
    assert!(markdown::document(&findings).contains("x\\u{1b}[2J\\n#` `@all` `<img` `src=x>`"));
}

#[test]
fn a_long_plan_fits_into_a_comment_and_keeps_the_worst() {
    let new: Vec<Value> =
        (0..150).map(|i| topic(&format!("data/{}-{i}", "n".repeat(240)), json!({}))).collect();
    let document = markdown::document(&plan(&[topic("data/z", json!({}))], &new));
    assert!(document.len() < 65_536 && document.contains("more findings do not fit"));
    assert!(document.contains("topic z is deleted"));
}
