//! Turns the members that have survived the loss of a majority into backups, so that the quorum can be restored (rule 24).
//!
//! A Job exports a member, and the member's volume is deleted only while that Job exists and has succeeded. Each step follows from
//! what is observed, so the operator may stop anywhere. Once all members are empty, [`super::restore`] continues.

use serde_json::Value;
use tidemill_crd::{ConditionChange, Outcome, Verdict, cluster::RestoreMetadata};

use super::{Action, Draft, Input, jobs, restore::CONDITION};
use crate::{
    names::{Names, RESTORE, Role},
    observe::{ClaimView, MetaView},
    render::{ExportSource, Jobs, RenderError, claim_of},
};

fn view<'a>(input: &Input<'a>, pod: &str) -> Option<&'a MetaView> {
    input.observed.metas.get(pod)?.as_ref().ok()
}

fn is_empty(input: &Input<'_>, pod: &str) -> bool {
    view(input, pod).is_some_and(MetaView::empty)
}

fn pods(input: &Input<'_>) -> Vec<String> {
    let set = input.names.set(Role::Meta, None);
    (0..input.cluster.spec.meta.replicas).map(|ordinal| Names::pod(&set, ordinal)).collect()
}

/// All voters, each by its pod's name, or by its address if it has no pod. The spec comes last, because it lists the empty members
/// of a quorum that is growing, and lacks voters of one that is shrinking.
fn voters(input: &Input<'_>) -> Vec<String> {
    let members = input.observed.metas.values().flatten().filter(|member| !member.voters.is_empty());
    if let Some(newest) = members.max_by_key(|member| member.applied) {
        let pod_at = |address: &str| {
            input.observed.metas.keys().find(|pod| input.names.address(Role::Meta, pod) == address)
        };
        return newest.voters.iter().map(|v| pod_at(&v.address).unwrap_or(&v.address).clone()).collect();
    }
    let recorded = input.cluster.status.iter().flat_map(|status| &status.members);
    let recorded: Vec<String> = recorded
        .filter(|member| member.role == Role::Meta.name())
        .map(|member| member.name.clone())
        .collect();
    if recorded.is_empty() { pods(input) } else { recorded }
}

/// Whether so many voters run with empty volumes that the rest can never be a majority. A silent member may still have its data.
fn is_majority_lost(input: &Input<'_>) -> bool {
    let voters = voters(input);
    let empty = voters.iter().filter(|pod| is_empty(input, pod)).count();
    !matches!(input.observed.quorum, Some(Ok(_))) && empty > 0 && empty * 2 >= voters.len()
}

/// The claims that have a member's data.
fn survivors<'a>(input: &Input<'a>) -> Vec<&'a ClaimView> {
    let with_data = |pod: &String| {
        let claim = input.observed.claims.get(&claim_of(pod))?;
        view(input, pod).map_or(claim.uuid.is_some(), |member| !member.empty()).then_some(claim)
    };
    pods(input).iter().filter_map(with_data).collect()
}

/// The end of a message about a quorum that has lost its majority, if a member has survived.
pub(super) fn advice(input: &Input<'_>) -> Option<String> {
    let survivors = survivors(input);
    let pod = survivors.first().filter(|_| is_majority_lost(input))?.pod();
    Some(format!(
        "; a majority has empty volumes, but {pod} has survived: keep its volume, and name it in spec.restoreMetadata.member, \
         see docs/ops/restore.md"
    ))
}

/// The end of the message of a failed restore. The member is empty by then, so another request needs its export.
pub(super) fn retry_advice(request: &RestoreMetadata) -> String {
    request.member.as_ref().map_or_else(String::new, |member| {
        let file = Jobs::export_file(request, member);
        format!(", with backup instead of member: if {member} was exported, its file is {file}")
    })
}

