//! Takes back a volume size that the storage system has not provided (rule 9).

use tidemill_crd::Quantity;

use super::{Action, Draft, Input};
use crate::{names::Role, observe::ClaimView};

const MIB: u64 = 1 << 20;
/// A younger claim may be about to be bound to an existing volume.
const MIN_BLANK_AGE_S: i64 = 60;

/// The claims of the quorum or of a pool that follow its `storage.size`.
pub(super) fn claims<'a>(
    input: &'a Input<'_>,
    role: Role,
    pool: Option<&'a str>,
) -> impl Iterator<Item = &'a ClaimView> {
    let observed = input.observed;
    let own = observed.claims.values().filter(move |c| c.role == Some(role) && c.pool.as_deref() == pool);
    // What a pod that never started has left behind cannot grow before another pod uses it.
    own.filter(move |c| !c.deleting && (c.uuid.is_some() || observed.pods.contains_key(c.pod())))
}

fn bytes(size: Option<&str>) -> Option<u64> {
    Quantity::new(size?).bytes().ok()
}

/// The size that the spec may go back to: one that all volumes have reached, or 0 while there are none.
pub(super) fn floor(input: &Input<'_>, role: Role, pool: Option<&str>) -> Option<Quantity> {
    let set = input.observed.sets.get(&input.names.set(role, pool));
    let template = set.and_then(|set| set.storage.as_deref());
    let bound = claims(input, role, pool).filter(|claim| claim.bound);
    let sizes: Vec<&str> =
        bound.flat_map(|c| [c.requested.as_deref(), c.capacity.as_deref()]).flatten().collect();
    if sizes.is_empty() {
        return template.map(|_| Quantity::new("0"));
    }
    let valid = template.into_iter().chain(sizes).filter_map(|size| Some((size, bytes(Some(size))?)));
    valid.min_by_key(|(_, bytes)| *bytes).map(|(size, _)| Quantity::new(size))
}

/// Plans the correction of a claim that still asks for more than `size`, and describes it.
pub(super) fn correct(
    input: &Input<'_>,
    claim: &ClaimView,
    size: &Quantity,
    draft: &mut Draft,
) -> Option<String> {
    let wished = size.bytes().ok()?;
    let requested = bytes(claim.requested.as_deref()).filter(|requested| *requested > wished)?;
    if !claim.bound {
        return recreate(input, claim, wished, draft)
            .then(|| format!("recreating {} with {size}", claim.name));
    }
    // Kubernetes accepts a lower request only if it stays above the capacity.
    let capacity = bytes(claim.capacity.as_deref())?;
    let target = if wished > capacity { size.clone() } else { Quantity(format!("{}Mi", capacity / MIB + 1)) };
    if !claim.sizing.is_operator_request || target.bytes().ok()? >= requested {
        return None;
    }
    draft.step("GrowVolume", &claim.name, None);
    draft.actions.push(Action::GrowClaim { claim: claim.name.clone(), size: target.0.clone() });
    Some(format!("lowering the request of {} to {target}", claim.name))
}

/// The request of an unbound claim is immutable. If it has never had a volume, it is deleted with its pod, once the StatefulSet would
/// create it with the right size.
fn recreate(input: &Input<'_>, claim: &ClaimView, wished: u64, draft: &mut Draft) -> bool {
    let observed = input.observed;
    let set = claim.pod().rsplit_once('-').and_then(|(set, _)| observed.sets.get(set));
    let is_set_correct =
        set.is_some_and(|set| !set.deleting && bytes(set.storage.as_deref()) == Some(wished));
    let is_blank = claim.uuid.is_none()
        && !claim.lost
        && claim.sizing.blank_since_s.is_some_and(|since| observed.now_s - since >= MIN_BLANK_AGE_S);
    let pod = observed.pods.get(claim.pod()).filter(|pod| !pod.scheduled);
    let Some(pod) = pod.filter(|_| is_set_correct && is_blank) else { return false };
    draft.step("DeleteVolume", &claim.name, None);
    draft.actions.push(Action::DeleteClaim {
        name: claim.name.clone(),
        uid: claim.uid.clone(),
        version: claim.version.clone(),
        uuid: "a volume that was never created".to_owned(),
    });
    draft.actions.push(Action::DeletePod {
        name: pod.name.clone(),
        uid: pod.uid.clone(),
        version: pod.version.clone(),
        why: "its claim is recreated with a smaller size".to_owned(),
        announce: None,
    });
    true
}
