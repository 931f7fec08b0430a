//! Tells from the schedule whether a backup is overdue. A Job that is never created, or never gets a pod, does not fail.

use tidemill_crd::{
    Cluster,
    cluster::{BackupStatus, Backups},
};

use super::{
    Input, backups, date,
    optional::{live, old_condition},
};
use crate::{
    observe::{CRON_JOB, seconds},
    schedule::Schedule,
};

/// The reason of the condition `BackedUp`.
pub(super) const REASON: &str = "BackupOverdue";
/// A run has until the next one is due, but enough time to start a pod, and no longer than its Job's deadline.
const MIN_GRACE_S: i64 = 300;
const MAX_GRACE_S: i64 = 3_600;

/// Whether the status reports an overdue backup.
pub(crate) fn is_backup_overdue(cluster: &Cluster) -> bool {
    old_condition(cluster, backups::CONDITION).is_some_and(|condition| condition.reason == REASON)
}

/// Describes the run that is overdue. The text has no part that changes with time (rule 3).
pub(super) fn describe(input: &Input<'_>, spec: &Backups, status: &BackupStatus) -> Option<String> {
    let (_, cron_job) = live(input, CRON_JOB).next()?;
    // Without a claim, a run only verifies the backups in the bucket.
    let recorded =
        if spec.claim_name.is_some() { &status.last_backup_time } else { &status.last_verified_time };
    let since = [
        recorded.as_ref().map(|time| time.0.as_second()),
        seconds(&cron_job["status"]["lastSuccessfulTime"]),
        seconds(&cron_job["metadata"]["creationTimestamp"]),
    ];
    let schedule = Schedule::parse(&spec.schedule)?;
    let due = schedule.next_after(since.into_iter().flatten().max()?)?;
    let grace = (schedule.next_after(due)? - due).clamp(MIN_GRACE_S, MAX_GRACE_S);
    (input.observed.now_s > due + grace)
        .then(|| format!("a backup was due at {}, and none has succeeded since", date(due.unsigned_abs())))
}
