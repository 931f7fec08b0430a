use serde_json::{Value, json};
use tidemill_crd::Outcome;

use super::world::{ID, World};
use crate::{
    names::Role,
    observe::{ContainerExit, RebuildView},
    plan::Action,
};

fn scheduled() -> World {
    let mut w = World::settled(1, 3, 1);
    w.change(&json!({"backups": {"schedule": "@hourly", "claimName": "mine"}}));
    w
}

/// Ends a Job. Each exit is a container, whether it succeeded, and its message.
fn finish(w: &mut World, mut job: Value, day: u8, exits: &[(&str, bool, &str)]) {
    let time = json!(format!("2026-01-0{day}T00:00:00Z"));
    let result = if exits.iter().all(|exit| exit.1) { "Complete" } else { "Failed" };
    job["status"] = json!({"conditions": [{"type": result, "status": "True"}]});
    job["metadata"]["creationTimestamp"] = time.clone();
    w.observed.exits.extend(exits.iter().map(|&(container, succeeded, message)| ContainerExit {
        job: job["metadata"]["name"].as_str().unwrap().to_owned(),
        container: container.to_owned(),
        succeeded,
        time: serde_json::from_value(time.clone()).unwrap(),
        message: message.to_owned(),
    }));
    w.store(job);
}

#[test]
fn the_status_keeps_the_last_good_backup() {
    let mut w = scheduled();
    let run = |name: &str| json!({"kind": "Job", "metadata": {"name": name, "labels": {"app.kubernetes.io/component": "backup"}}});
    assert!(w.condition("BackedUp").starts_with("BackupPending"));
    finish(&mut w, run("a"), 1, &[("backup", true, "first"), ("verify", true, "")]);
    assert!(w.condition("BackedUp").starts_with("Succeeded"));
    finish(&mut w, run("b"), 2, &[("backup", true, "second"), ("verify", false, "a gap")]);
    assert_eq!(w.condition("BackedUp"), "VerifyFailed: Job b failed: a gap");
    w.observed.exits.clear();
    finish(&mut w, run("c"), 3, &[("backup", false, "no space"), ("verify", false, "a gap")]);
    assert_eq!(w.condition("BackedUp"), "BackupFailed: Job c failed: no space");
    assert_eq!((w.plan().verdict.outcome, w.deeds()), (Outcome::Done, vec![]));
    assert_eq!(
        json!(w.cluster.status.unwrap().backups),
        json!({"lastBackup": "second", "lastBackupTime": "2026-01-02T00:00:00Z", "lastVerifiedTime": "2026-01-01T00:00:00Z"})
    );
}

#[test]
fn backups_and_restores_need_their_storage() {
    for (change, field) in [
        (json!({"backups": {"schedule": "@daily"}}), "spec.backups.claimName"),
        (json!({"restoreMetadata": {"id": "1", "backup": "latest"}}), "spec.backups.claimName"),
        (json!({"restoreMetadata": {"id": "1", "backup": "bucket"}}), "spec.offload"),
    ] {
        let mut w = World::settled(1, 3, 1);
        w.change(&change);
        assert!(w.stalled().1.contains(field));
    }
}

fn lose_quorum(w: &mut World) {
    (w.observed.metas, w.observed.quorum) = (World::empty(1, 3, 1).observed.metas, None);
}

fn revive_quorum(w: &mut World) {
    let settled = World::settled(1, 3, 1).observed;
    (w.observed.metas, w.observed.quorum) = (settled.metas, settled.quorum);
}

fn request(w: &mut World, id: &str) {
    w.change(&json!({"restoreMetadata": {"id": id, "backup": "latest"}}));
}

fn starts_servers(w: &World) -> bool {
    w.applied("StatefulSet").len() > 1
}

/// Returns the Job, which exists.
fn begin_restore(w: &mut World) -> Value {
    lose_quorum(w);
    request(w, "1");
    assert_eq!(w.reconcile().verdict.reason, "Restoring");
    assert!(matches!(
        w.deeds()[..],
        [Action::ScaleSet { replicas: 0, .. }, Action::ScaleSet { replicas: 0, .. }]
    ));
    w.observed.sets.values_mut().filter(|set| set.role != Some(Role::Meta)).for_each(|set| set.replicas = 0);
    assert!(w.applied("Job").is_empty(), "the pods still run");
    w.observed.pods.retain(|_, pod| pod.role == Some(Role::Meta));
    w.observed.bookies.clear();
    let job = w.applied("Job").remove(0);
    w.store(job.clone());
    job
}

