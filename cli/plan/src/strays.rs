//! Hidden folders often hold copies, templates and other tools' files. The plan reads them because Flux applies them, but
//! `tidemill apply` and kubectl do not. So a mistake there only gets a warning, unless something among the manifests applies it.

use std::collections::BTreeSet;

use super::{
    finding::{Effect, Findings, ObjectId},
    objects::problems,
    tree::{Document, Tree},
};

/// Removes from both sides the stray objects that are invalid or repeat another. One that the change breaks stays, and is refused.
pub(super) fn leave_out_mistakes(base: &mut Tree, new: &mut Tree, findings: &mut Findings) {
    remove_mistakes(base, &BTreeSet::new());
    let valid_before = base.documents.iter().filter(|document| document.is_stray).map(Document::id).collect();
    let removed = remove_mistakes(new, &valid_before);
    for (at, why) in new.stray_errors.iter().chain(&removed) {
        let message = format!("it is in a hidden folder, and is left out: {why}");
        findings.add_for_file(at, Effect::Advice, message);
    }
}

/// Returns the place and the reason of each object that it has removed.
fn remove_mistakes(tree: &mut Tree, valid_before: &BTreeSet<ObjectId>) -> Vec<(String, String)> {
    let mut removed = Vec::new();
    if !tree.documents.iter().any(|document| document.is_stray) {
        return removed;
    }
    let mut taken: BTreeSet<ObjectId> =
        tree.documents.iter().filter(|document| !document.is_stray).map(Document::id).collect();
    tree.documents.retain(|document| {
        if !document.is_stray {
            return true;
        }
        let id = document.id();
        let mistake = if taken.contains(&id) {
            Some(format!("{id} is defined elsewhere too"))
        } else if valid_before.contains(&id) || document.unresolved.is_some() {
            None
        } else {
            problems(&document.value, None).into_iter().next()
        };
        let Some(why) = mistake else { return taken.insert(id) };
        removed.push((document.at.clone(), why));
        false
    });
    removed
}
