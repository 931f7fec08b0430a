//! Decides which objects Kubernetes, Flux and Argo CD delete. An object can be deleted although its manifest stays, and can stay
//! although its manifest is removed.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    appliers::{Applier, Tool, has_sync_option},
    exclusions,
    finding::{Effect, Findings, Level, ObjectId, Origin},
    tree::{Document, Opaque, Tree, items},
};

/// The fields that name what an object declares, if that is not the object's own name.
const NAME_FIELDS: [&str; 5] = ["topicName", "groupName", "exchangeName", "subject", "username"];

/// Where the cluster's objects differ from the new manifests.
#[derive(Debug, Default)]
pub(super) struct Pruning {
    /// The Tidemill objects that are deleted or never applied, each with the reason. A plain removal is not among them.
    pub(super) deleted: BTreeMap<ObjectId, (Origin, String)>,
    /// The Tidemill objects that stay although their manifests are removed.
    pub(super) kept: BTreeSet<ObjectId>,
    /// The objects of other kinds that are deleted.
    pub(super) gone: BTreeSet<ObjectId>,
}

enum Fate {
    Stays,
    /// Its manifest is removed, but it is not pruned for this reason.
    Kept(String),
    /// With the reason, unless its manifest is simply removed.
    Deleted(Option<String>),
}

type ById<'a> = BTreeMap<ObjectId, &'a Document>;

struct Sides<'a> {
    old: ById<'a>,
    new: ById<'a>,
    /// The objects of other kinds that are deleted.
    gone: BTreeSet<ObjectId>,
    /// The HelmReleases that Flux reinstalls, each with the reason.
    reinstalled: BTreeMap<ObjectId, String>,
}

fn by_id(tree: &Tree) -> ById<'_> {
    tree.documents.iter().chain(&tree.related).map(|document| (document.id(), document)).collect()
}

fn reinstalled(base: &Tree, tree: &Tree) -> BTreeMap<ObjectId, String> {
    let changed = tree.releases.iter().filter_map(|(id, release)| {
        let what = release.replaces(base.releases.get(id)?)?;
        let how = "Flux uninstalls the release before it installs it again";
        Some((id.clone(), format!("The {what} of {id} changes, so {how}.")))
    });
    changed.collect()
}

/// Why an object is deleted at every sync.
fn why_short_lived(document: &Document) -> Option<&'static str> {
    if ["argocd.argoproj.io/hook", "helm.sh/hook"].iter().any(|key| document.annotation(key).is_some()) {
        Some("It becomes a hook, which is deleted during a sync.")
    } else if document.is_replaced
        || (has_sync_option(document, "Force=true") && has_sync_option(document, "Replace=true"))
    {
        Some("Its sync options make Argo CD delete it and create it again.")
    } else {
        None
    }
}

/// Why a tool does not see an object.
fn why_left_out(document: &Document) -> Option<&'static str> {
    if document.is_local_config() {
        Some("kustomize leaves it out, because it is marked as local-config.")
    } else {
        document.hidden
    }
}

/// The annotation that keeps an object. If the tool is unknown, the annotation shows which one it is.
fn protection(document: &Document, tool: Option<Tool>, is_cascade: bool) -> Option<String> {
    let is = |wanted: Tool| tool.is_none_or(|tool| tool == wanted);
    let option = if is_cascade { "Delete=false" } else { "Prune=false" };
    let helm_keeps = document.annotation("helm.sh/resource-policy") == Some("keep");
    if is(Tool::Flux) && (document.sets("prune", "disabled") || document.sets("reconcile", "disabled")) {
        Some("Flux may not prune it".to_owned())
    } else if is(Tool::Argo) && has_sync_option(document, option) {
        Some(format!("it has Argo CD's sync option {option}"))
    } else {
        (tool == Some(Tool::Helm) && helm_keeps).then(|| "Helm keeps it".to_owned())
    }
}

fn names(document: &Document) -> impl Iterator<Item = (&str, &str)> {
    let value = &document.value;
    let kind = value["kind"].as_str().unwrap_or_default();
    let names =
        NAME_FIELDS.into_iter().map(|field| &value["spec"][field]).chain([&value["metadata"]["name"]]);
    names.filter_map(Value::as_str).map(move |name| (kind, name))
}

