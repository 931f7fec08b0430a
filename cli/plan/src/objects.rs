//! Validates the new objects as the API server does, and gives both sides their types.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tidemill_cli_admin::manifest::{kind::Kind, normalise::normalise};
use tidemill_crd::{GROUP, VERSION, validation};

use super::{
    finding::{Effect, Findings, ObjectId, Origin},
    force,
    prune::Pruning,
    strays,
    tree::{Document, Tree},
};

/// The namespace and name of a Cluster.
pub(super) type ClusterKey<'a> = (&'a str, &'a str);
type Documents = BTreeMap<ObjectId, Document>;

/// An object as the API server would store it.
#[derive(Debug)]
pub(super) struct Item<K> {
    pub(super) origin: Origin,
    pub(super) spec: Value,
    /// It is never paused here, because a pause only delays the effects of a change.
    pub(super) object: K,
}

/// The objects of one kind before and after the change.
#[derive(Debug)]
pub(super) struct Change<K> {
    pub(super) old: BTreeMap<ObjectId, Item<K>>,
    pub(super) new: BTreeMap<ObjectId, Item<K>>,
}

impl<K> Change<K> {
    /// Those of both sides.
    pub(super) fn objects(&self) -> impl Iterator<Item = &K> {
        self.old.values().chain(self.new.values()).map(|item| &item.object)
    }
}

/// The objects of all kinds. One that the API server would refuse stays as it is in the base.
#[derive(Debug)]
pub(super) struct Objects {
    old: Documents,
    new: Documents,
    pub(super) pruning: Pruning,
}

impl Objects {
    pub(super) fn validate(mut base: Tree, mut tree: Tree, namespace: &str, findings: &mut Findings) -> Self {
        for document in base.documents.iter_mut().chain(&mut tree.documents) {
            document.set_default_namespace(namespace);
        }
        strays::leave_out_mistakes(&mut base, &mut tree, findings);
        // A change of other kinds alone needs no warning.
        if base.is_given && base.is_empty() && base.unbuilt() == 0 && (base.skipped == 0 || !tree.is_empty())
        {
            let message =
                "it has no Tidemill objects, so every object counts as new; check its path and its build";
            findings.add_for_file("--base", Effect::EmptyBase, message);
        }
        for (at, why) in &base.unreadable {
            let message = format!(
                "the base cannot be read here, so the plan cannot tell what the change deletes: {why}"
            );
            findings.add_for_file(at, Effect::UnknownDeletion, message);
        }
        for (at, why) in &tree.unreadable {
            findings.add_for_file(at, Effect::Invalid, why.clone());
        }
        let pruning = Pruning::new(&base, &tree, findings);
        force::warn_of_short_purges(&tree, findings);
        let mut old = by_id(base.documents, Effect::UnknownDeletion, findings);
        let mut proposed = by_id(tree.documents, Effect::Invalid, findings);
        remove_unresolved(&mut old, &mut proposed, &pruning, findings);
        let is_known = |kind: &str| Kind::of(kind).is_some_and(|known| known.name() == kind);
        for (_, document) in old.iter().filter(|(id, _)| !is_known(&id.kind)) {
            let message = "its kind is unknown in the base, so the plan cannot tell what is in the cluster";
            findings.add(&document.origin(), Effect::UnknownDeletion, message);
        }
        let mut new = BTreeMap::new();
        for (id, document) in proposed {
            let before = old.get(&id);
            let is_deleted = pruning.deleted.contains_key(&id);
            let old_value = before.map(|before| &before.value);
            let mut problems = problems(&document.value, old_value);
            let (refusals, warnings) = apply_problems(&document.value, old_value, base.is_given);
            problems.extend(refusals);
            findings.add_each(&document.origin(), Effect::Advice, warnings);
            if !problems.is_empty() {
                findings.add_each(&document.origin(), Effect::Invalid, problems);
                new.extend(before.filter(|_| !is_deleted).map(|before| (id, before.clone())));
            } else if !is_deleted {
                new.insert(id, document);
            } else if before.is_some_and(|before| before.value["spec"] != document.value["spec"]) {
                let message =
                    "its spec changes too, and may be applied before or after the object is deleted";
                findings.add(&document.origin(), Effect::UnknownDeletion, message);
            }
        }
        // An object that is missing may be in the part that cannot be read.
        for (id, document) in
            old.iter().filter(|(id, _)| !tree.unreadable.is_empty() || pruning.kept.contains(id))
        {
            new.entry(id.clone()).or_insert_with(|| document.clone());
        }
        Self { old, new, pruning }
    }

    pub(super) fn of_kind<K: DeserializeOwned>(&self, kind: &str, findings: &mut Findings) -> Change<K> {
        let old = typed(&self.old, kind, |origin, why| {
            let problem = if self.new.contains_key(&origin.id) {
                "it is invalid in the base, so the plan cannot tell what the change deletes"
            } else {
                "it is removed, and is too invalid to tell what that deletes"
            };
            findings.add(origin, Effect::UnknownDeletion, format!("{problem}: {why}"));
        });
        let new = typed(&self.new, kind, |origin, why| {
            findings.add(origin, Effect::Invalid, why);
        });
        Change { old, new }
    }
}

