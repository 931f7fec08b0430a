//! With `force`, Flux deletes an object whose change the API server refuses, and then fails to create it again. Nobody has asked for
//! that deletion, so a Topic needs a `purgeAfter` within which somebody sees the alert.

use std::collections::BTreeSet;

use tidemill_crd::Duration;

use super::{
    finding::{Effect, Findings, ObjectId},
    tree::{Document, Tree},
};

/// A day, and an hour for the alert to start.
const SAFE_PURGE_AFTER_HOURS: u64 = 25;

pub(super) fn warn_of_short_purges(tree: &Tree, findings: &mut Findings) {
    let forces = |applier: &&Document| {
        applier.value["kind"] == "Kustomization" && applier.value["spec"]["force"] == true
    };
    let forcing: BTreeSet<ObjectId> = tree.related.iter().filter(forces).map(Document::id).collect();
    for topic in tree.documents.iter().filter(|document| document.value["kind"] == "Topic") {
        let spec = &topic.value["spec"];
        let Some(purge_after) = spec["purgeAfter"].as_str() else { continue };
        let is_short =
            Duration::new(purge_after).millis().is_ok_and(|ms| ms < SAFE_PURGE_AFTER_HOURS * 3_600_000);
        let is_forced = topic.applier.as_ref().is_some_and(|applier| forcing.contains(applier))
            || topic.sets("force", "enabled");
        let keeps_records = spec["deletionProtection"] == true
            || spec["deletionPolicy"].as_str().is_some_and(|policy| policy != "Delete");
        if is_short && is_forced && !keeps_records {
            let message = format!(
                "Flux applies it with `force`, and so deletes it after an invalid change, which purges its records after {purge_after}; \
                 turn `force` off, or raise spec.purgeAfter to {SAFE_PURGE_AFTER_HOURS}h or more"
            );
            findings.add(&topic.origin(), Effect::Advice, message);
        }
    }
}
