//! One side of the comparison: its Tidemill objects, and the other objects that decide whether those are deleted.

use std::{collections::BTreeMap, path::PathBuf};

use serde_json::{Map, Value};
use tidemill_cli_admin::manifest::{documents, kind::Kind};

use super::{
    builds::{Target, Unbuilt},
    finding::{ObjectId, Origin},
    network,
    releases::Release,
    variables::Variables,
};

/// An `apiVersion` with this in it is ours, or a misspelling that must not be skipped.
const GROUP_STEM: &str = "tidemil";
/// The groups and kinds of other projects that can delete Tidemill's objects, or give them values or credentials.
const RELATED: [(&str, &str); 6] = [
    ("v1", "Namespace PersistentVolumeClaim ConfigMap Secret ServiceAccount"),
    ("apiextensions.k8s.io", "CustomResourceDefinition"),
    ("kustomize.toolkit.fluxcd.io", "Kustomization"),
    ("helm.toolkit.fluxcd.io", "HelmRelease"),
    ("source.toolkit.fluxcd.io", "GitRepository OCIRepository Bucket HelmChart"),
    ("argoproj.io", "Application ApplicationSet"),
];
/// A file with one of these may have an object that deletes others.
const SIGNS_OF_PRUNING: [&str; 4] =
    ["kind: Namespace", "kustomize.toolkit.fluxcd.io/v", "argoproj.io/v", "s.tidemill.dev"];
/// The start of the text that stands for a file in Git LFS.
const LFS_POINTER: &str = "version https://git-lfs";

/// An object as it would be applied.
#[derive(Clone, Debug, Default)]
pub(super) struct Document {
    /// The file and the place in it.
    pub(super) at: String,
    pub(super) value: Value,
    /// The object of Flux or Argo CD that applies it, if that is among the manifests.
    pub(super) applier: Option<ObjectId>,
    /// A variable that it needs, and whose value is unknown.
    pub(super) unresolved: Option<String>,
    /// Why Flux or Argo CD does not read its file.
    pub(super) hidden: Option<&'static str>,
    /// Whether its Application deletes it and creates it again at every sync.
    pub(super) is_replaced: bool,
    /// Whether it is in a hidden folder, and nothing among the manifests applies it.
    pub(super) is_stray: bool,
    /// The build that has made it, and its file as a path from the built folder.
    pub(super) build: Option<(Target, PathBuf)>,
}

impl Document {
    pub(super) fn id(&self) -> ObjectId {
        let (kind, metadata) = (self.value["kind"].as_str().unwrap_or_default(), &self.value["metadata"]);
        let mut id = ObjectId::referred(kind, metadata, "");
        if matches!(kind, "Namespace" | "CustomResourceDefinition") {
            id.namespace.clear();
        }
        id
    }

    pub(super) fn origin(&self) -> Origin {
        Origin { id: self.id(), at: self.at.clone() }
    }

    pub(super) fn annotation(&self, key: &str) -> Option<&str> {
        self.value["metadata"]["annotations"][key].as_str()
    }

    /// Whether an annotation or a label puts a feature of Flux, such as `prune`, into a state, such as `disabled`.
    pub(super) fn sets(&self, feature: &str, state: &str) -> bool {
        let key = format!("kustomize.toolkit.fluxcd.io/{feature}");
        let values = ["annotations", "labels"].map(|field| self.value["metadata"][field][&key].as_str());
        values.into_iter().flatten().any(|value| value.eq_ignore_ascii_case(state))
    }

    /// Whether kustomize leaves it out of its output.
    pub(super) fn is_local_config(&self) -> bool {
        let value = &self.value["metadata"]["annotations"]["config.kubernetes.io/local-config"];
        !value.is_null() && *value != "false" && *value != false
    }

