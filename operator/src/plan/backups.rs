//! Schedules backups and reports their results. A failed backup does not affect Ready.

use serde_json::Value;
use tidemill_crd::{ClusterSpec, ConditionChange, cluster::BackupStatus};

use super::{
    Draft, Input, drill, first_backup, jobs,
    optional::{live, old_condition},
    overdue,
};
use crate::{
    names::{BACKUP, VERIFY},
    observe::{CRON_JOB, ContainerExit},
    render::{Jobs, RenderError},
};

pub(super) const CONDITION: &str = "BackedUp";

/// Returns the first problem, which starts with its field. The API server validates the schedule.
pub(super) fn check(spec: &ClusterSpec) -> Result<(), String> {
    if spec.offload.is_none() && spec.backups.as_ref().is_some_and(|backups| backups.claim_name.is_none()) {
        return Err("spec.backups.claimName: is required, because the Cluster has no spec.offload".to_owned());
    }
    Ok(())
}

/// Returns the CronJob, and the Job of the first backup.
pub(super) fn plan(
    input: &Input<'_>,
    render: Jobs<'_>,
    draft: &mut Draft,
) -> Result<Vec<Value>, RenderError> {
    record(&input.observed.exits, &mut draft.backups);
    // A drill has the ID of the original, so its backups would displace the original's.
    let Some(backups) = input.cluster.spec.backups.as_ref().filter(|_| !drill::is_drill(input)) else {
        if live(input, CRON_JOB).next().is_none() {
            draft.conditions.push(ConditionChange::absent(CONDITION));
        }
        return Ok(Vec::new());
    };
    let runs = jobs::of(input, BACKUP);
    draft.polls |= runs.iter().any(|run| !run.is_finished());
    let stuck = runs.iter().find_map(|run| run.obstacle(input));
    let last = runs.iter().find(|run| run.is_finished()).map(|run| run.failure(input));
    let old = old_condition(input.cluster, CONDITION).filter(|old| old.reason != overdue::REASON);
    let mut condition = match (stuck, last, old) {
        (Some(why), ..) => ConditionChange::new(CONDITION, false, "BackupPending", why),
        (_, Some(Some(failure)), _) if failure.is_of_bucket => {
            ConditionChange::new(CONDITION, false, "VerifyFailed", failure.message)
        }
        (_, Some(Some(failure)), _) => {
            ConditionChange::new(CONDITION, false, "BackupFailed", failure.message)
        }
        (_, Some(None), _) => ConditionChange::new(CONDITION, true, "Succeeded", "the last run succeeded"),
        (_, None, Some(old)) => {
            ConditionChange::new(CONDITION, old.status == "True", &old.reason, &old.message)
        }
        (_, None, None) => ConditionChange::new(CONDITION, false, "BackupPending", "no run has finished yet"),
    };
    let is_initialized = input.cluster.status.as_ref().is_some_and(|status| status.cluster_id.is_some());
    if let Some(mut message) = overdue::describe(input, backups, &draft.backups).filter(|_| is_initialized) {
        let refusal =
            live(input, CRON_JOB).find_map(|(name, _)| input.observed.refusals.of(CRON_JOB.kind, name));
        if let Some(why) = refusal {
            message += &format!("; the CronJob cannot create a Job: {why}");
        } else if condition.status == Some(false) {
            message += &format!("; {}", condition.message);
        }
        condition = ConditionChange::new(CONDITION, false, overdue::REASON, message);
    }
    draft.conditions.push(condition);
    let mut children = vec![render.schedule(backups, draft.is_restoring() || !is_initialized)?];
    children.extend(first_backup::plan(input, backups, render, draft)?);
    Ok(children)
}

/// The status keeps a result after its pod is deleted.
fn record(exits: &[ContainerExit], status: &mut BackupStatus) {
    for exit in exits.iter().filter(|exit| exit.succeeded) {
        let time = Some(exit.time.clone());
        if exit.container == BACKUP && time > status.last_backup_time {
            status.last_backup = Some(exit.message.clone());
            status.last_backup_time = time;
        } else if exit.container == VERIFY && time > status.last_verified_time {
            status.last_verified_time = time;
        }
    }
}
