//! The changes that a kustomization, Flux or Argo CD makes to every object that it applies.

use serde_json::{Map, Value};

use super::{
    patch::Patch,
    tree::{Document, Tree, items},
};

/// The annotations with these prefixes decide whether an object is applied or pruned.
const TOOLS: [&str; 4] =
    ["config.kubernetes.io/", "argocd.argoproj.io/", "kustomize.toolkit.fluxcd.io/", "helm.sh/"];

#[derive(Clone, Debug, Default)]
pub(super) struct Edits {
    /// Replaces the namespace of every object.
    pub(super) namespace: Option<String>,
    /// Each has the text of a `patch`, and may have a `target`.
    pub(super) patches: Vec<Value>,
    prefix: String,
    suffix: String,
    labels: Map<String, Value>,
    annotations: Map<String, Value>,
}

impl Edits {
    /// From a kustomization, the spec of a Flux Kustomization, or the `kustomize` options of Argo CD.
    pub(super) fn of(fields: &Value) -> Self {
        let text = |field: &str| fields[field].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
        let merged =
            |maps: Vec<&Value>| maps.into_iter().filter_map(Value::as_object).flat_map(Map::clone).collect();
        let common = &fields["commonMetadata"];
        let mut labels = vec![&fields["commonLabels"], &common["labels"]];
        labels.extend(items(&fields["labels"]).iter().map(|entry| &entry["pairs"]));
        Self {
            namespace: text("namespace").or_else(|| text("targetNamespace")),
            patches: items(&fields["patches"]).to_vec(),
            prefix: text("namePrefix").unwrap_or_default(),
            suffix: text("nameSuffix").unwrap_or_default(),
            labels: merged(labels),
            annotations: merged(vec![&fields["commonAnnotations"], &common["annotations"]]),
        }
    }

    /// Whether a patch may change a Tidemill object.
    pub(super) fn may_patch_ours(&self) -> bool {
        let is_for_others =
            |entry: &Value| Patch::parse(entry).is_ok_and(|all| all.iter().all(Patch::is_for_other_kind));
        !self.patches.iter().all(is_for_others)
    }

    /// Whether kustomize should apply them, if it is installed.
    pub(super) fn need_build(&self) -> bool {
        self.may_patch_ours() || !self.prefix.is_empty() || !self.suffix.is_empty()
    }

    pub(super) fn annotations_of_tools(&self) -> Vec<String> {
        let of_tools =
            self.annotations.iter().filter(|(key, _)| TOOLS.iter().any(|tool| key.starts_with(tool)));
        of_tools.map(|(key, value)| format!("{key}={value}")).collect()
    }

    /// Edits the objects of a file in kustomize's order. Without `patches_ours`, only other kinds are patched.
    pub(super) fn apply(&self, tree: &mut Tree, patches_ours: bool) -> Result<(), String> {
        if tree.documents.is_empty() && tree.related.is_empty() {
            return Ok(());
        }
        for entry in &self.patches {
            for patch in Patch::parse(entry)? {
                let ours = tree.documents.iter_mut().filter(|_| patches_ours);
                for document in ours.chain(&mut tree.related) {
                    patch
                        .apply(&mut document.value)
                        .map_err(|why| format!("a patch cannot be applied to {}: {why}", document.at))?;
                }
                tree.retain(&|document| !document.value.is_null());
            }
        }
        self.edit_all(tree);
        Ok(())
    }

    /// Makes the edits other than patches.
    pub(super) fn edit_all(&self, tree: &mut Tree) {
        tree.all_mut().for_each(|document| self.edit_metadata(document));
    }

    fn edit_metadata(&self, document: &mut Document) {
        let id = document.id();
        let Some(metadata) = document.value.get_mut("metadata").and_then(Value::as_object_mut) else {
            return;
        };
        let is_renamed = !(self.prefix.is_empty() && self.suffix.is_empty());
        if is_renamed && !["Namespace", "CustomResourceDefinition"].contains(&id.kind.as_str()) {
            metadata.insert("name".to_owned(), format!("{}{}{}", self.prefix, id.name, self.suffix).into());
        }
        if let Some(namespace) = &self.namespace {
            // kustomize renames a Namespace too.
            let field = if id.kind == "Namespace" { "name" } else { "namespace" };
            metadata.insert(field.to_owned(), namespace.as_str().into());
        }
        for (field, added) in [("labels", &self.labels), ("annotations", &self.annotations)] {
            if !added.is_empty() {
                let mut all = metadata.get(field).and_then(Value::as_object).cloned().unwrap_or_default();
                all.extend(added.clone());
                metadata.insert(field.to_owned(), all.into());
            }
        }
    }
}