impl Sides<'_> {
    /// Why Kubernetes deletes an object, whatever its annotations.
    fn why_collected(&self, id: &ObjectId) -> Option<String> {
        if self.gone.is_empty() {
            return None;
        }
        let definition = format!("{}s.{}", id.kind.to_ascii_lowercase(), tidemill_crd::GROUP);
        if self.gone.contains(&ObjectId::new("CustomResourceDefinition", "", &definition)) {
            return Some("Its CustomResourceDefinition is deleted.".to_owned());
        }
        // A Cluster's Namespace has a finding of its own.
        let is_gone =
            id.kind != "Cluster" && self.gone.contains(&ObjectId::new("Namespace", "", &id.namespace));
        is_gone.then(|| format!("Its Namespace {} is deleted.", id.namespace))
    }

    /// A reason that the new object has, and the old one did not.
    fn newly(&self, id: &ObjectId, why: fn(&Document) -> Option<&'static str>) -> Option<String> {
        let reason = why(self.new.get(id)?)?;
        self.old.get(id).is_none_or(|old| why(old) != Some(reason)).then(|| reason.to_owned())
    }

    fn fate(&self, id: &ObjectId, old: &Document) -> Fate {
        if let Some(reason) = self.why_collected(id).or_else(|| self.newly(id, why_short_lived)) {
            return Fate::Deleted(Some(reason));
        }
        let left_out = self.newly(id, why_left_out);
        let new = self.new.get(id).filter(|_| left_out.is_none());
        let kept = |why: String| if new.is_some() { Fate::Stays } else { Fate::Kept(why) };
        let Some((owner, before)) =
            old.applier.as_ref().and_then(|owner| Some((owner, Applier::of(self.old.get(owner)?)?)))
        else {
            return if new.is_some() {
                Fate::Stays
            } else {
                protection(old, None, false).map_or(Fate::Deleted(left_out), kept)
            };
        };
        if self.gone.contains(owner) {
            let orphaned =
                || (!before.cascades()).then(|| format!("the deletion of {owner} leaves its objects"));
            let reason =
                || Fate::Deleted(Some(format!("{owner} is deleted, and deletes what it has applied.")));
            return protection(old, Some(before.tool), true).or_else(orphaned).map_or_else(reason, kept);
        }
        if let Some(reason) = self.reinstalled.get(owner) {
            return protection(old, Some(Tool::Helm), true).map_or(Fate::Deleted(Some(reason.clone())), kept);
        }
        let after = self.new.get(owner).and_then(|document| Applier::of(document));
        if new.is_some_and(|new| new.applier == old.applier || after.is_none()) {
            return Fate::Stays;
        }
        let unpruned = || (!after.unwrap_or(before).prunes()).then(|| format!("{owner} does not prune"));
        let moved = new.map(|_| {
            format!("{owner} no longer applies it, and can prune it before anything else adopts it.")
        });
        protection(old, Some(before.tool), false)
            .or_else(unpruned)
            .map_or(Fate::Deleted(left_out.or(moved)), kept)
    }

    /// Deleting one object can delete others, which can delete more.
    fn find_gone(&mut self, related: &[Document]) {
        loop {
            let ids = related.iter().map(Document::id).filter(|id| !self.gone.contains(id));
            let is_deleted = |id: &ObjectId| {
                self.old.get(id).is_some_and(|old| matches!(self.fate(id, old), Fate::Deleted(_)))
            };
            let more: Vec<ObjectId> = ids.filter(is_deleted).collect();
            if more.is_empty() {
                return;
            }
            self.gone.extend(more);
        }
    }
}

impl Pruning {
    /// The Tidemill objects of both sides must have their namespaces.
    pub(super) fn new(base: &Tree, tree: &Tree, findings: &mut Findings) -> Self {
        let mut sides = Sides {
            old: by_id(base),
            new: by_id(tree),
            gone: BTreeSet::new(),
            reinstalled: reinstalled(base, tree),
        };
        sides.find_gone(&base.related);
        let mut pruning = Self::default();
        // What the objects declare that an applier has lost.
        let mut lost = BTreeSet::new();
        for old in &base.documents {
            let id = old.id();
            let fate = sides.fate(&id, old);
            if old.applier.is_some() && !matches!(fate, Fate::Stays) {
                lost.extend(names(old));
            }
            let is_out_of_sight = old.applier.as_ref().is_some_and(|owner| {
                let hides =
                    |side: &Tree| side.opaque.get(&owner.to_string()).is_some_and(|it| it.hides_objects);
                hides(tree) && !hides(base)
            });
            match fate {
                // Its applier may still have it, and has a finding that says so.
                Fate::Deleted(None) if is_out_of_sight => {
                    pruning.kept.insert(id);
                }
                Fate::Stays | Fate::Deleted(None) => {}
                Fate::Deleted(Some(reason)) => drop(pruning.deleted.insert(id, (old.origin(), reason))),
                Fate::Kept(why) => {
                    let message = format!("it stays in the cluster without a manifest, because {why}");
                    findings.add(&old.origin(), Effect::Retained, message);
                    pruning.kept.insert(id);
                }
            }
        }
        // A new object that does not last takes nothing over.
        for new in tree.documents.iter().filter(|new| !sides.old.contains_key(&new.id())) {
            let too_late = match &new.applier {
                _ if !names(new).any(|name| lost.contains(&name)) => None,
                None => Some("No object of Flux or Argo CD among the manifests applies it."),
                Some(owner) => sides.reinstalled.get(owner).map(String::as_str),
            };
            let reason = why_short_lived(new).or_else(|| why_left_out(new)).or(too_late);
            if let Some(reason) = sides.why_collected(&new.id()).or_else(|| reason.map(str::to_owned)) {
                pruning.deleted.insert(new.id(), (new.origin(), reason));
            }
        }
        for id in &sides.gone {
            let Some(message) = unseen_loss(id, base) else { continue };
            let at = sides.old.get(id).map_or("", |old| &old.at);
            findings.add_for_file(at, Effect::UnknownDeletion, message);
        }
        report_opaque(base, tree, &sides, findings);
        Self { gone: sides.gone, ..pruning }
    }

