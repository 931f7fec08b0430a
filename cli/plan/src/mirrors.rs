//! The effects of a change on mirrors.

use tidemill_crd::{Mirror, mirror::PromotionMode, plan::mirror_blocked};

use super::{
    adoption,
    clusters::Clusters,
    finding::{Effect, Findings},
    objects::{Change, Item},
    steps::{self, Step},
};

pub(super) fn plan(change: &Change<Mirror>, clusters: &Clusters, findings: &mut Findings) {
    for step in steps::of(change, "mirror", clusters, findings) {
        match step {
            Step::Apply { old, new } => {
                adoption::of_other(old, new, "mirror", findings);
                apply(old.map(|old| &old.object), new, clusters, findings);
            }
            Step::Remove(old) => {
                let message = "copying stops; its topics stay, and are read-only unless they were promoted";
                findings.add(&old.origin, Effect::MirrorStopped, message);
            }
        }
    }
}

fn apply(old: Option<&Mirror>, new: &Item<Mirror>, clusters: &Clusters, findings: &mut Findings) {
    if let Some(verdict) = mirror_blocked(&new.object, &new.origin.id.namespace, &clusters.gate(new, &[])) {
        findings.add_if_blocked(&new.origin, &verdict);
        return;
    }
    let spec = &new.object.spec;
    let sources = clusters.after(&new.object).map(|cluster| &cluster.spec.mirror_sources);
    if sources.is_some_and(|sources| sources.iter().all(|source| source.name != spec.source)) {
        let message = format!(
            "it copies nothing until its Cluster has the source {} in spec.mirrorSources",
            spec.source
        );
        findings.add(&new.origin, Effect::Waits, message);
    }
    let done = old.and_then(|old| old.spec.resync.as_ref());
    if let Some(resync) = spec.resync.as_ref().filter(|resync| done.is_none_or(|done| done.id != resync.id)) {
        let message = "the local records of these topics are deleted and copied again";
        findings.add(&new.origin, Effect::RecordsDeleted, message).detail(resync.topics.clone());
    }
    if let Some(promote) =
        spec.promote.as_ref().filter(|_| old.is_none_or(|old| old.spec.promote != spec.promote))
    {
        let message = match promote.mode {
            PromotionMode::Planned => {
                "these topics are promoted once they are copied, and a revert does not undo that"
            }
            PromotionMode::Forced => {
                "these topics are promoted at once, without the records that are not copied yet"
            }
        };
        findings.add(&new.origin, Effect::TopicsPromoted, message).detail(promote.topics.clone());
    }
}
