//! The third state: the new files under the base's Kustomizations, Applications and variables.
//!
//! A new revision starts all Kustomizations of a source together. One that the commit changes can therefore apply the new
//! files with its earlier spec, before its parent has updated it. What it deletes then is lost, whatever follows.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    appliers::{Applier, OWN_REPOSITORY, Tool},
    finding::ObjectId,
    tree::{Document, Tree, items},
    variables::Variables,
};

/// What the cluster has when a commit arrives.
pub(super) struct Earlier<'a> {
    pub(super) base: &'a Tree,
    /// The values that the user has given for the base.
    pub(super) variables: &'a Variables,
    /// The appliers that start at a new revision by themselves.
    automatic: BTreeMap<ObjectId, &'a Document>,
    /// Those of them that the commit removes, and whose objects stay.
    pub(super) orphaning: Vec<&'a Document>,
}

impl<'a> Earlier<'a> {
    /// `None` if the commit changes nothing that could lag behind its files.
    pub(super) fn of(base: &'a Tree, new: &Tree, variables: [&'a Variables; 2]) -> Option<Self> {
        let after: BTreeMap<ObjectId, &Value> =
            new.related.iter().map(|object| (object.id(), &object.value)).collect();
        let appliers =
            base.related.iter().filter(|object| Applier::of(object).is_some_and(Applier::is_automatic));
        let automatic: BTreeMap<ObjectId, &Document> = appliers.map(|object| (object.id(), object)).collect();
        let is_changed = |object: &Document| after.get(&object.id()) != Some(&&object.value);
        let can_lag = automatic.values().any(|object| is_changed(object))
            || base.related.iter().any(|object| object.value["kind"] == "ConfigMap" && is_changed(object))
            || variables[0] != variables[1];
        let orphans = |object: &Document| {
            !after.contains_key(&object.id()) && !Applier::of(object).is_some_and(Applier::cascades)
        };
        let orphaning = automatic.values().copied().filter(|object| orphans(object)).collect();
        (can_lag && !automatic.is_empty()).then_some(Self {
            base,
            variables: variables[0],
            automatic,
            orphaning,
        })
    }

    /// The object with which an applier can start, unless it waits for its parent.
    pub(super) fn applier(&self, id: &ObjectId) -> Option<&'a Document> {
        self.automatic.get(id).copied().filter(|object| self.can_lag(id, object))
    }

    /// Whether the applier `id` can start before an object of the base is updated.
    pub(super) fn can_lag(&self, id: &ObjectId, object: &Document) -> bool {
        let is_parent = |other: &ObjectId| match &object.applier {
            Some(parent) => other == parent,
            None => other.name == OWN_REPOSITORY,
        };
        let (mut pending, mut seen) = (vec![id.clone()], BTreeSet::new());
        while let Some(waiting) = pending.pop() {
            let Some(document) = self.automatic.get(&waiting) else { continue };
            if Applier::of(document).is_none_or(|applier| applier.tool != Tool::Flux) {
                continue;
            }
            for reference in items(&document.value["spec"]["dependsOn"]) {
                let other = ObjectId::referred(&waiting.kind, reference, &waiting.namespace);
                if is_parent(&other) {
                    return false;
                }
                if seen.insert(other.clone()) {
                    pending.push(other);
                }
            }
        }
        self.automatic.contains_key(id)
    }

    /// Gives the `lagging` appliers in a third state their earlier specs, and the objects that others have not yet taken over.
    pub(super) fn settle(&self, lagging: &BTreeMap<ObjectId, &Document>, third: &mut Tree) {
        for object in &mut third.related {
            if let Some(old) = lagging.get(&object.id()) {
                object.value.clone_from(&old.value);
            }
        }
        third.related.extend(self.orphaning.iter().copied().cloned());
        let lags = |object: &Document| object.applier.as_ref().is_some_and(|id| lagging.contains_key(id));
        let taken: BTreeSet<ObjectId> =
            third.documents.iter().filter(|object| lags(object)).map(Document::id).collect();
        third.documents.retain(|object| lags(object) || !taken.contains(&object.id()));
        // A folder that an applier will read only with its new spec is not applied by anything yet.
        let applied = self.base.documents.iter().filter(|object| object.applier.is_some());
        let applied: BTreeSet<ObjectId> = applied.map(Document::id).collect();
        third.documents.retain(|object| object.applier.is_some() || !applied.contains(&object.id()));
        third.unreadable.clear();
    }

    /// Adds the objects that an applier has now, unless `tree` has them.
    pub(super) fn keep(&self, id: &ObjectId, tree: &mut Tree) {
        let known: BTreeSet<ObjectId> = tree.all_mut().map(|object| object.id()).collect();
        let is_kept =
            |object: &&Document| object.applier.as_ref() == Some(id) && !known.contains(&object.id());
        tree.documents.extend(self.base.documents.iter().filter(is_kept).cloned());
        tree.related.extend(self.base.related.iter().filter(is_kept).cloned());
    }
}
