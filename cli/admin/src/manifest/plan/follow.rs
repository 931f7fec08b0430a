//! Reads one side as Flux and Argo CD would: each of their objects applies a folder, with its own edits and variables.
//!
//! A file that none of them applies is taken to be applied as it is, by something outside the manifests.

use std::{
    collections::{BTreeSet, VecDeque},
    path::{Component, Path, PathBuf},
};

use serde_json::{Value, json};
use tidemill_cli_common::error::CliError;

use super::{
    appliers::{self, Applier, Source, Tool},
    finding::ObjectId,
    generators,
    tree::{Document, Opaque, Side, Tree, items},
    variables::{self, Substitution, Variables},
    walk::{self, File, Walk},
};
use crate::manifest::{folders, read};

/// The name that `flux bootstrap` gives to the repository with Flux's own manifests.
const OWN_REPOSITORY: &str = "flux-system";

struct Follower<'a> {
    walk: Walk,
    given: &'a Variables,
    /// The folders that may be the root of the repository, the most likely first.
    roots: Vec<PathBuf>,
    /// The objects of the files that the user named, before any applier has edited them.
    named: Vec<(PathBuf, Tree)>,
    /// The objects of all appliers.
    applied: Tree,
    /// The files of all appliers.
    covered: BTreeSet<PathBuf>,
    seen: BTreeSet<ObjectId>,
    /// What the plan cannot evaluate of the appliers, each with its key and references to the objects that decide it too.
    unknown: Vec<(String, Opaque, Vec<Value>)>,
}

pub(super) fn read(side: Side<'_>) -> Result<Tree, CliError> {
    let mut walk = Walk::new(side);
    let starts: Vec<PathBuf> = side.paths.iter().flat_map(|list| folders::split(list)).collect();
    let (mut named, mut objects) = (Vec::new(), 0);
    for file in walk.list(&starts)? {
        let tree = walk.load(&file)?;
        objects += tree.documents.len() + tree.unreadable.len();
        walk::check_size(objects)?;
        match file.scope.unbuilt.as_ref().filter(|_| !tree.is_empty()) {
            Some(unbuilt) => walk.fail_at(&file.scope, &file.real, unbuilt.error())?,
            None => named.push((file.real, tree)),
        }
    }
    walk.is_lenient = false;
    let roots = roots(&walk::real_paths(side.paths), &walk.other);
    let mut follower = Follower {
        walk,
        given: side.variables,
        roots,
        named,
        applied: Tree::default(),
        covered: BTreeSet::new(),
        seen: BTreeSet::new(),
        unknown: Vec::new(),
    };
    follower.follow_all()?;
    Ok(follower.finish())
}

fn roots(paths: &[PathBuf], other: &[PathBuf]) -> Vec<PathBuf> {
    let repository =
        |path: &PathBuf| path.ancestors().find(|folder| walk::is_repository(folder)).map(Path::to_owned);
    // Two copies in one repository are each their own root.
    let shared: Vec<PathBuf> = other.iter().filter_map(repository).collect();
    let mut roots: Vec<PathBuf> =
        paths.iter().filter_map(repository).filter(|root| !shared.contains(root)).collect();
    roots.extend(paths.iter().filter(|path| path.is_dir()).cloned());
    roots
}

fn appliers_of(tree: &Tree) -> impl Iterator<Item = &Document> {
    tree.related.iter().filter(|document| Applier::of(document).is_some())
}

/// The options with which files in an Application's folder override its source. Image updaters write the images there.
fn source_overrides(folder: &Path, application: &str) -> Result<Vec<Value>, CliError> {
    let mut found = Vec::new();
    for name in [".argocd-source.yaml".to_owned(), format!(".argocd-source-{application}.yaml")] {
        let text = walk::optional_text(&folder.join(name))?;
        let mut options: Value = serde_saphyr::from_str(&text).unwrap_or_else(|_| text.as_str().into());
        if let Some(kustomize) = options.get_mut("kustomize").and_then(Value::as_object_mut) {
            kustomize.remove("images");
        }
        found.extend((!text.is_empty() && options != json!({"kustomize": {}})).then_some(options));
    }
    Ok(found)
}