    /// Applies the `targetNamespace` of a Flux Kustomization, which renames a Namespace too.
    pub(super) fn move_to(&mut self, namespace: &str) {
        let field = if self.value["kind"] == "Namespace" { "name" } else { "namespace" };
        if let Some(metadata) = self.value.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.insert(field.to_owned(), namespace.into());
        }
    }

    /// Applies Flux's `commonMetadata`.
    pub(super) fn add_metadata(&mut self, common: &Value) {
        let Some(metadata) = self.value.get_mut("metadata").and_then(Value::as_object_mut) else { return };
        for field in ["labels", "annotations"] {
            merge_into(metadata, field, &common[field]);
        }
    }

    pub(super) fn set_default_namespace(&mut self, namespace: &str) {
        if let Some(metadata) = self.value.get_mut("metadata").and_then(Value::as_object_mut)
            && metadata.get("namespace").is_none_or(|given| given.is_null() || given == "")
        {
            metadata.insert("namespace".to_owned(), namespace.into());
        }
    }
}

/// Something whose effect on Tidemill's objects is unknown. That is harmless only while it stays the same.
#[derive(Clone, Debug, Default)]
pub(super) struct Opaque {
    pub(super) at: String,
    /// What it is, as the subject of a sentence.
    pub(super) what: String,
    /// Everything that is known to decide its effect.
    pub(super) content: Value,
    /// Whether it can affect Tidemill's objects at all.
    pub(super) matters: bool,
    /// Whether it applies objects that the plan has not seen.
    pub(super) hides_objects: bool,
    /// Set if it is an object of Flux or Argo CD.
    pub(super) applier: Option<ObjectId>,
    /// Its builds that have no result.
    pub(super) unbuilt: Vec<Unbuilt>,
    /// The line that would exclude its source in another repository.
    pub(super) line: Option<String>,
}

impl Opaque {
    /// A file or a folder that may have any objects.
    pub(super) fn unread(at: &str, what: String) -> Self {
        Self { at: at.to_owned(), what, matters: true, hides_objects: true, ..Self::default() }
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        let mut pairs = self.unbuilt.iter().zip(&other.unbuilt);
        self.content == other.content
            && self.unbuilt.len() == other.unbuilt.len()
            && pairs.all(|(one, other)| one.inputs.is_some() && one.inputs == other.inputs)
    }
}

/// What to read for one side.
#[derive(Clone, Copy)]
pub(super) struct Side<'a> {
    pub(super) paths: &'a [PathBuf],
    /// The paths of the other side.
    pub(super) other: &'a [PathBuf],
    /// A mistake in the base does not end the plan, because the change may be its repair.
    pub(super) is_base: bool,
    pub(super) variables: &'a Variables,
    /// For manifests that do not set one.
    pub(super) namespace: &'a str,
}

/// One side of the comparison, or one of its files.
#[derive(Clone, Debug, Default)]
pub(super) struct Tree {
    pub(super) documents: Vec<Document>,
    /// The places that may hold Tidemill objects but cannot be parsed, each with the reason.
    pub(super) unreadable: Vec<(String, String)>,
    /// Such places in hidden folders, which only get a warning.
    pub(super) stray_errors: Vec<(String, String)>,
    /// The number of other documents.
    pub(super) skipped: usize,
    /// Those of the other documents whose kind is in [`RELATED`], or that can lead clients to a Cluster.
    pub(super) related: Vec<Document>,
    /// By a key that is the same on both sides.
    pub(super) opaque: BTreeMap<String, Opaque>,
    /// The releases of the HelmReleases whose charts are built.
    pub(super) releases: BTreeMap<ObjectId, Release>,
    /// Whether the user named any path for this side.
    pub(super) is_given: bool,
}

impl Tree {
    /// Whether it certainly has no Tidemill objects.
    pub(super) fn is_empty(&self) -> bool {
        self.documents.is_empty() && self.unreadable.is_empty()
    }

    /// The number of kustomizations and charts that cannot be built, without those that the list excludes.
    pub(super) fn unbuilt(&self) -> usize {
        self.opaque.values().map(|opaque| opaque.unbuilt.len()).sum()
    }

    /// Marks the objects of a hidden folder, whose mistakes only get a warning.
    pub(super) fn mark_stray(&mut self) {
        self.stray_errors = std::mem::take(&mut self.unreadable);
        self.all_mut().for_each(|document| document.is_stray = true);
    }

