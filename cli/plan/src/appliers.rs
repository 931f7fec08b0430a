//! The objects of Flux and Argo CD that apply manifests: what they read, and when they delete what they applied.

use std::path::Path;

use serde_json::{Value, json};

use super::{
    glob,
    tree::{Document, items, lists, mentions_our_api},
    walk::File,
};

/// The name that `flux bootstrap` gives to the repository with Flux's own manifests, and to the Kustomization that applies them.
pub(super) const OWN_REPOSITORY: &str = "flux-system";
/// The fields of a spec that decide only when and how it is applied.
const ROUTINE: &str = "decryption deletionPolicy dependsOn driftDetection force healthCheckExprs \
    healthChecks ignoreDifferences images info install interval maxHistory project prune retryInterval \
    revisionHistoryLimit rollback secretRef serviceAccountName suspend syncPolicy test timeout upgrade \
    wait";
/// The fields whose effect on local manifests the plan computes.
const FOLLOWED: &str = "commonAnnotations commonLabels commonMetadata directory namePrefix nameSuffix \
    namespace patches path postBuild targetNamespace";
/// The fields whose effect a build computes. Without a build, the whole spec is compared.
const BUILT: &str = "buildMetadata chart chartRef components helm ignoreMissingComponents kustomize \
    releaseName storageNamespace values valuesFrom";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tool {
    Flux,
    /// Flux's Helm controller.
    Helm,
    Argo,
}

/// A Kustomization or HelmRelease of Flux, or an Application or ApplicationSet of Argo CD.
#[derive(Clone, Copy)]
pub(super) struct Applier<'a> {
    pub(super) tool: Tool,
    pub(super) document: &'a Document,
}

/// A place from which an applier reads.
pub(super) struct Source<'a> {
    /// From the root of a repository. `None` if it is certainly in no local folder.
    pub(super) path: Option<&'a str>,
    /// Whether it may have Tidemill objects if it is not found. A published chart is taken to have none.
    pub(super) may_hold_objects: bool,
    pub(super) applier: Applier<'a>,
    /// Its entry in an Application.
    pub(super) entry: &'a Value,
}

/// A copy of a map without some fields.
fn without(map: &Value, fields: &str) -> Value {
    let mut map = map.as_object().cloned().unwrap_or_default();
    map.retain(|key, value| !lists(fields, key) && !value.is_null());
    map.into()
}

fn unfollowed(map: &Value) -> Value {
    without(&without(&essence(map), FOLLOWED), BUILT)
}

/// The fields of a spec that decide what is applied.
pub(super) fn essence(spec: &Value) -> Value {
    without(spec, ROUTINE)
}

/// Whether an object has one of Argo CD's sync options, such as `Prune=false`.
pub(super) fn has_sync_option(document: &Document, option: &str) -> bool {
    let options = document.annotation("argocd.argoproj.io/sync-options").unwrap_or_default();
    options.split(',').any(|given| given.trim() == option)
}

impl<'a> Applier<'a> {
    pub(super) fn of(document: &'a Document) -> Option<Self> {
        let tool = match document.value["kind"].as_str()? {
            "Kustomization" => Tool::Flux,
            "HelmRelease" => Tool::Helm,
            "Application" | "ApplicationSet" => Tool::Argo,
            _ => return None,
        };
        Some(Self { tool, document })
    }