#[test]
fn rule_24_a_request_restores_once() {
    let mut w = scheduled();
    assert!(begin_restore(&mut w).to_string().contains(&format!("--cluster-id={ID}")));
    assert!(!starts_servers(&w) && w.deeds().is_empty());
    assert_eq!(w.child("CronJob", "c-backup")["spec"]["suspend"], true);
    revive_quorum(&mut w);
    assert!(w.condition("MetadataRestored").starts_with("Restored"));
    assert_eq!(w.child("StatefulSet", "c-bookie-hot")["spec"]["replicas"], 3);
    assert_eq!(w.child("CronJob", "c-backup")["spec"]["suspend"], false);
    assert!(!crate::plan::has_lost_metadata(&w.cluster));
    lose_quorum(&mut w);
    assert!(w.condition("MetadataRestored").starts_with("RequestUsed"));
    assert!(crate::plan::has_lost_metadata(&w.cluster));
    assert_eq!(w.stalled().0, "QuorumLost");
}

#[test]
fn rule_24_servers_run_during_a_rebuild_and_everything_else_waits() {
    let mut w = World::settled(1, 4, 1);
    // The fourth bookie was being removed, and may still have the only replica of a ledger.
    w.cluster.spec.bookie_pools[0].replicas = 3;
    w.change(&json!({"backups": {"schedule": "@hourly", "claimName": "mine"}}));
    let job = begin_restore(&mut w);
    let variables = &job["spec"]["template"]["spec"]["containers"][0]["env"];
    assert!(
        variables.as_array().unwrap().contains(&json!({"name": "TIDEMILL_RESTORE_BOOKIES", "value": "4"}))
    );

    // Without a backup, the quorum has no members yet.
    revive_quorum(&mut w);
    w.quorum().members.clear();
    w.quorum().rebuild = RebuildView {
        is_running: true,
        missing: Some("bookie c-bookie-hot-3".to_owned()),
        ..RebuildView::default()
    };
    let said = w.condition("MetadataRestored");
    assert!(said.starts_with("Rebuilding: the rebuild is waiting for bookie c-bookie-hot-3"), "{said}");
    assert!(said.contains("kubectl exec -n ns c-broker-0 -- tidemill admin rebuild continue"), "{said}");
    w.quorum().rebuild.finds_no_data = true;
    assert!(w.condition("MetadataRestored").contains("spec.restoreFrom"));
    w.quorum().rebuild.finds_no_data = false;
    assert_eq!(w.plan().verdict.reason, "Rebuilding");
    assert_eq!(w.child("StatefulSet", "c-bookie-hot")["spec"]["replicas"], 4);
    assert_eq!(w.child("StatefulSet", "c-broker")["spec"]["replicas"], 1);
    assert_eq!(w.child("CronJob", "c-backup")["spec"]["suspend"], true);
    assert!(matches!(&w.deeds()[..], [Action::Prune { kind, .. }] if kind == "Job"));
    w.observed.children.clear();
    w.member("hot", 3, "uuid-3", "rw");
    assert_eq!(w.deeds(), []);

    for silent in [None, Some(Err("no response".to_owned()))] {
        let mut w = w.clone();
        if silent.is_none() {
            w.observed.metas.clear();
        }
        w.observed.quorum = silent;
        assert!(w.condition("MetadataRestored").starts_with("Rebuilding") && starts_servers(&w));
        assert!(crate::plan::has_lost_metadata(&w.cluster));
    }

    w.quorum().rebuild =
        RebuildView { orphans: Some("2 ledgers (1 MiB)".to_owned()), ..RebuildView::default() };
    assert!(w.condition("MetadataRestored").starts_with("Restored"));
    assert!(!crate::plan::has_lost_metadata(&w.cluster));
    assert!(matches!(w.deeds()[..], [Action::Drain { .. }]));
    assert!(w.condition("OrphanedLedgers").starts_with("NotAdopted: the bookies hold 2 ledgers (1 MiB)"));
    w.quorum().rebuild.orphans = None;
    assert_eq!(w.condition("OrphanedLedgers"), "");
}