impl Follower<'_> {
    /// An applier can edit the appliers in its folder, so it comes before them.
    fn follow_all(&mut self) -> Result<(), CliError> {
        let mut found: Vec<(PathBuf, Document)> = Vec::new();
        for (file, tree) in &self.named {
            found.extend(appliers_of(tree).map(|document| (file.clone(), document.clone())));
        }
        let mut inner = BTreeSet::new();
        for (own, document) in &mut found {
            Substitution { variables: self.given, is_complete: true }.apply(document);
            let Some(applier) = Applier::of(document) else { continue };
            for source in applier.sources() {
                let files = self.files(applier, &source)?.unwrap_or_default();
                inner.extend(files.into_iter().map(|file| file.real).filter(|file| *file != *own));
            }
        }
        found.sort_by_key(|(file, _)| inner.contains(file));
        for (file, document) in found {
            let mut pending = VecDeque::from_iter((!self.covered.contains(&file)).then_some(document));
            while let Some(document) = pending.pop_front() {
                pending.extend(self.follow(&document)?);
            }
        }
        Ok(())
    }

    /// `None` if the source is not in this repository.
    fn folder(&self, applier: Applier<'_>, source: &Source<'_>) -> Option<PathBuf> {
        let path = Path::new(source.path?.trim_start_matches('/'));
        let is_inside =
            path.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
        // Every repository has a root, so that path does not show which one is meant.
        let is_root = path.components().all(|part| part == Component::CurDir);
        if !is_inside || (is_root && applier.source_ref()["name"] != OWN_REPOSITORY) {
            return None;
        }
        let mut folders = self.roots.iter().map(|root| root.join(path).components().collect::<PathBuf>());
        folders.find(|folder| folder.is_dir())
    }

    fn files(&mut self, applier: Applier<'_>, source: &Source<'_>) -> Result<Option<Vec<File>>, CliError> {
        let Some(folder) = self.folder(applier, source) else { return Ok(None) };
        let mut files = self.walk.list(std::slice::from_ref(&folder))?;
        files.retain(|file| source.selects(file, &folder));
        Ok(Some(files))
    }

    /// Adds the objects of an applier, and returns the appliers among them.
    fn follow(&mut self, document: &Document) -> Result<Vec<Document>, CliError> {
        let id = document.id();
        let Some(applier) = Applier::of(document) else { return Ok(Vec::new()) };
        if !self.seen.insert(id.clone()) {
            return Ok(Vec::new());
        }
        let (mut tree, mut unbuilt, mut is_remote) = (Tree::default(), Vec::new(), false);
        let mut overrides = Vec::new();
        for source in applier.sources() {
            if let Some(folder) = self.folder(applier, &source).filter(|_| applier.tool == Tool::Argo) {
                match source_overrides(&folder, &id.name) {
                    Ok(found) => overrides.extend(found),
                    Err(error) => self.walk.fail(error)?,
                }
            }
            let files = self.files(applier, &source)?;
            is_remote |= files.is_none() && source.may_hold_objects;
            for file in files.unwrap_or_default() {
                let mut part = self.walk.load(&file)?;
                if !part.is_empty() && (source.needs_build || file.scope.unbuilt.is_some()) {
                    let recipe: Vec<&Value> = file.scope.recipe.iter().map(|recipe| &**recipe).collect();
                    let objects: Vec<&Value> = part.documents.iter().map(|object| &object.value).collect();
                    let template =
                        if part.unreadable.is_empty() { None } else { Some(read::content(&file.path)?.1) };
                    unbuilt.push(json!([recipe, objects, template]));
                    continue;
                }
                if let Err(why) = source.edits.apply(&mut part, true) {
                    self.walk.fail(CliError::usage(&document.at, why))?;
                }
                self.covered.insert(file.real);
                tree.append(part);
                walk::check_size(self.applied.documents.len() + tree.documents.len() + tree.related.len())?;
            }
        }
        if applier.tool == Tool::Flux {
            tree.retain(&|object| !object.is_local_config());
        }
        let (unread, uses_variables) = self.substitute(applier, &id, &mut tree);
        let mut sources = Opaque::unread(&document.at, format!("a source of the variables of {id}"));
        (sources.matters, sources.hides_objects, sources.applier) = (uses_variables, false, Some(id.clone()));
        self.unknown.push((format!("variables of {id}"), sources, unread));
        let files = self.named.iter().map(|(file, _)| file.as_path());
        tree.related.extend(generators::applications(document, &self.roots, &files.collect::<Vec<_>>()));
        for object in tree.all_mut() {
            (object.applier, object.is_replaced) = (Some(id.clone()), applier.replaces());
            if let Some(namespace) = applier.spec()["destination"]["namespace"].as_str() {
                object.set_default_namespace(namespace);
            }
        }
        let hides_objects = is_remote || !unbuilt.is_empty();
        let (what, content) = if hides_objects {
            let why = if is_remote { "are in no local folder" } else { "need a build" };
            (format!("{id}, whose manifests {why},"), json!([appliers::essence(applier.spec()), unbuilt]))
        } else {
            (format!("the source, the destination or a build option of {id}"), applier.unfollowed_fields())
        };
        let content = json!([content, overrides]);
        let matters = hides_objects || !tree.is_empty() || appliers_of(&tree).next().is_some();
        let key = id.to_string();
        let opaque =
            Opaque { at: document.at.clone(), what, content, matters, hides_objects, applier: Some(id) };
        self.unknown.push((key, opaque, vec![applier.source_ref().clone()]));
        let inner = appliers_of(&tree).cloned().collect();
        self.applied.append(tree);
        Ok(inner)
    }

    /// The object that a reference with a kind and a name leads to from a namespace.
    fn find(&self, reference: &Value, namespace: &str) -> Option<&Document> {
        let namespace = reference["namespace"].as_str().unwrap_or(namespace);
        let trees = [&self.applied]
            .into_iter()
            .chain(self.named.iter().map(|(_, tree)| tree))
            .chain([&self.walk.extra]);
        trees.flat_map(|tree| &tree.related).find(|document| {
            let metadata = &document.value["metadata"];
            document.value["kind"] == reference["kind"]
                && metadata["name"] == reference["name"]
                && (namespace.is_empty() || metadata["namespace"].as_str().is_none_or(|own| own == namespace))
        })
    }

    /// Returns the references to the sources of variables that cannot be read, and whether a Tidemill object has variables.
    fn substitute(&self, applier: Applier<'_>, id: &ObjectId, tree: &mut Tree) -> (Vec<Value>, bool) {
        let post_build = &applier.spec()["postBuild"];
        if post_build.is_null() && self.given.is_empty() {
            return (Vec::new(), false);
        }
        let mut variables = Variables::new();
        let mut unread = Vec::new();
        for reference in items(&post_build["substituteFrom"]) {
            match self.find(reference, &id.namespace).filter(|_| reference["kind"] == "ConfigMap") {
                Some(map) => variables.extend(variables::of_map(&map.value["data"])),
                None => unread.push(reference.clone()),
            }
        }
        variables.extend(variables::of_map(&post_build["substitute"]));
        // The flags stand only for what cannot be read, or they would hide a change of the manifests.
        if post_build.is_null() || !unread.is_empty() {
            variables = self.given.clone().into_iter().chain(variables).collect();
        }
        let substitution =
            Substitution { variables: &variables, is_complete: unread.is_empty() || !self.given.is_empty() };
        let mut is_used = false;
        for document in &mut tree.documents {
            is_used |= substitution.apply(document);
        }
        for document in &mut tree.related {
            substitution.apply(document);
        }
        (unread, is_used)
    }

    fn finish(mut self) -> Tree {
        let mut tree = Tree::default();
        for (key, mut opaque, references) in std::mem::take(&mut self.unknown) {
            let Some(id) = opaque.applier.clone() else { continue };
            let referred = references.iter().map(|reference| {
                let object =
                    self.find(reference, &id.namespace).map_or(&Value::Null, |document| &document.value);
                json!([reference, appliers::essence(&object["spec"]), object["data"], object["stringData"]])
            });
            opaque.content = json!([opaque.content.take(), referred.collect::<Vec<_>>()]);
            tree.opaque.insert(key, opaque);
        }
        let substitution = Substitution { variables: self.given, is_complete: true };
        for (_, mut part) in self.named.into_iter().filter(|(file, _)| !self.covered.contains(file)) {
            for document in part.all_mut() {
                substitution.apply(document);
            }
            tree.append(part);
        }
        // Of two appliers that apply the same object alike, the inner one comes last and owns it.
        let mut unique = BTreeSet::new();
        self.applied.documents.reverse();
        self.applied
            .documents
            .retain(|document| unique.insert((document.at.clone(), document.value.to_string())));
        self.applied.documents.reverse();
        tree.append(self.applied);
        tree.append(self.walk.extra);
        tree.unreadable.sort();
        tree.unreadable.dedup();
        tree
    }
}
