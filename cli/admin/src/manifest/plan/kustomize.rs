//! Reads a kustomization. It decides which files count: removing one from its `resources` deletes the file's objects.

use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};
use tidemill_cli_common::{error::CliError, output};

use super::{edits::Edits, tree::items, variables};
use crate::manifest::{documents, folders::KUSTOMIZATIONS, read};

/// The fields that list files and folders.
const LISTS: [&str; 3] = ["resources", "bases", "components"];
/// The fields that list patches, in the order in which they apply.
const PATCHES: [&str; 3] = ["patchesStrategicMerge", "patches", "patchesJson6902"];
/// The fields that change neither the name nor the spec of a Tidemill object.
const HARMLESS: [&str; 15] = [
    "apiVersion",
    "bases",
    "buildMetadata",
    "commonAnnotations",
    "commonLabels",
    "configMapGenerator",
    "generatorOptions",
    "images",
    "kind",
    "labels",
    "metadata",
    "namespace",
    "resources",
    "secretGenerator",
    "sortOptions",
];

/// What a plan needs of a kustomization.
#[derive(Debug)]
pub(super) struct Kustomization {
    pub(super) at: String,
    /// Its local files and folders.
    pub(super) resources: Vec<PathBuf>,
    /// The addresses of its other resources, and its Helm charts.
    pub(super) remote: Vec<String>,
    /// The ConfigMaps that it generates, which may hold Flux's variables.
    pub(super) generated: Vec<Value>,
    pub(super) edits: Edits,
    /// The fields whose result only kustomize knows.
    pub(super) transformers: Map<String, Value>,
}

/// The folder of `path`, if that is a kustomization file.
pub(super) fn folder_of(path: &Path) -> Option<PathBuf> {
    let is_kustomization = KUSTOMIZATIONS.iter().any(|name| path.ends_with(name)) && path.is_file();
    let folder = path.parent().filter(|_| is_kustomization)?;
    Some(if folder.as_os_str().is_empty() { PathBuf::from(".") } else { folder.to_owned() })
}

/// The kustomization file of a folder.
pub(super) fn file_in(folder: &Path) -> Option<PathBuf> {
    KUSTOMIZATIONS.iter().map(|name| folder.join(name)).find(|path| path.is_file())
}

pub(super) fn is_remote(resource: &str) -> bool {
    resource.contains("://") || ["git@", "github.com/"].iter().any(|start| resource.starts_with(start))
}

impl Kustomization {
    /// `None` if the folder has none.
    pub(super) fn read(folder: &Path) -> Result<Option<Self>, CliError> {
        let Some(path) = file_in(folder) else {
            return Ok(None);
        };
        let (name, text) = read::content(&path)?;
        let value = match documents::split(&name, &text).into_iter().next() {
            Some((at, parsed)) => parsed.map_err(|why| CliError::usage(at, why))?,
            None => Value::Null,
        };
        let (mut resources, mut remote) = (Vec::new(), Vec::new());
        for field in LISTS {
            let listed: Option<Vec<String>> = serde_json::from_value(value[field].clone())
                .map_err(|e| CliError::usage(&name, format!("{field}: expected a list of paths: {e}")))?;
            for resource in listed.unwrap_or_default() {
                if is_remote(&resource) {
                    output::note(&format!("note: {name}: the remote resource {resource} is not read"));
                    remote.push(resource);
                } else {
                    resources.push(folder.join(resource));
                }
            }
        }
        let charts = items(&value["helmCharts"]).iter();
        remote.extend(charts.map(|chart| format!("chart {}", chart["name"].as_str().unwrap_or_default())));
        let is_empty = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
        let mut transformers = value.as_object().cloned().unwrap_or_default();
        transformers.retain(|field, value| !HARMLESS.contains(&field.as_str()) && !is_empty(value));
        let mut edits = Edits::of(&value);
        edits.patches = patches(folder, &value)?;
        if !edits.may_patch_ours() {
            transformers.retain(|field, _| !PATCHES.contains(&field.as_str()));
        }
        let generated = config_maps(folder, &value)?;
        Ok(Some(Self { at: name, resources, remote, generated, edits, transformers }))
    }
}

fn text_of(folder: &Path, file: &str) -> Result<String, CliError> {
    let path = folder.join(file);
    if path.exists() && !path.is_file() {
        return Err(CliError::usage(path.display().to_string(), "it is not a regular file"));
    }
    Ok(read::content(&path)?.1)
}

/// The patches in all three spellings, each with its text in `patch`.
fn patches(folder: &Path, kustomization: &Value) -> Result<Vec<Value>, CliError> {
    let mut all = Vec::new();
    for field in PATCHES {
        for entry in items(&kustomization[field]) {
            let text = match entry.as_str().or_else(|| entry["path"].as_str()) {
                Some(inline) if inline.contains('\n') => inline.into(),
                Some(file) => text_of(folder, file)?.into(),
                None => entry["patch"].clone(),
            };
            all.push(json!({"patch": text, "target": entry["target"]}));
        }
    }
    Ok(all)
}

/// The key and the path in an entry of a generator's `files`: `KEY=PATH`, or a path whose last name is the key.
pub(super) fn keyed_file(entry: &str) -> (&str, &str) {
    entry.split_once('=').unwrap_or((entry.rsplit('/').next().unwrap_or(entry), entry))
}

fn config_maps(folder: &Path, kustomization: &Value) -> Result<Vec<Value>, CliError> {
    let mut all = Vec::new();
    for generator in items(&kustomization["configMapGenerator"]) {
        let mut lines = Vec::new();
        for file in items(&generator["envs"]).iter().filter_map(Value::as_str) {
            // Such a file is often kept out of Git, and its variables then count as unknown.
            if folder.join(file).is_file() {
                lines.extend(text_of(folder, file)?.lines().map(str::to_owned));
            }
        }
        lines.extend(items(&generator["literals"]).iter().filter_map(Value::as_str).map(str::to_owned));
        let mut data: variables::Variables =
            lines.iter().filter_map(|line| variables::assignment(line).ok()).collect();
        // A HelmRelease can take its values from such a file.
        for entry in items(&generator["files"]).iter().filter_map(Value::as_str) {
            let (key, file) = keyed_file(entry);
            if key.ends_with(".yaml")
                && let Ok(text) = text_of(folder, file)
            {
                data.insert(key.to_owned(), text);
            }
        }
        all.push(json!({"kind": "ConfigMap", "metadata": {"name": generator["name"]}, "data": data}));
    }
    Ok(all)
}
