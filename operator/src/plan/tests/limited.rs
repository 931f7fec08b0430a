use serde_json::{Value, json};
use tidemill_crd::Outcome;

use super::world::World;
use crate::{names::Role, observe::DiskView, plan::Action};

/// One invalid field of each kind.
fn mistakes() -> [Value; 7] {
    [
        json!({"config": {"broker.roll-byte": "1"}}),
        json!({"config": {"broker.listen": "a:1"}}),
        json!({"brokers": {"replicas": 1, "template": {"env": [{"name": "A", "valeu": "b"}]}}}),
        json!({"listeners": [{"name": "a", "port": 1}, {"name": "b", "port": 1}]}),
        json!({"offload": {"bucket": "abc"}}),
        json!({"meta": {"replicas": 2}}),
        json!({"backups": {"schedule": "@hourly", "claimName": "mine", "template": {"sidecars": [{"name": "s"}]}}}),
    ]
}

fn with(mistake: &Value) -> World {
    let mut w = World::settled(1, 3, 1);
    w.change(&json!({"backups": {"schedule": "@hourly", "claimName": "mine"}}));
    w.change(mistake);
    assert_eq!(w.stalled().0, "InvalidSpec", "{mistake}");
    w
}

#[test]
fn rule_13_an_invalid_field_changes_no_pod_and_no_service() {
    for mistake in mistakes() {
        let mut w = with(&mistake);
        w.observed.sets.values_mut().for_each(|set| set.update_revision = Some("r2".to_owned()));
        let owners = json!([{"uid": "cluster-uid"}]);
        w.store(json!({"kind": "Service", "metadata": {"name": "c-old", "ownerReferences": owners}}));
        assert_eq!(w.deeds(), [], "{mistake}");
        assert!(w.applied("StatefulSet").is_empty() && w.applied("Service").is_empty(), "{mistake}");
        assert!(w.plan().asks.is_empty());
    }
}

#[test]
fn rule_13_the_status_describes_the_pods_that_run() {
    let mut w = World::settled(1, 3, 1);
    w.reconcile();
    let before = w.cluster.status.clone();
    w.change(&json!({"version": "9", "security": {}, "listeners": [{"name": "a", "port": 1}], "config": {"broker.a": "b"}}));
    w.reconcile();
    assert_eq!(w.cluster.status, before);
}

#[test]
fn rule_13_budgets_and_backups_continue() {
    for mistake in mistakes() {
        let mut w = with(&mistake);
        assert_eq!(w.child("PodDisruptionBudget", "c-bookie")["spec"]["maxUnavailable"], 1);
        w.quorum().under = Ok(1);
        assert_eq!(w.child("PodDisruptionBudget", "c-bookie")["spec"]["maxUnavailable"], 0);
        assert_eq!(w.child("CronJob", "c-backup")["spec"]["suspend"], false);
        assert!(w.condition("BackedUp").starts_with("BackupPending"));
    }
}

#[test]
fn rule_13_a_schedule_keeps_its_pods_while_their_fields_are_invalid() {
    let offload = json!({"bucket": "abc", "credentials": {"instanceMetadata": true}});
    let backups = |name: &str| json!({"schedule": "@hourly", "claimName": "mine", "template": {"env": [{"name": name, "value": "a"}]}});
    for mistake in [json!({"offload": {"bucket": "abc"}}), json!({"backups": backups("TIDEMILL_A")})] {
        let mut w = World::settled(1, 3, 1);
        w.change(&json!({"offload": offload, "backups": backups("A")}));
        let schedule = w.child("CronJob", "c-backup");
        w.store(schedule.clone());
        w.change(&mistake);
        assert_eq!(w.stalled().0, "InvalidSpec");
        assert_eq!(w.child("CronJob", "c-backup")["spec"], schedule["spec"]);
    }
}

#[test]
fn rule_13_a_restore_runs_to_its_end() {
    for mistake in mistakes() {
        let mut w = with(&mistake);
        let healthy = w.observed.clone();
        w.observed.metas = World::empty(1, 3, 1).observed.metas;
        w.observed.quorum = None;
        w.change(&json!({"restoreMetadata": {"id": "1", "backup": "latest"}}));
        assert!(w.condition("MetadataRestored").starts_with("Restoring"), "{mistake}");
        assert_eq!(scaled(&w), [("c-bookie-hot".to_owned(), 0), ("c-broker".to_owned(), 0)]);

        w.observed
            .sets
            .values_mut()
            .filter(|set| set.role != Some(Role::Meta))
            .for_each(|set| set.replicas = 0);
        w.observed.pods.retain(|_, pod| pod.role == Some(Role::Meta));
        w.observed.bookies.clear();
        assert_eq!(w.applied("Job").len(), 1);
        assert_eq!(scaled(&w), []);

        w.observed.metas = healthy.metas;
        w.observed.quorum = healthy.quorum;
        assert!(w.condition("MetadataRestored").starts_with("Restored"));
        assert_eq!(scaled(&w), [("c-bookie-hot".to_owned(), 3), ("c-broker".to_owned(), 1)]);
        assert_eq!(w.plan().verdict.outcome, Outcome::Rejected);
    }
}

fn scaled(w: &World) -> Vec<(String, i32)> {
    let of = |action| match action {
        Action::ScaleSet { name, replicas, .. } => Some((name, replicas)),
        _ => None,
    };
    w.deeds().into_iter().filter_map(of).collect()
}

#[test]
fn rule_13_pools_still_grow() {
    let mut w = with(&mistakes()[0]);
    w.observed.now_s = 1_000_000;
    w.cluster.spec.bookie_pools[0].auto_grow = serde_json::from_value(json!({"maxSize": "1Ti"})).unwrap();
    for bookie in w.observed.bookies.values_mut().flatten() {
        bookie.disk = DiskView { total_bytes: 10 << 30, free_bytes: 1 << 30 };
    }
    assert!(w.deeds().iter().any(|action| action.name() == "GrowPool"), "{:?}", w.deeds());

    let mut w = with(&mistakes()[0]);
    w.change(&json!({"bookiePools": [{"name": "hot", "replicas": 4, "storage": {"size": "20Gi"}}]}));
    assert_eq!(w.deeds().iter().filter(|action| action.name() == "GrowClaim").count(), 3);
    assert_eq!(scaled(&w), [("c-bookie-hot".to_owned(), 4)]);
    // The set is not recreated for the new size, because it could not be applied.
    w.observed.claims.values_mut().filter(|claim| claim.pool.is_some()).for_each(|claim| {
        claim.requested = Some("20Gi".to_owned());
        claim.capacity = Some("20Gi".to_owned());
    });
    assert!(w.deeds().iter().all(|action| action.name() != "OrphanSet"));
}

#[test]
fn rule_13_no_pool_is_drained_for_one_that_cannot_be_created() {
    let mut w = with(&mistakes()[0]);
    w.cluster.spec.bookie_pools[0].name = "new".to_owned();
    assert_eq!(w.deeds(), []);
    w.cluster.spec.config.clear();
    assert!(w.deeds().iter().any(|action| action.name() == "Drain"));
}
