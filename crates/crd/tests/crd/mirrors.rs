//! The plans of Mirrors, and of Topics that are mirrored or read-only.

#![expect(clippy::unwrap_used, reason = "helpers of tests, outside of test functions")]

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidemill_crd::{
    Mirror, Outcome, Topic,
    mirror::{config, validate},
    plan::{
        Claim, ClusterGate, TopicAction, TopicObject, TopicObserved, TopicPlan, TopicSeen, mirror_blocked,
        mirror_conditions, mirror_verdict, plan_mirror, plan_topic,
    },
};
use tidemill_proto::v1;

fn claim(uid: &str, name: &str) -> Claim {
    Claim { uid: uid.to_owned(), owner: format!("Mirror default/{name}") }
}

fn mirror(mut spec: Value) -> Mirror {
    spec["clusterRef"]["name"] = json!("c");
    spec["source"] = json!("old");
    Mirror::new("m", serde_json::from_value(spec).unwrap())
}

fn stored(spec: Value, holder: Option<&Claim>) -> v1::Mirror {
    v1::Mirror {
        name: "m".into(),
        config: Some(config(&mirror(spec)).unwrap()),
        claim: holder.map(|held| v1::MirrorClaim { uid: held.uid.clone(), owner: held.owner.clone() }),
        ..Default::default()
    }
}

