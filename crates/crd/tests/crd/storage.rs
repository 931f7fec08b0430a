//! The plan of a queue's `storage`, for every state of its topic.

#![expect(clippy::unwrap_used, reason = "helpers of tests, outside of test functions")]

use serde_json::json;
use tidemill_crd::{
    ConsumerGroup, Outcome,
    plan::{
        Claim, ClusterGate, GroupAction, GroupObject, GroupObserved, GroupPlan, GroupSeen, QueueTopics,
        StorageAction, Tombstone, TopicSeen, plan_group,
    },
};

fn queue(has_storage: bool, dead_letter_topic: Option<&str>) -> ConsumerGroup {
    let spec = json!({
        "clusterRef": {"name": "c"}, "mode": "Queue", "deletionPolicy": "Delete",
        "storage": has_storage.then(|| json!({"partitions": 2})), "delivery": {"deadLetterTopic": dead_letter_topic},
    });
    ConsumerGroup::new("jobs", serde_json::from_value(spec).unwrap())
}

/// The plan of a queue that is already declared.
fn plan(group: &ConsumerGroup, topic: Option<&TopicSeen>, deleted: bool, is_shared: bool) -> GroupPlan {
    let object = GroupObject { group, uid: "u", owner: "o", deleted: false };
    let mut seen = GroupObserved { gate: ClusterGate::Open, group: None, behind: None, topics: None };
    if let Some(GroupAction::Declare { config, claim, .. }) = plan_group(object, &seen).actions.pop() {
        seen.group = Some(GroupSeen { config: Some(config), claim: Some(claim), ..GroupSeen::default() });
    }
    let found = topic.map(|topic| ("jobs".to_owned(), topic.clone())).into_iter().collect();
    seen.topics = Some(QueueTopics { found, is_shared, ..QueueTopics::default() });
    plan_group(GroupObject { deleted, ..object }, &seen)
}

fn topic(partitions: u32, config: &[(&str, &str)]) -> TopicSeen {
    let config = config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    TopicSeen { id: 1, partitions, config, claim: None, tombstone: None, without_owner: 0 }
}

#[test]
fn an_existing_topic_only_gains_partitions_and_is_deleted_only_if_it_is_the_queues_alone() {
    let queue = queue(true, None);
    for bits in 0..64 {
        let [on_ack, is_claimed, is_deleted, is_protected, is_shared, is_large] =
            [0, 1, 2, 3, 4, 5].map(|bit| bits & (1 << bit) != 0);
        let (own, protection) = (on_ack.to_string(), is_protected.to_string());
        let config =
            [("delete.on.ack", &own[..]), ("deletion.protection", &protection), ("retention.ms", "5")];
        let before = TopicSeen {
            claim: (is_claimed && !is_deleted).then(|| Claim { uid: "t".into(), owner: "Topic a/b".into() }),
            tombstone: is_deleted.then_some(Tombstone { purge_at_ms: 1, former: None }),
            ..topic(if is_large { 3 } else { 1 }, &config)
        };
        let mut after = before.clone();
        for action in plan(&queue, Some(&before), false, false).actions {
            match action {
                GroupAction::Storage(StorageAction::Grow { partitions, .. }) => after.partitions = partitions,
                GroupAction::Storage(StorageAction::Reinstate { partitions, config, .. }) => {
                    after = TopicSeen { partitions, config, tombstone: None, ..after };
                }
                other => panic!("{other:?}"),
            }
        }
        let is_own = on_ack && before.claim.is_none();
        let adopted = TopicSeen { partitions: before.partitions.max(2), tombstone: None, ..before.clone() };
        assert_eq!(&after, if is_own { &adopted } else { &before });
        let settled = plan(&queue, Some(&after), false, false);
        let outcome = if on_ack || before.claim.is_some() { Outcome::Done } else { Outcome::Rejected };
        assert_eq!((settled.verdict.outcome, settled.actions), (outcome, vec![]));

        let removal = plan(&queue, Some(&before), true, is_shared).actions;
        let goes = is_own && !is_deleted && !is_protected && !is_shared;
        assert_eq!(matches!(removal[..], [GroupAction::Remove { .. }, GroupAction::Storage(_)]), goes);
    }
}

#[test]
fn a_new_topic_and_one_whose_settings_are_lost_keep_every_message() {
    let lost = topic(2, &[(tidemill_types::rebuild::RESTORE_SETTINGS, "unknown")]);
    for found in [None, Some(&lost)] {
        let actions = plan(&queue(true, None), found, false, false).actions;
        let [
            GroupAction::Storage(
                StorageAction::Create { config, .. } | StorageAction::Reinstate { config, .. },
            ),
        ] = &actions[..]
        else {
            panic!("{actions:?}")
        };
        assert_eq!([&config["delete.on.ack"], &config["retention.ms"]], ["true", "-1"]);
    }
}

#[test]
fn a_missing_topic_prevents_ready_only_with_storage() {
    let own = topic(2, &[("delete.on.ack", "true")]);
    for (queue, found, reason) in [
        (queue(true, Some("dead")), Some(&own), "WaitingForTopic"),
        (queue(false, Some("dead")), Some(&own), "Ready"),
        (queue(false, None), None, "Ready"),
    ] {
        let plan = plan(&queue, found, false, false);
        assert_eq!(plan.verdict.reason, reason);
        assert!(plan.conditions.iter().any(|c| c.type_ == "TopicsFound" && c.status == Some(false)));
    }
}
