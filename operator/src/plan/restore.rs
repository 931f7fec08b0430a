//! Restores a lost quorum from a backup, or without one (rule 24).
//!
//! A restore initializes the quorum and then imports the backup. A broker that joined in between would take the empty quorum for the
//! cluster's. Bookies and brokers therefore stay stopped until the quorum lists members or is being rebuilt, even if the request is
//! withdrawn.

use std::collections::BTreeSet;

use serde_json::Value;
use tidemill_crd::{Cluster, ClusterSpec, ConditionChange, Outcome, Verdict};

use super::{Action, Draft, Input, Quorum, Stall, jobs, optional::old_condition, rebuild, survivor};
use crate::{
    names::{LABEL_ROLE, RESTORE, Role},
    render::{FROM_BUCKET, Jobs, NO_BACKUP, RenderError},
};

pub(super) const CONDITION: &str = "MetadataRestored";

/// The states in which bookies and brokers are stopped. The condition stores them between reconciles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unfinished {
    Restoring,
    Failed,
}

impl Unfinished {
    /// The state that the status records.
    fn of(cluster: &Cluster) -> Option<Self> {
        let old = old_condition(cluster, CONDITION)?;
        [Self::Restoring, Self::Failed].into_iter().find(|state| state.reason() == old.reason)
    }

    fn reason(self) -> &'static str {
        match self {
            Self::Restoring => "Restoring",
            Self::Failed => "RestoreFailed",
        }
    }

    fn outcome(self) -> Outcome {
        match self {
            Self::Restoring => Outcome::Working,
            Self::Failed => Outcome::Rejected,
        }
    }
}

/// Whether the status reports a lost quorum or an unfinished restore. None of the Cluster's objects is Ready then, so each is
/// reconciled afterwards, and is created again if the backup lacks it.
pub(crate) fn has_lost_metadata(cluster: &Cluster) -> bool {
    Unfinished::of(cluster).is_some()
        || rebuild::is_recorded(cluster)
        || old_condition(cluster, "QuorumReady").is_some_and(|old| old.reason == Stall::QuorumLost.reason())
}

/// Returns the first problem, which starts with its field.
pub(super) fn check(spec: &ClusterSpec) -> Result<(), String> {
    let Some(request) = &spec.restore_metadata else { return Ok(()) };
    let has_claim = spec.backups.as_ref().is_some_and(|b| b.claim_name.is_some());
    let backup = match (&request.backup, &request.member) {
        (Some(backup), None) => backup,
        (None, Some(_)) if request.drill => {
            return Err("spec.restoreMetadata.drill: requires backup instead of member".to_owned());
        }
        (None, Some(_)) if has_claim => return Ok(()),
        (None, Some(_)) => {
            return Err("spec.restoreMetadata.member: requires spec.backups.claimName".to_owned());
        }
        _ => return Err("spec.restoreMetadata: set exactly one of backup and member".to_owned()),
    };
    let (field, is_set) = match backup.as_str() {
        NO_BACKUP => return Ok(()),
        FROM_BUCKET => ("spec.offload", spec.offload.is_some()),
        _ => ("spec.backups.claimName", has_claim),
    };
    if is_set { Ok(()) } else { Err(format!("spec.restoreMetadata.backup: {backup:?} requires {field}")) }
}

