//! Changes that destroy nothing but need attention, and how a plan presents its findings.

use serde_json::{Value, json};

use super::{check, cluster, effects, find, object, plan, topic, tree};
use crate::{
    command::compare,
    finding::{Effect::*, Findings, Level},
    markdown, report,
    tree::Tree,
};

fn with_bookies(replicas: u32) -> Value {
    cluster(json!({"bookiePools": [{"name": "hot", "replicas": replicas, "storage": {"size": "5Gi"}}]}))
}

#[test]
fn an_empty_base_is_a_warning_in_every_format() {
    let dir = tempfile::tempdir().unwrap();
    let new = [topic("data/a", json!({}))];
    let findings = compare(Tree::read(&[dir.path().to_owned()]).unwrap(), tree(&new), "default", None);
    assert_eq!(effects(&findings), [EmptyBase, Created]);
    assert!(report::text(&findings).contains("\nThe base is empty"));
    assert!(markdown::document(&findings).contains("\n**The base is empty"));
    assert_eq!(report::json(&findings)["findings"][0]["effect"], "EmptyBase");
    assert_eq!(effects(&compare(Tree::read(&[]).unwrap(), tree(&new), "default", None)), [Created]);
}

#[test]
fn a_read_error_is_a_refused_plan() {
    let dir = tempfile::tempdir().unwrap();
    let findings = Findings::of_error(&Tree::read(&[dir.path().join("missing")]).unwrap_err());
    assert_eq!(report::json(&findings)["result"], "refused");
    assert!(markdown::document(&findings).contains("missing"));
}

#[test]
fn changes_that_stop_clients() {
    let stopped = [cluster(json!({"brokers": {"replicas": 0}}))];
    check(&[cluster(json!({}))], &stopped, &[PodsRemoved, ClientsStop]);
    check(&stopped, &stopped, &[]);

    let read_only = [topic("data/a", json!({"readOnly": true}))];
    check(&[topic("data/a", json!({}))], &read_only, &[ClientsStop]);
    check(&read_only, &read_only, &[]);
}

#[test]
fn topics_need_enough_bookies() {
    let all = |bookies: u32, copies: u32, ack_quorum: u32| {
        let replication = json!({"replication": {"copies": copies, "ackQuorum": ack_quorum}});
        [with_bookies(bookies), topic("data/a", replication)]
    };
    check(&all(3, 3, 2), &all(3, 5, 4), &[ClientsStop]);
    check(&all(3, 3, 2), &all(3, 5, 3), &[Advice]);
    check(&all(3, 3, 2), &all(2, 3, 2), &[PodsRemoved, Waits]);
    check(&all(4, 3, 2), &all(3, 3, 2), &[PodsRemoved]);
    check(&all(1, 3, 2), &all(1, 3, 2), &[]);

    let mut single = [with_bookies(1), topic("data/a", json!({}))];
    check(&[], &single, &[Created, PodsAdded, Created]);
    single[0]["spec"]["config"] = json!({"broker.max-copies": "3"});
    check(&[], &single, &[ClientsStop, ClientsStop, Created, PodsAdded, Created]);
}

#[test]
fn an_unknown_cluster_is_named_if_the_manifests_have_others() {
    let mut stray = topic("shop/a", json!({}));
    stray["spec"]["clusterRef"] = json!({"name": "main"});
    let new = [cluster(json!({})), stray];
    let findings = plan(&new[..1], &new);
    let unknown = find(&findings, UnknownReference);
    assert!(unknown.message.contains("Cluster shop/main"), "{unknown:?}");
    assert_eq!(unknown.details, ["The manifests have Cluster data/main."]);
    check(&new, &new, &[]);
    check(&[], &new[1..], &[Created]);
}

#[test]
fn undeclared_topics_and_subjects() {
    let reading = |name: &str| {
        [topic("data/a", json!({})), object("ConsumerGroup", "data/g", json!({"topics": [name]}))]
    };
    check(&reading("a"), &reading("b"), &[UnknownReference]);
    check(&reading("b"), &reading("b"), &[]);
    check(&reading("b"), &reading("a"), &[]);

    let base = [topic("data/a", json!({}))];
    let new = [
        topic("data/a", json!({"schema": {"value": {"validation": "Payload"}}})),
        object("Schema", "data/a-value", json!({"type": "Avro", "definition": "\"int\""})),
    ];
    check(&base, &new[..1], &[UnknownReference]);
    check(&new[..1], &new[..1], &[]);
    check(&base, &new, &[Created]);
}

#[test]
fn a_renamed_group_starts_over_without_its_name() {
    let group = |id: &str, spec: Value| [object("ConsumerGroup", id, spec)];
    let base = group("data/g", json!({"topics": ["t"]}));
    check(&base, &group("data/h", json!({"topics": ["t"]})), &[Advice, Created, Retained]);
    check(&base, &group("data/h", json!({"topics": ["t"], "groupName": "g"})), &[HandedOver]);
    check(&base, &group("data/h", json!({"topics": ["u"]})), &[Created, Retained]);
}

#[test]
fn removed_backups_and_storage() {
    let other =
        |kind: &str, name: &str| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}});
    let base = [
        cluster(json!({"backups": {"schedule": "0 * * * *", "claimName": "copies"}})),
        other("PersistentVolumeClaim", "copies"),
        other("Namespace", "data"),
        other("Namespace", "shop"),
    ];
    check(&base, &base[..3], &[]);
    check(&base, &base[..2], &[StorageRemoved]);
    assert_eq!(plan(&base, &base[..2]).worst(), Level::Destructive);
    check(&base, &base[..1], &[StorageRemoved, StorageRemoved]);
    assert!(report::text(&plan(&base, &base[..1])).contains("tidemill.dev/allow-deletion=true"));
    assert!(find(&plan(&base[..1], &[cluster(json!({}))]), Advice).message.contains("backups"));
}

#[test]
fn a_destructive_edit_is_not_listed_as_safe() {
    let keep = |time: &str| [topic("data/a", json!({"retention": {"time": time}}))];
    let findings = plan(&keep("7d"), &keep("1d"));
    for document in [report::text(&findings), markdown::document(&findings)] {
        assert!(
            document.matches("7d -> 1d").count() == 1 && !document.contains("Safe changes"),
            "{document}"
        );
    }
}

#[test]
fn an_unknown_key_names_the_command_of_its_role() {
    let document = markdown::document(&plan(&[], &[cluster(json!({"config": {"broker.roll-byte": "1"}}))]));
    assert!(document.contains("unknown key: `tidemill broker --help` lists"), "{document}");
}

#[test]
fn the_first_queue_of_a_topic_that_deletes_on_ack_deletes_what_it_skips() {
    let jobs = topic("data/jobs", json!({"deleteOnAck": true, "retention": {"time": "Unlimited"}}));
    let queue = |id: &str, start: &str| {
        object("ConsumerGroup", id, json!({"mode": "Queue", "topics": ["jobs"], "startAt": start}))
    };
    let (early, late) = (queue("data/early", "earliest"), queue("data/late", "latest"));
    let base = [jobs.clone()];
    check(&base, &[jobs.clone(), late.clone()], &[RecordsDeleted, Created]);
    check(&base, &[jobs.clone(), early.clone()], &[Created]);
    check(&[jobs.clone(), early.clone()], &[jobs, early, late], &[Created]);
}