    /// Adds to the findings about each deleted object why it is deleted.
    pub(super) fn explain(&self, findings: &mut Findings) {
        let mut explained = BTreeSet::new();
        for finding in findings.all.iter_mut().filter(|finding| finding.level == Level::Destructive) {
            if let Some((id, (_, reason))) =
                finding.object.as_ref().and_then(|id| self.deleted.get_key_value(id))
            {
                finding.details.insert(0, reason.clone());
                explained.insert(id);
            }
        }
        for (_, (origin, reason)) in self.deleted.iter().filter(|(id, _)| !explained.contains(id)) {
            findings.add(origin, Effect::Advice, "the object does not stay in the cluster").detail([reason]);
        }
    }
}

/// Says how the deletion of an object can delete Tidemill objects that are not among the manifests.
fn unseen_loss(ObjectId { kind, name, .. }: &ObjectId, base: &Tree) -> Option<String> {
    let may_hide = || base.unbuilt() > 0 || base.documents.iter().any(|it| points_to_unseen(it, name, base));
    let how = match kind.as_str() {
        "Namespace" if may_hide() => {
            " with its objects, which may include Tidemill objects that the plan cannot see"
        }
        "CustomResourceDefinition" => ", which deletes every object of its kind in all namespaces",
        _ => return None,
    };
    Some(format!("the {kind} {name} is deleted{how}"))
}

/// Whether an object shows that a namespace may have Tidemill objects about which the plan says nothing.
fn points_to_unseen(document: &Document, namespace: &str, base: &Tree) -> bool {
    let spec = &document.value["spec"];
    let is_in_it = |other: &Document| other.value["metadata"]["namespace"] == namespace;
    if document.value["kind"] != "Cluster" {
        return spec["clusterRef"]["namespace"] == namespace
            && !base.documents.iter().any(|other| other.value["kind"] == "Cluster" && is_in_it(other));
    }
    let delegated = items(&spec["security"]["delegations"]).iter().map(|delegation| &delegation["namespace"]);
    let is_admitted =
        delegated.chain(items(&spec["access"]["topicNamespaces"])).any(|name| name == namespace);
    (is_admitted && !base.documents.iter().any(is_in_it))
        || (is_in_it(document) && document.unresolved.is_some())
}

fn report_opaque(base: &Tree, tree: &Tree, sides: &Sides<'_>, findings: &mut Findings) {
    for (key, old) in base.opaque.iter().filter(|(_, old)| old.matters) {
        let is_deleted = |id: &ObjectId| {
            let cascades =
                sides.old.get(id).and_then(|document| Applier::of(document)).is_some_and(Applier::cascades);
            sides.gone.contains(id) && cascades && old.hides_objects
        };
        let new = tree.opaque.get(key);
        let happens = match (new, &old.applier) {
            (_, Some(id)) if is_deleted(id) => "is removed",
            (Some(new), _) if !new.is_same(old) => "changes",
            (None, None) => "changes or is removed",
            _ => continue,
        };
        let shown = new.filter(|new| new.hides_objects).unwrap_or(old);
        findings.add_for_file(&old.at, Effect::UnknownDeletion, unknown(shown, happens));
    }
    for (key, new) in tree.opaque.iter().filter(|(_, new)| !new.unbuilt.is_empty()) {
        if base.opaque.get(key).is_none_or(|old| !old.matters) {
            findings.add_for_file(&new.at, Effect::UnknownDeletion, unknown(new, "is new or changes"));
        }
    }
}

/// Begins the advice that follows the causes in a message.
pub(super) const EXCLUSION_ADVICE: &str = "if it has no Tidemill objects";

/// The message about something opaque, with its causes and the lines that would exclude it.
fn unknown(opaque: &Opaque, happens: &str) -> String {
    let mut message = format!("{} {happens}, and the plan cannot tell what that deletes", opaque.what);
    let causes: Vec<&str> = opaque.unbuilt.iter().map(|unbuilt| unbuilt.cause.as_str()).collect();
    if !causes.is_empty() {
        message += &format!(": {}", causes.join("; "));
    }
    for line in opaque.unbuilt.iter().filter_map(|unbuilt| unbuilt.line.as_ref()).chain(&opaque.line) {
        let file = exclusions::FILE;
        message += &format!("; {EXCLUSION_ADVICE}, add the line `{line}` to {file} in an earlier commit");
    }
    message
}