#[test]
fn a_restore_without_a_backup_takes_the_id_from_the_bookies() {
    let mut w = World::settled(1, 3, 1);
    w.cluster.status = None;
    lose_quorum(&mut w);
    w.change(&json!({"restoreMetadata": {"id": "1", "backup": "none"}}));
    assert_eq!(w.deeds(), []);
    assert!(w.condition("MetadataRestored").starts_with("WaitingForBookies"));
    assert!(w.condition("MetadataRestored").starts_with("Restoring"));
    w.observed.sets.values_mut().filter(|set| set.role != Some(Role::Meta)).for_each(|set| set.replicas = 0);
    w.observed.pods.retain(|_, pod| pod.role == Some(Role::Meta));
    w.observed.bookies.clear();
    let job = w.applied("Job").remove(0).to_string();
    assert!(job.contains(&format!(r#""--cluster-id={ID}","none""#)) && !job.contains("/backups"), "{job}");
}

#[test]
fn rule_24_a_quorum_with_data_is_not_restored_now_or_later() {
    let mut w = scheduled();
    request(&mut w, "1");
    assert_eq!((w.plan().verdict.outcome, w.deeds()), (Outcome::Done, vec![]));
    assert!(w.condition("MetadataRestored").starts_with("QuorumNotLost"));
    lose_quorum(&mut w);
    assert_eq!(w.stalled().0, "QuorumLost");
}

#[test]
fn rule_24_no_server_joins_a_quorum_that_is_half_restored() {
    let mut w = scheduled();
    let job = begin_restore(&mut w);
    revive_quorum(&mut w);
    w.quorum().members.clear();
    finish(&mut w, job, 1, &[("restore", false, "OOMKilled")]);
    assert!(w.stalled().1.contains("OOMKilled") && !starts_servers(&w));
    w.cluster.spec.restore_metadata = None;
    w.observed.children.clear();
    assert!(w.condition("MetadataRestored").starts_with("RestoreFailed") && !starts_servers(&w));
    request(&mut w, "2");
    assert_eq!(w.applied("Job").len(), 1);
    w.observed.quorum = Some(Err("no response".to_owned()));
    assert!(!starts_servers(&w));
}

/// Three members, of which the first `lost` run with empty volumes, and a request that names the last.
fn with_survivor(lost: usize) -> World {
    let mut w = World::settled(3, 3, 1);
    w.reconcile();
    w.observed.claims.get_mut("data-c-meta-2").unwrap().uuid = Some("meta-uuid-2".to_owned());
    w.observed.metas.extend(World::empty(3, 3, 1).observed.metas.into_iter().take(lost));
    w.observed.quorum = Some(Err("no response".to_owned()));
    w.change(&json!({
        "backups": {"schedule": "@hourly", "claimName": "mine"},
        "restoreMetadata": {"id": "1", "member": "c-meta-2"},
    }));
    w
}

#[test]
fn rule_24_a_survivor_is_replaced_only_after_its_export_and_then_restores_the_quorum() {
    let mut w = with_survivor(2);
    assert!(w.condition("QuorumReady").contains("c-meta-2 has survived: keep its volume"));
    let export = w.applied("Job").remove(0);
    let args = &export["spec"]["template"]["spec"]["containers"][0]["args"];
    assert!(args[4].as_str().unwrap().starts_with("--member=c-meta-2."), "{args}");
    w.store(export.clone());
    assert_eq!((w.reconcile().verdict.reason.as_str(), w.deeds()), ("ExportingMember", vec![]));

    let mut failed = w.clone();
    finish(&mut failed, export.clone(), 1, &[("restore", false, "no space")]);
    assert_eq!((failed.stalled().0.as_str(), failed.deeds()), ("ExportFailed", vec![]));

    finish(&mut w, export.clone(), 1, &[("restore", true, "")]);
    let mut other_volume = w.clone();
    other_volume.observed.claims.get_mut("data-c-meta-2").unwrap().uid = "another".to_owned();
    assert!(matches!(other_volume.deeds()[..], [Action::Prune { .. }]));
    assert!(matches!(&w.deeds()[..], [Action::DeleteClaim { name, .. }] if name == "data-c-meta-2"));
    assert!(w.replaced().is_empty());
    w.observed.claims.get_mut("data-c-meta-2").unwrap().deleting = true;
    assert_eq!(w.replaced(), ["c-meta-2"]);
    w.observed.pods.remove("c-meta-2");
    assert!(matches!(w.deeds()[..], [Action::Prune { .. }]));

    w.observed.children.clear();
    w.set(Role::Meta, None, 3);
    (w.observed.metas, w.observed.quorum) = (World::empty(3, 3, 1).observed.metas, None);
    assert_eq!(w.reconcile().verdict.reason, "Restoring");
    w.observed.sets.values_mut().filter(|set| set.role != Some(Role::Meta)).for_each(|set| set.replicas = 0);
    w.observed.pods.retain(|_, pod| pod.role == Some(Role::Meta));
    let restore = w.applied("Job").remove(0).to_string();
    assert!(restore.contains(r#""restore","--yes""#) && restore.contains(&args[3].to_string()), "{restore}");
}

#[test]
fn a_stopped_survivor_is_exported_from_its_volume() {
    let mut w = with_survivor(2);
    w.observed.metas.insert("c-meta-2".to_owned(), Err("not responding".to_owned()));
    w.observed.quorum = None;
    let job = w.applied("Job").remove(0).to_string();
    assert!(job.contains("--data-dir=/data/meta") && job.contains("data-c-meta-2"), "{job}");
    assert_eq!(w.deeds(), []);
    assert!(!job.contains("--omit-keys"), "{job}");
    w.cluster.spec.omit_keys_from_backups = true;
    assert!(w.applied("Job").remove(0).to_string().contains("--omit-keys"));
}

#[test]
fn only_the_quorum_restarts_to_omit_the_keys() {
    let (plain, mut w) = (World::settled(1, 3, 1), World::settled(1, 3, 1));
    w.change(&json!({"omitKeysFromBackups": true}));
    assert!(w.child("StatefulSet", "c-meta").to_string().contains("--omit-keys-from-backups=true"));
    for name in ["c-broker", "c-bookie-hot"] {
        assert_eq!(w.child("StatefulSet", name), plain.child("StatefulSet", name));
    }
}

#[test]
fn rule_24_a_member_is_not_exported_while_a_majority_may_have_its_data() {
    let mut w = with_survivor(1);
    w.observed.metas.insert("c-meta-1".to_owned(), Err("not responding".to_owned()));
    assert!(w.condition("MetadataRestored").starts_with("QuorumNotLost"));
    assert!(w.applied("Job").is_empty() && w.deeds().is_empty());

    // The request is used up once the quorum responds, so it may stay in the manifest.
    let settled = World::settled(3, 3, 1).observed;
    (w.observed.metas, w.observed.quorum) = (settled.metas, settled.quorum);
    w.reconcile();
    let lost = with_survivor(2).observed;
    (w.observed.metas, w.observed.quorum) = (lost.metas, lost.quorum);
    assert!(w.applied("Job").is_empty() && w.deeds().is_empty());
}

/// Five members, of which the first `lost` run with empty volumes, and a request that names `member`.
fn five_with_survivor(lost: usize, member: &str) -> World {
    let mut w = World::settled(5, 3, 1);
    w.reconcile();
    w.observed.metas.extend(World::empty(5, 3, 1).observed.metas.into_iter().take(lost));
    w.observed.quorum = Some(Err("no response".to_owned()));
    w.change(&json!({
        "backups": {"schedule": "@hourly", "claimName": "mine"},
        "restoreMetadata": {"id": "1", "member": member},
    }));
    w
}

#[test]
fn rule_24_voters_that_the_spec_no_longer_lists_count_for_the_majority() {
    let mut w = five_with_survivor(2, "c-meta-2");
    w.cluster.spec.meta.replicas = 3;
    assert!(w.condition("MetadataRestored").starts_with("QuorumNotLost"));
    assert!(w.applied("Job").is_empty());

    // A voter without a pod may still have its data.
    w.observed.metas.remove("c-meta-4");
    assert!(w.condition("MetadataRestored").starts_with("QuorumNotLost"));
}

#[test]
fn only_a_survivor_that_is_not_named_may_be_deleted_after_a_failed_export() {
    for (mut w, is_named) in [(five_with_survivor(3, "c-meta-4"), false), (with_survivor(2), true)] {
        let export = w.applied("Job").remove(0);
        finish(&mut w, export, 1, &[("restore", false, "damaged")]);
        let (reason, message) = w.stalled();
        assert_eq!(reason, "ExportFailed");
        assert_eq!(message.contains("delete the claim"), !is_named, "{message}");
        assert_eq!(message.contains("data-c-meta-3"), !is_named, "{message}");
    }
}

#[test]
fn a_request_must_name_a_member_with_data() {
    for (member, why) in [("c-meta-0", "has no data, but c-meta-2 has"), ("d-meta-0", "must be one of")] {
        let mut w = with_survivor(2);
        w.change(&json!({"restoreMetadata": {"id": "1", "member": member}}));
        assert!(w.stalled().1.contains(why));
        assert!(w.applied("Job").is_empty() && w.deeds().is_empty());
    }
}

#[test]
fn a_drill_runs_no_backups_even_after_its_request_is_removed() {
    let mut w = scheduled();
    begin_restore(&mut w);
    w.observed.children.clear();
    w.change(&json!({"restoreMetadata": {"id": "1", "backup": "latest", "drill": true}}));
    let container = w.applied("Job").remove(0)["spec"]["template"]["spec"]["containers"][0].take();
    assert!(container["args"].as_array().unwrap().contains(&json!("--drill")));
    assert_eq!(container["volumeMounts"][0]["readOnly"], true);
    assert!(w.applied("CronJob").is_empty());

    revive_quorum(&mut w);
    assert!(w.clone().condition("Drill").starts_with("NotADrill"));
    w.quorum().is_drill = true;
    w.cluster.spec.restore_metadata = None;
    for quorum in [w.observed.quorum.clone(), Some(Err("no response".to_owned()))] {
        w.observed.quorum = quorum;
        assert!(w.condition("Drill").starts_with("Rehearsing"));
        assert!(w.applied("CronJob").is_empty() && w.applied("Job").is_empty());
    }
}
