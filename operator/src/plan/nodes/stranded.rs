//! Gives up a volume that its pod cannot reach any more, once it is certain that others have its data.

use super::{Local, expected_pods, has_started, joining};
use crate::{
    names::Role,
    observe::{Dependence, NodeState, VoterView},
    plan::{Action, Draft, Input, unschedulable, volumes},
};

/// Why a volume is kept for now.
enum Kept {
    /// It waits for this, which needs nobody's help.
    Until(String),
    /// It may hold data that no running member has.
    LastReplica(String),
}

/// Returns the reason and message for the volume that most needs attention, if any is stranded.
pub(super) fn plan(
    input: &Input<'_>,
    all: &[Local<'_>],
    voters: &[VoterView],
    after_s: u64,
    draft: &mut Draft,
) -> Option<(&'static str, String)> {
    let mut previous = starting(input, all);
    let mut reports = Vec::new();
    for volume in all.iter().filter(|volume| volume.is_stranded()) {
        let pod = volume.claim.pod();
        // A retired bookie cannot return, so there is nothing to wait for.
        let is_due = volume.pod.is_some_and(|pod| unschedulable::has_waited(input, pod, after_s))
            || volume.claim.uuid.as_ref().is_some_and(|uuid| volumes::retired(input, uuid));
        let checked = if !is_due {
            Err(Kept::Until("the pod to be pending for spec.nodeReplacement.after".to_owned()))
        } else if volume.is(Role::Meta) {
            check_meta(input, all, pod, voters)
        } else {
            check_bookie(input, volume, draft)
        };
        let checked = checked.and_then(|()| match &previous {
            Some(other) => Err(Kept::Until(format!("{other} to start"))),
            None => Ok(()),
        });
        let state = if volume.state == NodeState::Gone { "gone" } else { "cordoned" };
        let cause = format!("the volume of {pod} is tied to node {}, which is {state}", volume.node);
        match checked {
            Ok(()) => {
                volume.give_up(draft);
                previous = Some(pod.to_owned());
                reports.push(("ReplacingVolume", format!("{cause}: recreating its claim")));
            }
            Err(Kept::Until(what)) => {
                reports.push(("ReplacingVolume", format!("{cause}: waiting for {what}")));
                draft.step("DeleteVolume", &volume.claim.name, Some(what));
            }
            Err(Kept::LastReplica(why)) => {
                let message =
                    format!("{cause}, and is kept because {why}: see docs/ops/kubernetes/replace-a-disk.md");
                reports.insert(0, ("LastReplica", message));
            }
        }
    }
    reports.into_iter().next()
}

/// An empty member that is about to start, such as the previous replacement. One that finds no node is not waited for.
fn starting(input: &Input<'_>, all: &[Local<'_>]) -> Option<String> {
    let mut pods = [Role::Meta, Role::Bookie].into_iter().flat_map(|role| expected_pods(input, all, role));
    pods.find(|pod| !has_started(input, pod) && !unschedulable::is_stuck(input, pod))
}

/// A majority that responds has every committed entry.
fn check_meta(input: &Input<'_>, all: &[Local<'_>], pod: &str, voters: &[VoterView]) -> Result<(), Kept> {
    let observed = input.observed;
    if matches!(observed.metas.get(pod), Some(Ok(_))) {
        return Err(Kept::Until("the member to stop".to_owned()));
    }
    let responding: Vec<u64> =
        observed.metas.values().flatten().filter(|m| !m.empty()).map(|m| m.node).collect();
    let alive = voters.iter().filter(|voter| responding.contains(&voter.node)).count();
    if alive * 2 <= voters.len() || !matches!(observed.quorum, Some(Ok(_))) {
        return Err(Kept::LastReplica("the other members do not form a quorum".to_owned()));
    }
    joining(input, all, voters)
        .map_or(Ok(()), |other| Err(Kept::Until(format!("{other} to join the quorum"))))
}

/// Declares the bookie lost, which starts the repair and ends by itself if the bookie returns. The claim does not wait for the
/// retirement, because without a spare the repair needs the bookie that replaces it.
fn check_bookie(input: &Input<'_>, volume: &Local<'_>, draft: &mut Draft) -> Result<(), Kept> {
    let claim = volume.claim;
    if !matches!(input.observed.quorum, Some(Ok(_))) {
        return Err(Kept::Until("the metadata quorum".to_owned()));
    }
    if let Some(uuid) = claim.uuid.as_ref().filter(|uuid| volumes::state(input, uuid).is_none()) {
        return Err(Kept::LastReplica(format!("the metadata quorum does not know its bookie {uuid}")));
    }
    for member in unschedulable::bookies_of(input, claim.pod()) {
        let uuid = &member.uuid;
        if member.live {
            return Err(Kept::Until(format!("the session of {uuid} to end")));
        }
        if member.state != "lost" {
            draft.actions.push(Action::MarkLost { uuid: uuid.clone(), pod: claim.pod().to_owned() });
            return Err(Kept::Until(format!("{uuid} to be declared lost")));
        }
        match input.observed.dependence.get(uuid) {
            Some(Ok(Dependence::Unused | Dependence::Replicated)) => {}
            Some(Ok(Dependence::LastReplica(ledger))) => {
                return Err(Kept::LastReplica(format!("it may have the last replica of ledger {ledger}")));
            }
            Some(Err(_)) | None => return Err(Kept::Until(format!("the list of the ledgers of {uuid}"))),
        }
    }
    Ok(())
}
