//! Pairs the objects that declare the same thing before and after the change, by the operator's rule for handovers.

use std::collections::BTreeMap;

use tidemill_crd::plan::{Claim, Declares, successor};

use super::{
    clusters::Clusters,
    fields,
    finding::{Effect, Findings},
    objects::{Change, Item},
};

/// What happens to one topic, group, exchange, mirror, subject or user.
pub(super) enum Step<'a, K> {
    /// `new` manages it. `old` did so before, and is another object after a rename or a move.
    Apply { old: Option<&'a Item<K>>, new: &'a Item<K> },
    /// Its object is removed, and has no successor.
    Remove(&'a Item<K>),
}

/// The claim under which all objects are planned. The operator applies a successor's spec as an edit of the old object.
pub(super) fn claim() -> Claim {
    Claim { uid: "plan".to_owned(), owner: "plan".to_owned() }
}

/// The steps for one kind, whose objects each declare a `noun`. Reports creations, edits, handovers and conflicts.
pub(super) fn of<'a, K: Declares>(
    change: &'a Change<K>,
    noun: &str,
    clusters: &Clusters,
    findings: &mut Findings,
) -> Vec<Step<'a, K>> {
    let mut declared = BTreeMap::new();
    for (side, items) in [&change.old, &change.new].into_iter().enumerate() {
        for item in items.values() {
            let key = (item.object.cluster_key(), item.object.declared_name());
            declared.entry(key).or_insert_with(|| [Vec::new(), Vec::new()])[side].push(item);
        }
    }
    let mut steps = Vec::new();
    for ((_, name), [before, after]) in declared {
        let thing = format!("{noun} {name}");
        let is_removed = |item: &&Item<K>| !change.new.contains_key(&item.origin.id);
        let removed: Vec<&Item<K>> = before.iter().copied().filter(is_removed).collect();
        // Of several old objects, the removed one may have held the claim.
        let old = removed.first().or(before.first()).copied();
        let Some(new) = manager(old, &after, clusters) else {
            steps.extend(removed.into_iter().map(Step::Remove));
            // These are not admitted, and their planner says why.
            steps.extend(after.into_iter().map(|new| Step::Apply { old: None, new }));
            continue;
        };
        for other in after.iter().filter(|other| other.origin.id != new.origin.id) {
            let message = format!("Conflict: {thing} is also declared by {}", new.origin.id);
            findings.add(&other.origin, Effect::Rejected, message);
        }
        match old {
            None => {
                findings.add(&new.origin, Effect::Created, format!("{thing} is created"));
                clusters.report_unknown(new, findings);
            }
            Some(old) if old.origin.id != new.origin.id => {
                let message = format!("it takes {thing} over from {}, and nothing is deleted", old.origin.id);
                findings.add(&new.origin, Effect::HandedOver, message);
            }
            Some(_) => {}
        }
        fields::report(old, new, findings);
        steps.push(Step::Apply { old, new });
    }
    steps
}

/// The one of `candidates` that manages the thing afterwards.
fn manager<'a, K: Declares>(
    old: Option<&Item<K>>,
    candidates: &[&'a Item<K>],
    clusters: &Clusters,
) -> Option<&'a Item<K>> {
    let Some(old) = old else { return candidates.first().copied() };
    if let Some(same) = candidates.iter().find(|new| new.origin.id == old.origin.id) {
        return Some(*same);
    }
    let objects = candidates.iter().map(|&new| &new.object);
    let chosen = successor(&old.object, clusters.after(&old.object), objects)?;
    candidates.iter().copied().find(|new| std::ptr::eq(&new.object, chosen))
}
