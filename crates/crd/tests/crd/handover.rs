//! Who receives the claim of a renamed or moved object.

#![expect(clippy::unwrap_used, reason = "helpers of tests, outside of test functions")]

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tidemill_crd::{
    Cluster, ConsumerGroup, Exchange, Mirror, Schema, Topic, User,
    plan::{
        Claim, Declares, Handover, HandoverObserved, handover, inherit_bindings, plan_bindings,
        plan_schema_handover, successor,
    },
};
use tidemill_proto::v1;

const TIME: &str = "2026-01-31T12:00:00Z";

/// The Cluster `data/main`. `shop` and `billing` may manage the names that start with `shop-`, and `other` only its own.
fn cluster() -> Cluster {
    let grants =
        |prefix: &str| ["topic", "group", "exchange", "subject"].map(|kind| format!("all:{kind}:{prefix}-*"));
    let spec = json!({
        "meta": {"replicas": 1, "storage": {"size": "1Gi"}},
        "bookiePools": [{"name": "main", "replicas": 1, "storage": {"size": "1Gi"}}],
        "access": {"topicNamespaces": ["shop", "billing", "other"]},
        "security": {"delegations": [
            {"namespace": "shop", "grants": grants("shop")},
            {"namespace": "billing", "grants": grants("shop"), "usernames": ["shop.app"]},
            {"namespace": "other", "grants": grants("other")},
        ]},
    });
    let mut cluster = Cluster::new("main", serde_json::from_value(spec).unwrap());
    cluster.metadata.namespace = Some("data".to_owned());
    cluster
}

/// An object whose UID is its `key`, NAMESPACE/NAME.
fn object<K: Declares + DeserializeOwned>(key: &str, mut metadata: Value, mut spec: Value) -> K {
    let (namespace, name) = key.split_once('/').unwrap();
    metadata["namespace"] = json!(namespace);
    metadata["name"] = json!(name);
    metadata["uid"] = json!(key);
    spec["clusterRef"] = json!({"name": "main", "namespace": "data"});
    let object =
        json!({"apiVersion": "tidemill.dev/v1alpha1", "kind": K::KIND, "metadata": metadata, "spec": spec});
    serde_json::from_value(object).unwrap()
}

fn topic(key: &str, metadata: Value) -> Topic {
    object(key, metadata, json!({"topicName": "shop-orders"}))
}

fn step<K: Declares>(object: &K, claim: Option<&Claim>, has_begun: bool, declarers: &[&K]) -> Handover {
    handover(object, &HandoverObserved { cluster: &cluster(), claim, has_begun, watched: None, declarers })
}

/// Checks both halves of a handover from `shop/old` to each namespace.
fn moves_only_where_it_is_admitted<K: Declares + DeserializeOwned>(spec: &Value) {
    let old: K = object("shop/old", json!({}), spec.clone());
    let claim = old.own_claim();
    for (key, is_admitted) in [
        ("shop/new", true),
        ("billing/old", true),
        ("data/new", true),
        ("other/new", false),
        ("stranger/new", false),
    ] {
        let new: K = object(key, json!({}), spec.clone());
        let what = format!("{} {key}", K::KIND);
        assert_eq!(successor(&old, Some(&cluster()), [&old, &new]).is_some(), is_admitted, "{what}");
        assert!(successor(&old, None, [&new]).is_some(), "{what}");
        for (has_begun, next) in [(false, Handover::Begin), (true, Handover::Take)] {
            assert_eq!(step(&new, Some(&claim), has_begun, &[&old, &new]), Handover::Wait, "{what}");
            let expected = if is_admitted { next } else { Handover::Wait };
            assert_eq!(step(&new, Some(&claim), has_begun, &[&new]), expected, "{what}");
        }
    }
}

#[test]
fn every_kind_moves_only_to_a_namespace_that_could_have_created_it() {
    moves_only_where_it_is_admitted::<Topic>(&json!({"topicName": "shop-orders"}));
    moves_only_where_it_is_admitted::<ConsumerGroup>(&json!({"groupName": "shop-jobs", "mode": "Queue"}));
    moves_only_where_it_is_admitted::<Exchange>(&json!({"exchangeName": "shop-events"}));
    moves_only_where_it_is_admitted::<Schema>(
        &json!({"subject": "shop-order", "type": "Avro", "definition": "{}"}),
    );
    moves_only_where_it_is_admitted::<User>(&json!({"username": "shop.app"}));
}

#[test]
fn only_a_remaining_object_with_the_same_name_and_cluster_is_a_successor() {
    let old = topic("shop/old", json!({}));
    let mut elsewhere = topic("shop/new", json!({}));
    elsewhere.spec.cluster_ref.namespace = None;
    let deleted = topic("shop/new", json!({"deletionTimestamp": TIME}));
    let different = object("shop/new", json!({}), json!({"topicName": "shop-carts"}));
    assert_eq!(successor(&old, None, [&old, &elsewhere, &deleted, &different]), None);

    let [old, new] =
        ["data/old", "data/new"].map(|key| object::<Mirror>(key, json!({}), json!({"source": "a"})));
    assert_eq!(successor(&old, None, [&new]), None);
    let [old, new] = ["shop/app", "billing/app"].map(|key| object::<User>(key, json!({}), json!({})));
    assert_eq!(successor(&old, None, [&new]), None);
}

#[test]
fn a_successor_with_a_mistake_still_keeps_the_topic() {
    let old = topic("shop/old", json!({}));
    for mut spec in
        [json!({"paused": true}), json!({"partitions": 0}), json!({"bindings": [{"exchange": "payroll"}]})]
    {
        spec["topicName"] = json!("shop-orders");
        let new = object("billing/new", json!({}), spec);
        assert_eq!(successor(&old, Some(&cluster()), [&new]), Some(&new));
    }
}