/// Returns the Job, once it may run.
pub(super) fn plan(
    input: &Input<'_>,
    quorum: &Quorum,
    render: Jobs<'_>,
    draft: &mut Draft,
) -> Result<Option<Value>, RenderError> {
    let (spec, observed) = (&input.cluster.spec, input.observed);
    let request = spec.restore_metadata.as_ref().filter(|r| draft.backups.restore_id.as_ref() != Some(&r.id));
    let runs = jobs::of(input, RESTORE);
    let has_begun = Unfinished::of(input.cluster).is_some();
    let has_members = observed.quorum.iter().flatten().map(|view| !view.members.is_empty()).next();
    let is_lost = matches!(quorum, Quorum::Stalled { cause: Stall::QuorumLost, .. });
    // The Cluster's status is gone if it was deleted in the middle of a restore.
    let is_half_done = has_members == Some(false)
        && observed.claims.values().any(|claim| claim.role == Some(Role::Bookie) && claim.uuid.is_some());

    let is_rebuilding = rebuild::is_running(input);
    let was_restoring = has_begun || rebuild::is_recorded(input.cluster);
    if is_rebuilding || (has_members == Some(true) && (was_restoring || request.is_some())) {
        if let Some(request) = request {
            draft.backups.restore_id = Some(request.id.clone());
        }
        if is_rebuilding {
            rebuild::report(input, draft);
            return Ok(None);
        }
        let ignored =
            "the request was ignored, because the quorum has its data; a later restore needs a new id";
        draft.conditions.push(if was_restoring {
            let restored = "the quorum has its metadata again; credentials and grants that were revoked after the \
                            backup work again until their User is reconciled, so revoke those of other users again";
            ConditionChange::new(CONDITION, true, "Restored", restored)
        } else {
            ConditionChange::new(CONDITION, false, "QuorumNotLost", ignored)
        });
        return Ok(None);
    }
    if rebuild::is_recorded(input.cluster) && observed.quorum.is_none() && !is_lost {
        // No member responds, so the condition stays as it is, and with it the other objects wait.
        return Ok(None);
    }
    let Some(request) = request else {
        if has_begun && !(is_lost && runs.is_empty()) {
            stop_servers(input, draft);
            report(
                draft,
                Unfinished::Failed,
                "a restore is unfinished: set spec.restoreMetadata with a new id".to_owned(),
            );
        } else if is_lost && spec.restore_metadata.is_some() {
            let why = "this spec.restoreMetadata.id has been used: change it to restore again";
            draft.conditions.push(ConditionChange::new(CONDITION, false, "RequestUsed", why));
        } else if runs.is_empty() && (has_lost_metadata(input.cluster) || spec.restore_metadata.is_none()) {
            draft.conditions.push(ConditionChange::absent(CONDITION));
        }
        return Ok(None);
    };
    if !(has_begun || is_lost || is_half_done) {
        if let Quorum::Stalled { cause: cause @ Stall::NothingToRestore, why } = quorum {
            draft.conditions.push(ConditionChange::new(CONDITION, false, cause.reason(), why));
            return Ok(None);
        }
        if let Some(member) = request.member.as_ref().filter(|_| !matches!(quorum, Quorum::Stalled { .. })) {
            return survivor::plan(input, request, member, render, draft);
        }
        let why = "the restore from a backup begins when all quorum members run with empty volumes; if a member still has its \
                   data, keep it and set spec.restoreMetadata.member instead";
        draft.conditions.push(ConditionChange::new(CONDITION, false, "QuorumNotLost", why));
        return Ok(None);
    }
    let has_id = input.cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some());
    if request.backup.as_deref() == Some(NO_BACKUP) && is_lost && !has_id {
        learn_cluster_id(input, draft);
        return Ok(None);
    }

    let are_stopped = stop_servers(input, draft);
    let job = render.restore(request, rebuild::expected_bookies(input))?;
    let run = runs.iter().find(|run| job["metadata"]["name"] == run.name);
    // The condition is stored first, so that the servers stay stopped whatever the Job does.
    let may_start = has_begun && are_stopped && runs.is_empty() && (is_lost || has_members == Some(false));
    if let Some(failure) = run.and_then(|run| run.failure(input)) {
        let retry = survivor::retry_advice(request);
        let message = format!("{}; change spec.restoreMetadata to try again{retry}", failure.message);
        report(draft, Unfinished::Failed, message);
    } else {
        let message = match run {
            Some(run) => run.obstacle(input).unwrap_or_else(|| format!("waiting for Job {}", run.name)),
            None if are_stopped => "waiting to start the Job, which needs all quorum members".to_owned(),
            None => "stopping the bookies and brokers".to_owned(),
        };
        report(draft, Unfinished::Restoring, message);
    }
    Ok((run.is_some() || may_start).then_some(job))
}

/// Without a backup, only the bookies know the ID of a Cluster that was created again. The status keeps it while they are stopped.
fn learn_cluster_id(input: &Input<'_>, draft: &mut Draft) {
    let ids: BTreeSet<&String> =
        input.observed.bookies.values().flatten().filter_map(|bookie| bookie.cluster.as_ref()).collect();
    let (reason, why) = if ids.len() > 1 {
        (Stall::ForeignVolume.reason(), "the bookies' volumes belong to different clusters")
    } else {
        draft.cluster_id = ids.first().map(|id| (*id).clone());
        ("WaitingForBookies", "the restore begins when a bookie has reported the cluster's ID")
    };
    draft.conditions.push(ConditionChange::new(CONDITION, false, reason, why));
}

fn report(draft: &mut Draft, state: Unfinished, message: String) {
    draft.restore = Some(Verdict::new(state.outcome(), state.reason(), message.clone()));
    draft.conditions.push(ConditionChange::new(CONDITION, false, state.reason(), message));
}

/// Scales all bookies and brokers to zero, and returns whether their pods are gone.
fn stop_servers(input: &Input<'_>, draft: &mut Draft) -> bool {
    let is_server = |role: Option<Role>| matches!(role, Some(Role::Bookie | Role::Broker));
    draft.actions.retain(|action| !matches!(action, Action::ScaleSet { .. } | Action::OrphanSet { .. }));
    let mut are_stopped = !input.observed.pods.values().any(|pod| is_server(pod.role));
    for set in input.observed.sets.values().filter(|set| is_server(set.role)) {
        are_stopped &= set.replicas == 0 && set.settled;
        if set.replicas > 0 {
            draft.actions.push(Action::ScaleSet {
                name: set.name.clone(),
                version: set.version.clone(),
                replicas: 0,
            });
        }
    }
    are_stopped
}

/// Whether applying this child would start bookies or brokers.
pub(super) fn starts_servers(child: &Value) -> bool {
    child["kind"] == "StatefulSet" && child["metadata"]["labels"][LABEL_ROLE] != Role::Meta.name()
}