/// The objects of one kind. `report` gets those that do not fit its type, with the reason.
fn typed<K: DeserializeOwned>(
    side: &Documents,
    kind: &str,
    mut report: impl FnMut(&Origin, String),
) -> BTreeMap<ObjectId, Item<K>> {
    let mut items = BTreeMap::new();
    for (id, document) in side.iter().filter(|(id, _)| id.kind == kind) {
        let (origin, mut stored) = (document.origin(), validation::stored(&document.value));
        let spec = stored["spec"].clone();
        if let Some(spec) = stored.get_mut("spec").and_then(Value::as_object_mut) {
            spec.remove("paused");
        }
        match serde_json::from_value(stored) {
            Ok(object) => drop(items.insert(id.clone(), Item { origin, spec, object })),
            Err(error) => report(&origin, error.to_string()),
        }
    }
    items
}

/// Removes the objects that need an unknown variable. One that stays as it is deletes nothing.
fn remove_unresolved(old: &mut Documents, new: &mut Documents, pruning: &Pruning, findings: &mut Findings) {
    let mut unresolved = BTreeMap::new();
    for (id, document) in old.iter().chain(new.iter()) {
        if let Some(variable) = &document.unresolved {
            unresolved.insert(id.clone(), (document.origin(), variable.clone()));
        }
    }
    let mut unchanged = 0;
    for (id, (origin, variable)) in unresolved {
        let (before, after) = (old.remove(&id), new.remove(&id));
        let is_same =
            before.as_ref().map(|document| &document.value) == after.as_ref().map(|document| &document.value);
        if pruning.kept.contains(&id) || (is_same && !pruning.deleted.contains_key(&id)) {
            unchanged += 1;
            continue;
        }
        let message = format!(
            "the value of {variable} is unknown, so the plan cannot tell what the change deletes; give it with `--var` or `--var-file`"
        );
        findings.add(&origin, Effect::UnknownDeletion, message);
        new.extend(after.filter(|after| after.unresolved.is_none()).map(|after| (id, after)));
    }
    if unchanged > 0 {
        findings.notes.push(format!(
            "unchanged objects that are not validated, because a variable has no value: {unchanged}"
        ));
    }
}

/// A second definition of an object is reported as `duplicate`.
fn by_id(documents: Vec<Document>, duplicate: Effect, findings: &mut Findings) -> Documents {
    let mut all = Documents::new();
    for mut document in documents {
        if let Some(object) = document.value.as_object_mut() {
            object.remove("status");
        }
        let id = document.id();
        let Some(first) = all.get(&id) else {
            all.insert(id, document);
            continue;
        };
        // It does not matter which of two equal objects of the base was applied.
        if duplicate == Effect::Invalid || first.value != document.value {
            let message = format!("it is already defined in {}; plan each environment by itself", first.at);
            findings.add(&document.origin(), duplicate, message);
        }
    }
    all
}

/// Everything that is wrong with a manifest, including the mistakes that `old` already has.
pub(super) fn problems(manifest: &Value, old: Option<&Value>) -> Vec<String> {
    let version = format!("{GROUP}/{VERSION}");
    if manifest["apiVersion"] != version.as_str() {
        return vec![format!("apiVersion: expected {version}")];
    }
    let violations = validation::validate_strictly(manifest, old.filter(|old| *old != manifest));
    // `tidemill apply` accepts more spellings than Kubernetes, and knows how to write them for it.
    let mut explained =
        if violations.is_empty() { json!({"metadata": manifest["metadata"]}) } else { manifest.clone() };
    let spelling = normalise(&mut explained);
    let mut problems = Vec::new();
    for violation in violations {
        let start = format!("{}: ", violation.field);
        let advice = spelling.notes.iter().find_map(|note| note.strip_prefix(&start));
        let advice = advice.map(|advice| format!(" ({advice})")).unwrap_or_default();
        problems.push(with_role(&format!("{start}{}{advice}", violation.message)));
    }
    if problems.is_empty() {
        problems.extend(spelling.errors.into_iter().filter(|error| error.starts_with("metadata.")));
    }
    problems
}

/// What only an apply to an API server refuses: first what the change adds, and then what deserves only a warning. The repository
/// evidently lives with a mistake that the base has too, and without a base any mistake may be an old one.
fn apply_problems(manifest: &Value, old: Option<&Value>, has_base: bool) -> (Vec<String>, Vec<String>) {
    let (violations, mut refusals, mut warnings) =
        (validation::apply_violations(manifest), Vec::new(), Vec::new());
    let known = match old {
        Some(old) if !violations.is_empty() => validation::apply_violations(old),
        _ => Vec::new(),
    };
    for violation in violations {
        let list = if has_base && !known.contains(&violation) { &mut refusals } else { &mut warnings };
        list.push(format!("{}: {}", violation.field, violation.message));
    }
    (refusals, warnings)
}

/// The rule for the keys of `spec.config` has one message for all roles. This puts the key's role into its command.
fn with_role(problem: &str) -> String {
    match problem.strip_prefix("spec.config: ").and_then(|key| key.split_once('.')) {
        Some((role @ ("meta" | "bookie" | "broker"), _)) => {
            problem.replace("`tidemill ROLE ", &format!("`tidemill {role} "))
        }
        _ => problem.to_owned(),
    }
}