#[test]
fn the_closest_and_then_the_newest_object_is_first_in_line() {
    let old = topic("shop/old", json!({}));
    let created =
        |key, year: u32| topic(key, json!({"creationTimestamp": format!("{year}-01-01T00:00:00Z")}));
    let line = [
        created("shop/z", 2021),
        created("data/z", 2022),
        created("billing/z", 2024),
        created("billing/a", 2023),
    ];
    for first in 0..line.len() {
        let declarers: Vec<&Topic> = line[first..].iter().rev().collect();
        assert_eq!(successor(&old, Some(&cluster()), declarers.iter().copied()), Some(&line[first]));
        let begins =
            |topic: &&&Topic| step(**topic, Some(&old.own_claim()), false, &declarers) == Handover::Begin;
        assert_eq!(declarers.iter().filter(begins).collect::<Vec<_>>(), [&&line[first]]);
    }
}

#[test]
fn a_deleted_holder_keeps_its_claim_until_the_operator_is_done_with_it() {
    let new = topic("shop/new", json!({}));
    for (finalizer, expected) in
        [("tidemill.dev/topic", Handover::Wait), ("foregroundDeletion", Handover::Begin)]
    {
        let old = topic("shop/old", json!({"deletionTimestamp": TIME, "finalizers": [finalizer]}));
        assert_eq!(step(&new, Some(&old.own_claim()), false, &[&old, &new]), expected);
    }
}

#[test]
fn a_handover_continues_after_a_restart_and_takes_nothing_else() {
    let new = topic("shop/new", json!({}));
    assert_eq!(step(&new, None, true, &[&new]), Handover::Take);
    assert_eq!(step(&new, None, false, &[&new]), Handover::Unneeded);
    assert_eq!(step(&new, Some(&new.own_claim()), true, &[&new]), Handover::Held);
    let claim = |uid: &str, owner: &str| Claim { uid: uid.to_owned(), owner: owner.to_owned() };
    for foreign in [claim("manifest:shop/old", "Topic shop/old"), claim("1", "Terraform shop/old")] {
        assert_eq!(step(&new, Some(&foreign), true, &[&new]), Handover::Unneeded);
    }
    let unseen = claim("1", "Topic billing/old");
    let seen = HandoverObserved {
        cluster: &cluster(),
        claim: Some(&unseen),
        has_begun: true,
        watched: Some("shop"),
        declarers: &[&new],
    };
    assert_eq!(handover(&new, &seen), Handover::Unneeded);
}

#[test]
fn a_recreated_user_does_not_take_back_what_it_has_handed_over() {
    let [recreated, holder] = ["shop/old", "billing/new"]
        .map(|key| object::<User>(key, json!({}), json!({"username": "shop.app"})));
    let claim = Claim { uid: holder.own_claim().uid, owner: recreated.own_claim().owner };
    assert_eq!(step(&recreated, Some(&claim), false, &[&recreated, &holder]), Handover::Wait);
    assert_eq!(step(&holder, Some(&claim), false, &[&recreated, &holder]), Handover::Held);
}

#[test]
fn a_subject_stays_claimed_until_the_new_definition_is_accepted() {
    let schema: Schema = object("shop/new", json!({}), json!({"type": "Avro", "definition": "{}"}));
    let held = v1::SubjectClaim { uid: "old".to_owned(), owner: "Schema shop/old".to_owned() };
    let stored = v1::Subject { claim: Some(held), ..Default::default() };
    let first = plan_schema_handover(&schema, &schema.own_claim(), Vec::new(), &stored);
    assert_eq!((first.former.as_deref(), &first.apply.claim), (Some("old"), &stored.claim));
    let last = plan_schema_handover(&schema, &schema.own_claim(), Vec::new(), &v1::Subject::default());
    assert_eq!((last.former.as_deref(), last.apply.adoption()), (None, v1::Adoption::Take));
    assert_eq!(last.apply.claim.unwrap().uid, "shop/new");
}

#[test]
fn bindings_change_hands_without_being_released() {
    let bound = |key, keys: &[&str]| -> Topic {
        let bindings: Vec<Value> =
            keys.iter().map(|key| json!({"exchange": "shop-events", "key": key})).collect();
        object(key, json!({}), json!({"topicName": "shop-orders", "bindings": bindings}))
    };
    let listed = |request: v1::ApplyBindingsRequest| -> Vec<v1::ListedBinding> {
        let one =
            |binding| v1::ListedBinding { binding: Some(binding), claim: request.claim.clone(), owner: None };
        request.bindings.iter().cloned().map(one).collect()
    };
    let old = bound("shop/old", &["a", "b"]);
    let stored =
        listed(plan_bindings(&old.desired_bindings().unwrap(), &old.own_claim(), &[]).unwrap().request);
    let new = bound("billing/new", &["a"]);
    let desired = new.desired_bindings().unwrap();
    let first = inherit_bindings(&desired, &new.own_claim(), &stored).unwrap();
    assert_eq!(first.differences, ["bindings: remove exchange shop-events -> topic shop-orders, key \"b\""]);

    // An operator that restarts here still finishes.
    let stored = listed(first.request);
    assert_eq!(inherit_bindings(&desired, &new.own_claim(), &stored), None);
    let stored = listed(plan_bindings(&desired, &new.own_claim(), &stored).unwrap().request);
    assert_eq!(plan_bindings(&desired, &new.own_claim(), &stored), None);
}