#[test]
fn rule_8_one_object_manages_a_mirror() {
    let (own, earlier, other) = (claim("1", "m"), claim("0", "m"), claim("2", "other"));
    for (spec, holder, expected) in [
        (json!({}), Some(&own), "nothing"),
        (json!({"maxLag": "30000ms"}), Some(&own), "nothing"),
        (json!({"maxLag": "1m"}), Some(&own), "apply"),
        (json!({}), Some(&earlier), "release and apply"),
        (json!({"adoption": "Take"}), Some(&other), "Conflict"),
        (json!({}), None, "Exists"),
        (json!({"adoption": "IfMatches"}), None, "apply"),
        (json!({"adoption": "IfMatches", "maxLag": "1m"}), None, "Exists"),
        (json!({"adoption": "Take", "maxLag": "1m"}), None, "apply"),
    ] {
        let found = match plan_mirror(&mirror(spec.clone()), &own, Some(&stored(json!({}), holder))) {
            Ok(plan) if plan.release.is_some() && plan.apply.is_some() => "release and apply".to_owned(),
            Ok(plan) if plan.apply.is_some() => "apply".to_owned(),
            Ok(_) => "nothing".to_owned(),
            Err(verdict) => verdict.reason,
        };
        assert_eq!(found, expected, "{spec}");
    }
    let promoting = mirror(json!({"promote": {"topics": ["shop-*"]}}));
    let plan = plan_mirror(&promoting, &own, Some(&stored(json!({}), Some(&own)))).unwrap();
    assert_eq!(plan.differences, [r#"promote: (none) -> Planned ["shop-*"]"#]);
    assert!(plan_mirror(&promoting, &own, None).unwrap().apply.is_some());
}

#[test]
fn invalid_fields_are_named_as_in_a_manifest() {
    for (spec, field) in [
        (json!({"topics": {"include": []}}), "topics.include"),
        (json!({"groups": {"exclude": ["a*b"]}}), "groups.exclude"),
        (json!({"maxLag": "999ms"}), "maxLag"),
        (json!({"bytesPerSecond": "0"}), "bytesPerSecond"),
        (json!({"resync": {"id": "1", "topics": ["shop-*"]}}), "resync.topics"),
        (json!({"topics": {"include": ["a"]}, "resync": {"id": "1", "topics": ["b"]}}), "resync.topics"),
    ] {
        assert_eq!(validate(&mirror(spec))[0].field, format!("spec.{field}"));
    }
    assert_eq!(validate(&mirror(json!({"groups": {"include": []}, "resync": {"id": "1"}}))), []);
}

#[test]
fn a_mirror_stays_in_the_namespace_of_its_cluster() {
    let reason = |namespace: &str| {
        let object = mirror(json!({"clusterRef": {"namespace": "messaging"}}));
        mirror_blocked(&object, namespace, &ClusterGate::Open).map(|verdict| verdict.reason)
    };
    assert_eq!((reason("messaging"), reason("shop")), (None, Some("NotAllowed".to_owned())));
}

fn problem(reason: &str) -> v1::MirrorProblem {
    v1::MirrorProblem {
        reason: reason.into(),
        topic: if reason == "SourceUnreachable" { "" } else { "a" }.into(),
        message: "why".into(),
        warning: reason == "RecordsLost",
        needs_intervention: reason == "Diverged",
    }
}

#[test]
fn a_mirror_is_stalled_only_while_its_spec_has_no_remedy() {
    let forced = json!({"promote": {"topics": ["a"], "mode": "Forced"}});
    let resync = json!({"resync": {"id": "1", "topics": ["a"]}});
    let rows: [(&[&str], Value, u32, Outcome, &str); 9] = [
        (&["RecordsLost"], json!({}), 0, Outcome::Working, "WaitingForBrokers"),
        (&["SourceUnreachable", "PromotionBlocked"], json!({}), 0, Outcome::Retrying, "SourceUnreachable"),
        (&["PromotionBlocked"], json!({}), 0, Outcome::Working, "PromotionBlocked"),
        (&["SourceTooOld"], json!({}), 0, Outcome::Retrying, "SourceTooOld"),
        (&["SourceUnreachable", "Diverged"], json!({}), 0, Outcome::Rejected, "Diverged"),
        (
            &["Diverged", "PromotionBlocked"],
            json!({"promote": {"topics": ["a"]}}),
            0,
            Outcome::Rejected,
            "Diverged",
        ),
        (&["Diverged", "PromotionBlocked"], forced, 0, Outcome::Working, "PromotionBlocked"),
        (&["Diverged", "CopyFailed"], resync.clone(), 1, Outcome::Working, "CopyFailed"),
        // That resync is over, and the topic has stopped again.
        (&["Diverged"], resync, 0, Outcome::Rejected, "Diverged"),
    ];
    for (problems, spec, pending_resyncs, outcome, reason) in rows {
        let verdict = mirror_verdict(&v1::MirrorStatus {
            mirror: Some(v1::Mirror { pending_resyncs, ..stored(spec, None) }),
            problems: problems.iter().copied().map(problem).collect(),
            ..Default::default()
        });
        assert_eq!((verdict.outcome, verdict.reason.as_str()), (outcome, reason), "{problems:?}");
    }
}

#[test]
fn a_mirror_that_copies_nothing_has_no_lag_condition() {
    let mut seen = v1::MirrorStatus {
        mirror: Some(stored(json!({}), None)),
        source_reachable: Some(false),
        problems: vec![problem("SourceUnreachable")],
        lag_within_limit: true,
        ..Default::default()
    };
    let [reachable, lag, _] = mirror_conditions(&seen);
    assert_eq!((reachable.status, reachable.message.as_str(), lag.status), (Some(false), "why", None));
    seen.counts = Some(v1::MirrorTopicCounts { mirroring: 1, ..Default::default() });
    seen.lag_within_limit = false;
    let [_, lag, _] = mirror_conditions(&seen);
    assert_eq!((lag.status, lag.message.as_str()), (Some(false), "the lag is above 30s"));
}

#[test]
fn a_topic_that_keeps_less_than_its_source_is_a_condition_until_it_is_corrected() {
    let condition = |reason: &str| {
        let seen = v1::MirrorStatus { problems: vec![problem(reason)], ..Default::default() };
        let [_, _, overridden] = mirror_conditions(&seen);
        overridden.status.map(|status| (status, overridden.message))
    };
    assert_eq!(condition("SettingsOverridden"), Some((true, "topic a: why".to_owned())));
    assert_eq!(condition("RecordsLost"), None);
}

/// The plan of a Topic whose topic has two partitions and these keys.
fn topic_plan(mut spec: Value, keys: &[(&str, &str)], is_claimed: bool) -> TopicPlan {
    spec["clusterRef"] = json!({"name": "c"});
    let topic = Topic::new("t", serde_json::from_value(spec).unwrap());
    let (uid, owner) = ("1", "Topic default/t");
    let seen = TopicSeen {
        id: 1,
        partitions: 2,
        config: keys.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect(),
        claim: is_claimed.then(|| Claim { uid: uid.to_owned(), owner: owner.to_owned() }),
        tombstone: None,
        without_owner: 0,
    };
    let object = TopicObject { topic: &topic, uid, owner, deleted: false, was_ready: false, defaults: None };
    let (gate, defaults) = (ClusterGate::Open, BTreeMap::new());
    plan_topic(object, &TopicObserved { gate, topic: Some(seen), defaults, max_copies: None })
}

#[test]
fn a_topic_takes_over_a_topic_whose_settings_a_restore_could_not_know() {
    let (spec, found) = (json!({"partitions": 3}), [("restore.settings", "unknown"), ("retention.ms", "-1")]);
    assert_eq!(topic_plan(spec.clone(), &found[1..], false).verdict.reason, "Exists");
    assert_eq!(topic_plan(spec, &found, false).verdict.reason, "Adopting");
    // Applying the spec again is what lets a claimed topic delete records.
    assert_eq!(topic_plan(json!({"partitions": 2}), &found[..1], true).verdict.reason, "Changing");
}

#[test]
fn a_hold_makes_an_unchanged_topic_apply_and_does_not_prevent_its_adoption() {
    let (spec, held) = (json!({"partitions": 2, "adoption": "IfMatches"}), [("restore.hold", "5")]);
    let unheld = topic_plan(spec.clone(), &[], false).verdict;
    assert_eq!(topic_plan(spec.clone(), &held, false).verdict, unheld);
    let plan = topic_plan(spec, &held, true);
    assert_eq!(plan.verdict.reason, "Changing");
    assert!(plan.differences.contains(&"config.restore.hold: 5 -> (none)".to_owned()));
}

#[test]
fn a_topic_claims_a_mirror_topic_and_waits_for_its_partitions() {
    let mirrored = [("mirror.state", "mirroring"), ("mirror.source.topic.id", "7")];
    let reason = |partitions: u32, keys: &[(&str, &str)], is_claimed: bool| {
        topic_plan(json!({"partitions": partitions}), keys, is_claimed).verdict.reason
    };
    assert_eq!(reason(2, &mirrored, false), "Adopting");
    assert_eq!(reason(2, &[("mirror.promoted.digest", "00")], false), "Exists");
    assert_eq!(reason(2, &mirrored, true), "Ready");
    assert_eq!(reason(3, &mirrored, true), "WaitingForSource");
    assert_eq!(reason(1, &mirrored, true), "PartitionsShrink");
    let plan = topic_plan(json!({"partitions": 3}), &mirrored, false);
    let [TopicAction::Apply { wish, .. }] = &plan.actions[..] else { panic!("{plan:?}") };
    assert_eq!(wish.partitions, 2);
}

#[test]
fn only_a_true_read_only_becomes_a_key() {
    let plan = |read_only: bool, keys: &[(&str, &str)]| {
        topic_plan(json!({"partitions": 2, "readOnly": read_only}), keys, true).differences
    };
    assert_eq!(plan(true, &[]), ["config.read.only: (none) -> true"]);
    assert_eq!(plan(false, &[("read.only", "true")]), ["config.read.only: true -> (none)"]);
    assert!(plan(false, &[]).is_empty());
    let both = json!({"partitions": 2, "readOnly": false, "config": {"read.only": "true"}});
    assert_eq!(topic_plan(both, &[], true).verdict.reason, "InvalidSpec");
}