    /// Adds the objects that were found in a text. Without `is_strict`, a syntax error counts only if the text mentions Tidemill.
    pub(super) fn add(&mut self, found: Vec<documents::Found>, text: &str, is_strict: bool) {
        let is_strict = is_strict || mentions_our_api(text);
        let may_prune = SIGNS_OF_PRUNING.iter().any(|sign| text.contains(sign));
        for (at, parsed) in found {
            if text.starts_with(LFS_POINTER) {
                let what = "this file, whose content Git LFS has not fetched,".to_owned();
                self.opaque.insert(text.to_owned(), Opaque::unread(&at, what));
            }
            match parsed {
                Ok(value) if is_ours(&value) => {
                    self.documents.push(Document { at, value, ..Document::default() });
                }
                Err(why) if is_strict => self.unreadable.push((at, why)),
                Ok(value) => {
                    self.skipped += 1;
                    if is_related(&value) || network::is_relevant(&value) {
                        self.related.push(Document { at, value, ..Document::default() });
                    }
                }
                Err(why) => {
                    self.skipped += 1;
                    if may_prune && !self.opaque.contains_key(text) {
                        let what = format!("this file, which cannot be parsed ({why}),");
                        self.opaque.insert(text.to_owned(), Opaque::unread(&at, what));
                    }
                }
            }
        }
    }

    pub(super) fn append(&mut self, other: Self) {
        self.documents.extend(other.documents);
        self.unreadable.extend(other.unreadable);
        self.stray_errors.extend(other.stray_errors);
        self.skipped += other.skipped;
        self.related.extend(other.related);
        self.opaque.extend(other.opaque);
        self.releases.extend(other.releases);
    }

    pub(super) fn all_mut(&mut self) -> impl Iterator<Item = &mut Document> {
        self.documents.iter_mut().chain(&mut self.related)
    }

    pub(super) fn retain(&mut self, keeps: &dyn Fn(&Document) -> bool) {
        self.documents.retain(keeps);
        self.related.retain(keeps);
    }
}

/// Other projects have kinds such as Cluster, Topic and User too, so the group decides.
fn is_ours(value: &Value) -> bool {
    match value["apiVersion"].as_str() {
        Some(version) => version.to_ascii_lowercase().contains(GROUP_STEM),
        None => value["kind"].as_str().and_then(Kind::of).is_some() && value.get("spec").is_some(),
    }
}

fn is_related(value: &Value) -> bool {
    let is_foreign_definition = value["kind"] == "CustomResourceDefinition"
        && !value["metadata"]["name"].as_str().is_some_and(|name| name.ends_with(tidemill_crd::GROUP));
    !is_foreign_definition && is_among(value, &RELATED)
}

/// Whether an object is of one of these groups, and of a kind that is listed for it.
pub(super) fn is_among(value: &Value, known: &[(&str, &str)]) -> bool {
    let [version, kind] = ["apiVersion", "kind"].map(|field| value[field].as_str().unwrap_or_default());
    known.iter().any(|(group, kinds)| version.split('/').next() == Some(*group) && lists(kinds, kind))
}

pub(super) fn mentions_our_api(text: &str) -> bool {
    text.contains(&format!("{}/v1", tidemill_crd::GROUP))
}

/// Adds the entries of `added`, if that is a map, to the map in a field.
pub(super) fn merge_into(fields: &mut Map<String, Value>, field: &str, added: &Value) {
    if let Some(added) = added.as_object() {
        let mut all = fields.get(field).and_then(Value::as_object).cloned().unwrap_or_default();
        all.extend(added.clone());
        fields.insert(field.to_owned(), all.into());
    }
}

/// Whether a list of names, which spaces separate, has this one.
pub(super) fn lists(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|known| known == name)
}

/// The items of a value that should be a list.
pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// The strings in a value, at any depth.
pub(super) fn strings(value: &mut Value) -> Vec<&mut Value> {
    match value {
        Value::Object(map) => map.values_mut().flat_map(strings).collect(),
        Value::Array(list) => list.iter_mut().flat_map(strings).collect(),
        _ => Vec::from_iter(value.is_string().then_some(value)),
    }
}
