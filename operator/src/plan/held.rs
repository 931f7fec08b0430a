//! Keeps a new pod template out of its StatefulSet until the update may begin (rule 11).
//!
//! Kubernetes creates every pod from the current template, so an eviction or an autoscaler would otherwise start an update that waits
//! for approval or for a maintenance window.

use serde_json::Value;
use tidemill_crd::cluster::UpdateStrategy;

use super::{Action, Draft, Input, consent::Consent, kept};
use crate::{
    names::{ANNOTATION_FORM, ANNOTATION_INPUTS, Role},
    observe::{PodView, SetView},
    render::{self, RenderError, Wishes},
};

/// Annotation of a StatefulSet: the digest of the last template with which a pod became ready. It tells a template that does not work
/// from one whose pods were all evicted.
const ANNOTATION_PROVEN: &str = "tidemill.dev/template-proven";

/// Gives the sets that have to wait their current template, and records their names in the draft.
pub(super) fn plan(input: &Input<'_>, consent: &Consent, children: &mut [Value], draft: &mut Draft) {
    let updates = &input.cluster.spec.updates;
    if never_waits(input) {
        return;
    }
    let mut is_earlier_role_busy = false;
    for role in Role::ALL {
        // A window can close in the middle of an update, so a role gets its template only when its turn has come.
        let waits_for_turn = is_earlier_role_busy && !updates.windows.is_empty();
        for set in input.observed.sets.values().filter(|set| set.role == Some(role) && !set.deleting) {
            let Some(current) = Current::of(input, set) else { continue };
            is_earlier_role_busy |= !set.settled || current.pods.iter().any(|pod| !current.is_latest(pod));
            let desired =
                children.iter_mut().find(|c| c["kind"] == "StatefulSet" && c["metadata"]["name"] == set.name);
            let Some(desired) = desired else { continue };
            if let Some(proven) = current.proven() {
                desired["metadata"]["annotations"][ANNOTATION_PROVEN] = proven.into();
            }
            let form = annotation(desired, ANNOTATION_FORM);
            // A revert goes back to the template that the pods still run.
            if form == Some(current.form) || form == current.proven() {
                continue;
            }
            let is_applied = !draft.actions.contains(&Action::HoldSet { name: set.name.clone() });
            is_earlier_role_busy |= is_applied;
            let waits = match consent.waits_for {
                Some(_) => !current.has_never_worked(input),
                // The update may be the fix that an earlier role needs.
                None => waits_for_turn && !current.has_failing_pod(input),
            };
            if waits {
                current.keep(desired, consent, draft);
            }
        }
    }
}

/// The names of the sets that have to wait. Other children depend on them, so they are needed before those are rendered.
pub(super) fn sets(
    input: &Input<'_>,
    consent: &Consent,
    wishes: &Wishes,
    draft: &Draft,
) -> Result<Vec<String>, RenderError> {
    if never_waits(input) {
        return Ok(Vec::new());
    }
    let mut children = render::children(input.cluster, input.names, wishes)?;
    kept::forms(input, &mut children);
    let mut trial = Draft { actions: draft.actions.clone(), ..Draft::default() };
    plan(input, consent, &mut children, &mut trial);
    Ok(trial.held_sets)
}

fn never_waits(input: &Input<'_>) -> bool {
    let updates = &input.cluster.spec.updates;
    updates.strategy == UpdateStrategy::Auto && updates.windows.is_empty()
}

/// Whether a pod of the StatefulSet with this name has ever become ready.
pub(super) fn has_worked(input: &Input<'_>, name: &str) -> bool {
    let current = input.observed.sets.get(name).and_then(|set| Current::of(input, set));
    current.is_some_and(|set| set.proven().is_some() || set.pods.iter().any(|pod| pod.was_ready))
}

/// Whether the pod's StatefulSet keeps an older template than the spec asks for.
pub(super) fn is_held(draft: &Draft, pod: &PodView) -> bool {
    pod.name.rsplit_once('-').is_some_and(|(set, _)| draft.held_sets.iter().any(|held| held == set))
}

fn annotation<'a>(set: &'a Value, key: &str) -> Option<&'a str> {
    set["metadata"]["annotations"][key].as_str()
}

/// An existing StatefulSet.
struct Current<'a> {
    set: &'a SetView,
    object: &'a Value,
    /// The digest of its template.
    form: &'a str,
    pods: Vec<&'a PodView>,
}

impl<'a> Current<'a> {
    fn of(input: &Input<'a>, set: &'a SetView) -> Option<Self> {
        let object = input.observed.children.get(&("StatefulSet".to_owned(), set.name.clone()))?;
        let pods = input.observed.pods.values().filter(|pod| pod.role == set.role && pod.pool == set.pool);
        Some(Self { set, object, form: annotation(object, ANNOTATION_FORM)?, pods: pods.collect() })
    }

    fn is_latest(&self, pod: &PodView) -> bool {
        self.set.settled && pod.revision == self.set.update_revision
    }

    fn proven(&self) -> Option<&'a str> {
        let works = self.pods.iter().any(|pod| pod.was_ready && self.is_latest(pod));
        if works { Some(self.form) } else { annotation(self.object, ANNOTATION_PROVEN) }
    }

    fn has_failing_pod(&self, input: &Input<'_>) -> bool {
        self.pods.iter().any(|pod| !pod.ready && pod.trouble.is_some())
            || input.observed.refusals.of("StatefulSet", &self.set.name).is_some()
    }

    /// No pod has become ready with the current template, although one has tried. Keeping it would only delay its fix.
    fn has_never_worked(&self, input: &Input<'_>) -> bool {
        match self.proven() {
            Some(proven) => proven != self.form && self.has_failing_pod(input),
            None => {
                self.has_failing_pod(input)
                    || (self.set.replicas > 0 && self.pods.iter().all(|pod| !pod.was_ready))
            }
        }
    }

    fn keep(&self, desired: &mut Value, consent: &Consent, draft: &mut Draft) {
        for key in [ANNOTATION_INPUTS, ANNOTATION_FORM] {
            desired["metadata"]["annotations"][key] = self.object["metadata"]["annotations"][key].clone();
        }
        desired["spec"]["template"] = self.object["spec"]["template"].clone();
        // Recreating the set for another claim template would lose the pod template. Its claims are changed all the same.
        if let Some(claims) = self.object["spec"].get("volumeClaimTemplates") {
            desired["spec"]["volumeClaimTemplates"] = claims.clone();
        }
        let name = &self.set.name;
        draft.actions.retain(|action| !matches!(action, Action::OrphanSet { name: set, .. } if set == name));
        for step in draft.steps.iter_mut().filter(|step| step.target == *name) {
            step.waits_for =
                Some(consent.waits_for.clone().unwrap_or_else(|| "the update of its pods".to_owned()));
        }
        draft.held_sets.push(name.clone());
    }
}