/// Returns the Job that exports the next survivor. `member` comes last, so that it has its data for as long as any other has.
pub(super) fn plan(
    input: &Input<'_>,
    request: &RestoreMetadata,
    member: &str,
    render: Jobs<'_>,
    draft: &mut Draft,
) -> Result<Option<Value>, RenderError> {
    if !pods(input).iter().any(|pod| pod == member) {
        let why = format!("spec.restoreMetadata.member: must be one of {}", pods(input).join(", "));
        report(draft, Outcome::Rejected, "ExportFailed", why);
        return Ok(None);
    }
    if !is_majority_lost(input) {
        let why = "the restore begins when a majority of the quorum members run with empty volumes";
        draft.conditions.push(ConditionChange::new(CONDITION, false, "QuorumNotLost", why));
        return Ok(None);
    }
    let survivors = survivors(input);
    let Some(claim) = survivors.iter().min_by_key(|claim| claim.pod() == member) else {
        report(
            draft,
            Outcome::Working,
            "ExportingMember",
            "waiting for all quorum members to run".to_owned(),
        );
        return Ok(None);
    };
    if survivors.iter().all(|claim| claim.pod() != member) {
        let why = format!("spec.restoreMetadata.member: {member} has no data, but {} has", claim.pod());
        report(draft, Outcome::Rejected, "ExportFailed", why);
        return Ok(None);
    }
    replace(input, request, claim, render, draft)
}

/// Exports the member of `claim`, and then deletes the claim and the pod.
fn replace(
    input: &Input<'_>,
    request: &RestoreMetadata,
    claim: &ClaimView,
    render: Jobs<'_>,
    draft: &mut Draft,
) -> Result<Option<Value>, RenderError> {
    let member = claim.pod();
    let pod = input.observed.pods.get(member).filter(|pod| pod.scheduled);
    let replacing = format!("replacing the volume of {member}");
    if claim.deleting && pod.is_none() {
        // The Job has to be deleted, because even a finished pod keeps the claim that it has mounted.
        report(draft, Outcome::Working, "ExportingMember", replacing);
        return Ok(None);
    }
    let runs = jobs::of(input, RESTORE);
    let run_of = |job: &Value| runs.iter().find(|run| job["metadata"]["name"] == run.name);
    let file = Jobs::export_file(request, member);
    // The member may have stopped or started since its export.
    let volume = |is_attached| ExportSource::Volume { is_attached };
    for source in [ExportSource::Process, volume(true), volume(false)] {
        let job = render.export(request, member, &claim.uid, source)?;
        if !run_of(&job).is_some_and(|run| run.has_succeeded()) {
            continue;
        }
        if !claim.deleting {
            draft.actions.push(Action::DeleteClaim {
                name: claim.name.clone(),
                uid: claim.uid.clone(),
                version: claim.version.clone(),
                uuid: claim.uuid.clone().unwrap_or_else(|| member.to_owned()),
            });
        } else if let Some(pod) = pod.filter(|pod| !pod.deleting) {
            draft.actions.push(Action::DeletePod {
                name: pod.name.clone(),
                uid: pod.uid.clone(),
                version: pod.version.clone(),
                why: format!("its metadata was exported to the backup {file}"),
                announce: None,
            });
        }
        report(draft, Outcome::Working, "ExportingMember", format!("{replacing}, whose backup is {file}"));
        return Ok(Some(job));
    }
    let source = if view(input, member).is_some() { ExportSource::Process } else { volume(pod.is_some()) };
    let job = render.export(request, member, &claim.uid, source)?;
    let run = run_of(&job);
    if let Some(failure) = run.and_then(|run| run.failure(input)) {
        let if_damaged = if request.member.as_deref() == Some(member) {
            String::new()
        } else {
            format!(
                "; if that volume is damaged, delete the claim {} and the pod {member}, because the restore does not need them",
                claim.name
            )
        };
        let why = format!(
            "{}; the volume of {member} is unchanged: change spec.restoreMetadata.id to try again{if_damaged}",
            failure.message
        );
        report(draft, Outcome::Rejected, "ExportFailed", why);
    } else {
        let why = run.and_then(|run| run.obstacle(input));
        let why = why.unwrap_or_else(|| format!("exporting {member} to the backup {file}"));
        report(draft, Outcome::Working, "ExportingMember", why);
    }
    Ok(Some(job))
}

fn report(draft: &mut Draft, outcome: Outcome, reason: &str, message: String) {
    draft.rebuild = Some(Verdict::new(outcome, reason, message.clone()));
    draft.conditions.push(ConditionChange::new(CONDITION, false, reason, message));
}
