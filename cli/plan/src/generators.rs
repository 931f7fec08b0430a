//! The Applications that an ApplicationSet of Argo CD generates for the folders of its repository.

use std::{collections::BTreeSet, path::PathBuf};

use serde_json::{Value, json};

use super::{
    glob,
    tree::{Document, items, strings},
};

/// `files` are the manifests, whose folders are the candidates. A template with other parameters than the path generates nothing.
pub(super) fn applications<'a>(
    set: &Document,
    roots: &[PathBuf],
    files: impl Iterator<Item = &'a PathBuf>,
) -> Vec<Document> {
    if set.value["kind"] != "ApplicationSet" {
        return Vec::new();
    }
    let folders: BTreeSet<&str> = files
        .filter_map(|file| roots.iter().find_map(|root| file.strip_prefix(root).ok()))
        .flat_map(|file| file.ancestors().skip(1))
        .filter_map(|folder| folder.to_str().filter(|folder| !folder.is_empty()))
        .collect();
    let generators = items(&set.value["spec"]["generators"]);
    let is_generated =
        |folder: &&str| generators.iter().any(|g| selects(items(&g["git"]["directories"]), folder));
    let values =
        folders.into_iter().filter(is_generated).filter_map(|folder| application(&set.value, folder));
    values.map(|value| Document { at: set.at.clone(), value, ..Document::default() }).collect()
}

/// An exclusion wins over any other entry, and `*` does not match a slash.
fn selects(directories: &[Value], folder: &str) -> bool {
    let fits = |entry: &&Value| {
        let pattern = entry["path"].as_str().unwrap_or_default();
        pattern.split('/').count() == folder.split('/').count()
            && pattern.split('/').zip(folder.split('/')).all(|(part, name)| glob::matches(part, name))
    };
    let mut fitting = directories.iter().filter(fits).peekable();
    fitting.peek().is_some() && fitting.all(|entry| entry["exclude"] != true)
}

fn application(set: &Value, folder: &str) -> Option<Value> {
    let template = &set["spec"]["template"];
    let (mut name, mut spec) = (template["metadata"]["name"].clone(), template["spec"].clone());
    for text in [&mut name, &mut spec].into_iter().flat_map(strings) {
        *text = filled(text.as_str()?, folder)?.into();
    }
    let is_preserved = set["spec"]["syncPolicy"]["preserveResourcesOnDeletion"] == true;
    let finalizers = Vec::from_iter((!is_preserved).then_some("resources-finalizer.argocd.argoproj.io"));
    let metadata = json!({"name": name, "namespace": set["metadata"]["namespace"], "finalizers": finalizers});
    Some(json!({"apiVersion": set["apiVersion"], "kind": "Application", "metadata": metadata, "spec": spec}))
}

fn filled(text: &str, folder: &str) -> Option<String> {
    let mut parts = text.split("{{");
    let mut filled = parts.next()?.to_owned();
    for part in parts {
        let (parameter, rest) = part.split_once("}}")?;
        let parameter = parameter.trim();
        filled += match (parameter, parameter.strip_prefix('.').unwrap_or(parameter)) {
            ("path" | ".path.path", _) => folder,
            (_, "path.basename" | "path.basenameNormalized") => folder.rsplit('/').next()?,
            _ => return None,
        };
        filled += rest;
    }
    Some(filled)
}
