//! Reads a kustomization. It decides which files count: removing one from its `resources` deletes the file's objects.

use std::path::{Path, PathBuf};

use serde_json::Value;
use tidemill_cli_common::{error::CliError, output};

use crate::manifest::{documents, folders::KUSTOMIZATIONS, read};

/// The fields that list files and folders.
const LISTS: [&str; 3] = ["resources", "bases", "components"];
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
    /// Its local files and folders.
    pub(super) resources: Vec<PathBuf>,
    pub(super) namespace: Option<String>,
    /// A field whose result only kustomize knows.
    pub(super) transformer: Option<String>,
}

/// The folder of `path`, if that is a kustomization file.
pub(super) fn folder_of(path: &Path) -> Option<PathBuf> {
    let is_kustomization = KUSTOMIZATIONS.iter().any(|name| path.ends_with(name)) && path.is_file();
    let folder = path.parent().filter(|_| is_kustomization)?;
    Some(if folder.as_os_str().is_empty() { PathBuf::from(".") } else { folder.to_owned() })
}

fn is_remote(resource: &str) -> bool {
    resource.contains("://") || ["git@", "github.com/"].iter().any(|start| resource.starts_with(start))
}

impl Kustomization {
    /// `None` if the folder has none.
    pub(super) fn read(folder: &Path) -> Result<Option<Self>, CliError> {
        let Some(path) = KUSTOMIZATIONS.iter().map(|name| folder.join(name)).find(|path| path.is_file())
        else {
            return Ok(None);
        };
        let (name, text) = read::content(&path)?;
        let value = match documents::split(&name, &text).into_iter().next() {
            Some((at, parsed)) => parsed.map_err(|why| CliError::usage(at, why))?,
            None => Value::Null,
        };
        let mut resources = Vec::new();
        for field in LISTS {
            let listed: Option<Vec<String>> = serde_json::from_value(value[field].clone())
                .map_err(|e| CliError::usage(&name, format!("{field}: expected a list of paths: {e}")))?;
            for resource in listed.unwrap_or_default() {
                if is_remote(&resource) {
                    output::note(&format!("note: {name}: the remote resource {resource} is not read"));
                } else {
                    resources.push(folder.join(resource));
                }
            }
        }
        let is_empty = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
        let mut fields = value.as_object().into_iter().flatten();
        let transformer =
            fields.find(|(field, value)| !HARMLESS.contains(&field.as_str()) && !is_empty(value));
        Ok(Some(Self {
            resources,
            namespace: value["namespace"].as_str().filter(|name| !name.is_empty()).map(str::to_owned),
            transformer: transformer.map(|(field, _)| field.clone()),
        }))
    }
}