    pub(super) fn spec(self) -> &'a Value {
        &self.document.value["spec"]
    }

    fn is_set(self) -> bool {
        self.document.value["kind"] == "ApplicationSet"
    }

    /// The reference to the repository of a Flux object.
    pub(super) fn source_ref(self) -> &'a Value {
        let spec = self.spec();
        spec.get("sourceRef").or_else(|| spec["chart"]["spec"].get("sourceRef")).unwrap_or(&spec["chartRef"])
    }

    fn argo_sources(self) -> Vec<&'a Value> {
        let spec = if self.is_set() { &self.spec()["template"]["spec"] } else { self.spec() };
        items(&spec["sources"]).iter().chain(spec.get("source")).collect()
    }

    pub(super) fn sources(self) -> Vec<Source<'a>> {
        let spec = self.spec();
        let has_inline_objects = mentions_our_api(&spec.to_string());
        let source = |path, may_hold_objects: bool, entry| Source {
            path,
            may_hold_objects: may_hold_objects || has_inline_objects,
            applier: self,
            entry,
        };
        let none: &'a Value = &Value::Null;
        match self.tool {
            Tool::Flux => vec![source(Some(spec["path"].as_str().unwrap_or_default()), true, none)],
            Tool::Helm => match self.source_ref()["kind"].as_str() {
                Some("GitRepository" | "Bucket") => {
                    vec![source(spec["chart"]["spec"]["chart"].as_str(), true, none)]
                }
                Some("HelmRepository" | "OCIRepository") => vec![source(None, false, none)],
                _ => vec![source(None, true, none)],
            },
            Tool::Argo => {
                let of_argo = |entry: &'a Value| {
                    let path = entry["path"].as_str();
                    source(path.filter(|_| !self.is_set()), path.is_some(), entry)
                };
                self.argo_sources().into_iter().map(of_argo).collect()
            }
        }
    }

    /// The fields whose effect on local manifests is unknown.
    pub(super) fn unfollowed_fields(self) -> Value {
        let spec = self.spec();
        let sources: Vec<Value> = self.argo_sources().into_iter().map(unfollowed).collect();
        // The repository of a chart is compared through its reference.
        let own = without(&unfollowed(spec), "source sources destination");
        json!([own, unfollowed(&spec["destination"]), sources])
    }

    /// The namespace of a HelmRelease's objects that name none.
    pub(super) fn release_namespace(self) -> Option<&'a str> {
        if self.tool != Tool::Helm {
            return None;
        }
        self.spec()["targetNamespace"]
            .as_str()
            .or_else(|| self.document.value["metadata"]["namespace"].as_str())
    }

    /// Whether it applies a new revision without being asked.
    pub(super) fn is_automatic(self) -> bool {
        let automated = &self.spec()["syncPolicy"]["automated"];
        match self.tool {
            Tool::Flux | Tool::Helm => self.spec()["suspend"] != true,
            Tool::Argo => automated.is_object() && automated["enabled"] != false,
        }
    }

    /// Whether an automatic sync may prune at all. Argo CD has a switch for that, and another for a source without files.
    pub(super) fn prunes_by_itself(self, has_files: bool) -> bool {
        let automated = &self.spec()["syncPolicy"]["automated"];
        self.tool != Tool::Argo
            || (automated["prune"] == true && (has_files || automated["allowEmpty"] == true))
    }

    /// Whether deleting it deletes what it has applied.
    pub(super) fn cascades(self) -> bool {
        let spec = self.spec();
        match self.tool {
            Tool::Flux | Tool::Helm if spec["suspend"] == true => false,
            Tool::Flux => match spec["deletionPolicy"].as_str() {
                None | Some("MirrorPrune") => spec["prune"] != false,
                Some(policy) => policy != "Orphan",
            },
            Tool::Helm => true,
            Tool::Argo if self.is_set() => spec["syncPolicy"]["preserveResourcesOnDeletion"] != true,
            Tool::Argo => {
                let mut finalizers =
                    items(&self.document.value["metadata"]["finalizers"]).iter().filter_map(Value::as_str);
                finalizers.any(|name| name.starts_with("resources-finalizer.argocd.argoproj.io"))
            }
        }
    }

    /// Whether every sync deletes its objects and creates them again.
    pub(super) fn replaces(self) -> bool {
        let options = items(&self.spec()["syncPolicy"]["syncOptions"]);
        ["Force=true", "Replace=true"].iter().all(|wanted| options.iter().any(|option| option == wanted))
    }

    /// Whether it deletes an object that leaves its manifests. A manual sync of Argo CD can always do so.
    pub(super) fn prunes(self) -> bool {
        self.tool != Tool::Flux || self.spec()["prune"] != false
    }
}

impl Source<'_> {
    /// Whether the tool reads a file that was found in the source's folder.
    pub(super) fn selects(&self, file: &File, folder: &Path) -> bool {
        let path = file.path.strip_prefix(folder).unwrap_or(&file.path).to_string_lossy();
        let is_yaml = path.ends_with(".yaml") || path.ends_with(".yml");
        if self.applier.tool != Tool::Argo {
            return is_yaml;
        }
        let directory = &self.entry["directory"];
        let is_listed = |field: &str| {
            let patterns = directory[field].as_str().filter(|patterns| !patterns.is_empty())?;
            Some(glob::matches_with_braces(patterns, &path))
        };
        (is_yaml || path.ends_with(".json") || file.is_jsonnet())
            && (directory["recurse"] == true || !path.contains('/'))
            && is_listed("include") != Some(false)
            && is_listed("exclude") != Some(true)
    }
}
