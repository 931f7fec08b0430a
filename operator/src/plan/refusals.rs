//! Reports the pods and volumes that Kubernetes or the storage system refuses to create.

use super::{Draft, Input};
use crate::names::{Names, Role};

/// Why pods of a role are missing, or why their volumes are.
fn refusal(input: &Input<'_>, role: Role) -> Option<(&'static str, String)> {
    let observed = input.observed;
    let of_set = observed.sets.values().filter(|set| set.role == Some(role)).find_map(|set| {
        let why = observed.refusals.of("StatefulSet", &set.name)?;
        Some(("PodRefused", format!("StatefulSet {} cannot create a pod or its claim: {why}", set.name)))
    });
    of_set.or_else(|| {
        observed.claims.values().filter(|claim| claim.role == Some(role)).find_map(|claim| {
            let why = observed.refusals.of("PersistentVolumeClaim", &claim.name)?;
            Some(("ProvisioningFailed", format!("{} gets no volume: {why}", claim.name)))
        })
    })
}

/// An addition to the condition of a role's pods.
pub(super) fn explain(input: &Input<'_>, role: Role) -> Option<String> {
    let observed = input.observed;
    refusal(input, role).map(|(_, message)| message).or_else(|| {
        let why = observed.refusals.unreadable.as_ref()?;
        let sets = observed.sets.values().filter(|set| set.role == Some(role));
        let mut pods = sets.flat_map(|set| (0..set.replicas).map(|ordinal| Names::pod(&set.name, ordinal)));
        let pod = pods.find(|pod| !observed.pods.contains_key(pod))?;
        Some(format!("{pod} does not exist, and the Events that say why cannot be read: {why}"))
    })
}

/// A refusal becomes the reason of Ready, because it causes whatever else the Cluster waits for. It does not stall the Cluster:
/// Kubernetes retries, and a quota may have room again soon.
pub(super) fn report(input: &Input<'_>, draft: &mut Draft) {
    if let Some((reason, message)) = Role::ALL.into_iter().find_map(|role| refusal(input, role)) {
        draft.open.insert(0, (reason.to_owned(), message));
    }
}
