//! Reads one side as Flux and Argo CD would: each of their objects applies a folder, with its own edits and variables.
//!
//! A file that none of them applies is taken to be applied as it is, by something outside the manifests.

mod folders;
mod sources;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    path::{Component, Path, PathBuf},
};

use serde_json::{Value, json};
use tidemill_cli_common::error::CliError;

use self::sources::Yield;
use super::{
    appliers::{self, Applier, OWN_REPOSITORY, Source, Tool},
    builds::{Attempts, Builds, Target},
    earlier::Earlier,
    finding::ObjectId,
    generators,
    tree::{Document, Opaque, Side, Tree, items},
    variables::{self, Substitution, Variables},
    walk::{self, Listing, Reader, Walk},
};

/// The objects of a file, a kustomization or a chart that the user named, before any applier has edited them.
struct Named {
    /// The file, or the one that marks the folder.
    real: PathBuf,
    target: Option<Target>,
    tree: Tree,
}

struct Follower<'a> {
    side: Side<'a>,
    walk: &'a mut Walk,
    builds: &'a mut Builds,
    /// Set for the third state.
    earlier: Option<&'a Earlier<'a>>,
    /// The folders that may be the root of the repository, the most likely first.
    roots: Vec<PathBuf>,
    named: Vec<Named>,
    /// The inputs of the kustomizations and charts among them.
    included: BTreeSet<PathBuf>,
    /// The objects of all appliers.
    applied: Tree,
    /// The files of all appliers.
    covered: BTreeSet<PathBuf>,
    seen: BTreeSet<ObjectId>,
    /// The appliers that have their earlier spec in the third state, by their ids.
    lagging: BTreeMap<ObjectId, &'a Document>,
    /// What the plan cannot evaluate of the appliers, each with its key and references to the objects that decide it too.
    unknown: Vec<(String, Opaque, Vec<Value>)>,
}

/// With `earlier`, the appliers that can lag behind the files have the spec and the variables of the base.
pub(super) fn read(
    side: Side<'_>,
    walk: &mut Walk,
    builds: &mut Builds,
    earlier: Option<&Earlier<'_>>,
) -> Result<(Tree, Attempts), CliError> {
    walk.restart();
    let starts: Vec<PathBuf> =
        side.paths.iter().flat_map(|list| tidemill_cli_admin::manifest::folders::split(list)).collect();
    let (mut named, mut objects) = (Vec::new(), 0);
    let Listing { files, units } = walk.list(&starts, Reader::User)?;
    for file in files.into_iter().filter(|file| !file.is_jsonnet()) {
        let tree = walk.load(&file)?;
        objects += tree.documents.len() + tree.unreadable.len();
        walk::check_size(objects)?;
        named.push(Named { real: file.real, target: None, tree });
    }
    let mut follower = Follower {
        side,
        walk,
        builds,
        earlier,
        roots: repositories(side),
        named,
        included: BTreeSet::new(),
        applied: Tree::default(),
        covered: BTreeSet::new(),
        seen: BTreeSet::new(),
        lagging: BTreeMap::new(),
        unknown: Vec::new(),
    };
    follower.build_folders(units)?;
    follower.follow_all()?;
    let tree = follower.finish();
    builds.attempts.note_objects(&tree);
    Ok((tree, std::mem::take(&mut builds.attempts)))
}

/// The folders that may be the root of a side's repository, the most likely first.
pub(super) fn repositories(side: Side<'_>) -> Vec<PathBuf> {
    let (paths, other) = (walk::real_paths(side.paths), walk::real_paths(side.other));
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

impl Follower<'_> {
    /// An applier can edit the appliers in its folder, so it comes before them.
    fn follow_all(&mut self) -> Result<(), CliError> {
        let mut found: Vec<(PathBuf, Document)> = Vec::new();
        for Named { real: file, tree, .. } in &self.named {
            found.extend(appliers_of(tree).map(|document| (file.clone(), document.clone())));
        }
        let mut inner = BTreeSet::new();
        for (own, document) in &mut found {
            Substitution { variables: self.side.variables, is_complete: true }.apply(document);
            let document = self.with_chart(document);
            let Some(applier) = Applier::of(&document) else { continue };
            for source in applier.sources() {
                let Some(folder) = self.folder(&source) else { continue };
                inner.extend(self.listing(&source, &folder)?.paths().filter(|file| **file != *own).cloned());
            }
        }
        let (later, first): (Vec<_>, Vec<_>) = found.into_iter().partition(|(file, _)| inner.contains(file));
        for round in [first, later] {
            // Any Kustomization can apply the chart or the values of a HelmRelease, so those come last.
            let mut releases = VecDeque::new();
            for (file, document) in round {
                let mut pending = VecDeque::from_iter((!self.covered.contains(&file)).then_some(document));
                while let Some(document) = pending.pop_front() {
                    if document.value["kind"] == "HelmRelease" {
                        releases.push_back(document);
                    } else {
                        pending.extend(self.follow(&document)?);
                    }
                }
            }
            while let Some(document) = releases.pop_front() {
                releases.extend(self.follow(&document)?);
            }
        }
        for document in self.earlier.into_iter().flat_map(|earlier| &earlier.orphaning) {
            self.follow(document)?;
        }
        Ok(())
    }

    /// `None` if the source is not in this repository.
    fn folder(&self, source: &Source<'_>) -> Option<PathBuf> {
        let path = Path::new(source.path?.trim_start_matches('/'));
        let is_inside =
            path.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
        // Every repository has a root, so that path does not show which one is meant.
        let is_root = path.components().all(|part| part == Component::CurDir);
        if !is_inside || (is_root && source.applier.source_ref()["name"] != OWN_REPOSITORY) {
            return None;
        }
        let mut folders = self.roots.iter().map(|root| root.join(path).components().collect::<PathBuf>());
        folders.find(|folder| folder.is_dir() || (source.applier.tool == Tool::Helm && folder.is_file()))
    }

    fn listing(&mut self, source: &Source<'_>, folder: &Path) -> Result<Listing, CliError> {
        let reader = if source.applier.tool == Tool::Flux { Reader::Flux } else { Reader::Flat };
        let mut listing = self.walk.list(&[folder.to_owned()], reader)?;
        listing.files.retain(|file| source.selects(file, folder));
        // A Kustomization of Flux renders no charts.
        listing.units.retain(|unit| source.applier.tool != Tool::Flux || !unit.is_chart());
        Ok(listing)
    }

    /// A copy of an applier. A HelmRelease gets the spec of the HelmChart that it refers to, as if that were its own.
    fn with_chart(&self, document: &Document) -> Document {
        let mut copy = document.clone();
        let reference = &document.value["spec"]["chartRef"];
        if reference["kind"] == "HelmChart"
            && let Some(chart) = self.find(reference, &document.id())
        {
            let mut spec = chart.value["spec"].clone();
            if let Some(source) = spec.get_mut("sourceRef").and_then(Value::as_object_mut) {
                source.insert("namespace".to_owned(), chart.value["metadata"]["namespace"].clone());
            }
            copy.value["spec"]["chart"] = json!({"spec": spec});
        }
        copy
    }

    /// Adds the objects of an applier, and returns the appliers among them.
    fn follow(&mut self, document: &Document) -> Result<Vec<Document>, CliError> {
        let id = document.id();
        let lagging = self.earlier.and_then(|earlier| earlier.applier(&id));
        let is_outdated = lagging.is_some_and(|old| old.value != document.value);
        let document = &self.with_chart(lagging.unwrap_or(document));
        let Some(applier) = Applier::of(document) else { return Ok(Vec::new()) };
        if !self.seen.insert(id.clone()) {
            return Ok(Vec::new());
        }
        self.lagging.extend(lagging.map(|old| (id.clone(), old)));
        let errors = self.walk.extra.unreadable.len();
        let mut found = self.read_sources(applier)?;
        let mut tree = std::mem::take(&mut found.tree);
        if applier.tool == Tool::Flux {
            tree.retain(&|object| !object.is_local_config());
        }
        let (unread, uses_variables) = self.substitute(applier, &id, &mut tree);
        let mut sources = Opaque::unread(&document.at, format!("a source of the variables of {id}"));
        (sources.matters, sources.hides_objects, sources.applier) = (uses_variables, false, Some(id.clone()));
        self.unknown.push((format!("variables of {id}"), sources, unread));
        let files = self.named.iter().map(|named| &named.real).chain(&self.included);
        tree.related.extend(generators::applications(document, &self.roots, files));
        for object in tree.all_mut() {
            (object.applier, object.is_replaced) = (Some(id.clone()), applier.replaces());
            if let Some(namespace) = applier.spec()["destination"]["namespace"].as_str() {
                object.set_default_namespace(namespace);
            }
        }
        let is_broken =
            found.is_incomplete || !tree.unreadable.is_empty() || self.walk.extra.unreadable.len() > errors;
        match self.earlier {
            // What does not build applies nothing, and what the plan cannot build has a finding if it changes.
            Some(earlier) if is_broken => {
                self.walk.extra.unreadable.truncate(errors);
                tree = Tree::default();
                earlier.keep(&id, &mut tree);
            }
            Some(earlier) if is_outdated && !applier.prunes_by_itself(found.has_files) => {
                earlier.keep(&id, &mut tree);
            }
            Some(_) => {}
            None => self.note_unknown(applier, found, &tree),
        }
        let inner = appliers_of(&tree).cloned().collect();
        self.applied.append(tree);
        Ok(inner)
    }

    /// Notes what the plan cannot evaluate of an applier whose visible objects are `tree`.
    fn note_unknown(&mut self, applier: Applier<'_>, found: Yield, tree: &Tree) {
        let (id, spec) = (applier.document.id(), applier.spec());
        let hides_objects = found.remote.is_some() || !found.unbuilt.is_empty();
        let (what, content) = if hides_objects {
            let why = if found.remote.is_some() { "are in no local folder" } else { "cannot be built" };
            (format!("{id}, whose manifests {why},"), appliers::essence(spec))
        } else {
            (format!("the source, the destination or a build option of {id}"), applier.unfollowed_fields())
        };
        let mut references = vec![applier.source_ref().clone()];
        let mut content = vec![content, found.overrides.into()];
        if !found.unbuilt.is_empty() {
            references.extend_from_slice(items(&spec["valuesFrom"]));
            references.extend_from_slice(items(&spec["postBuild"]["substituteFrom"]));
            content.push(json!(self.side.variables));
        }
        let opaque = Opaque {
            at: applier.document.at.clone(),
            what,
            content: content.into(),
            matters: hides_objects || !tree.is_empty() || appliers_of(tree).next().is_some(),
            hides_objects,
            applier: Some(id.clone()),
            unbuilt: found.unbuilt,
            line: found.remote,
        };
        self.unknown.push((id.to_string(), opaque, references));
    }

    /// The object that a reference with a kind and a name leads to from an applier.
    fn find(&self, reference: &Value, from: &ObjectId) -> Option<&Document> {
        let namespace = reference["namespace"].as_str().unwrap_or(&from.namespace);
        let is_meant = |document: &&Document| {
            let metadata = &document.value["metadata"];
            document.value["kind"] == reference["kind"]
                && metadata["name"] == reference["name"]
                && (namespace.is_empty() || metadata["namespace"].as_str().is_none_or(|own| own == namespace))
        };
        if let Some(earlier) = self.earlier {
            let candidates = || earlier.base.related.iter().filter(is_meant);
            let old = candidates().find(|old| old.applier.is_some()).or_else(|| candidates().next());
            if let Some(old) = old.filter(|old| earlier.can_lag(from, old)) {
                return Some(old);
            }
        }
        let trees = [&self.applied].into_iter().chain(self.named.iter().map(|named| &named.tree));
        trees.flat_map(|tree| &tree.related).find(is_meant)
    }

    /// Returns the references to the sources of variables that cannot be read, and whether a Tidemill object has variables.
    fn substitute(&self, applier: Applier<'_>, id: &ObjectId, tree: &mut Tree) -> (Vec<Value>, bool) {
        let post_build = &applier.spec()["postBuild"];
        let earlier = self.earlier.filter(|earlier| earlier.applier(id).is_some());
        let given = earlier.map_or(self.side.variables, |earlier| earlier.variables);
        if post_build.is_null() && given.is_empty() {
            return (Vec::new(), false);
        }
        let mut variables = Variables::new();
        let mut unread = Vec::new();
        for reference in items(&post_build["substituteFrom"]) {
            match self.find(reference, id).filter(|_| reference["kind"] == "ConfigMap") {
                Some(map) => variables.extend(variables::of_map(&map.value["data"])),
                None => unread.push(reference.clone()),
            }
        }
        variables.extend(variables::of_map(&post_build["substitute"]));
        // The flags stand only for what cannot be read, or they would hide a change of the manifests.
        if post_build.is_null() || !unread.is_empty() {
            variables = given.clone().into_iter().chain(variables).collect();
        }
        let substitution =
            Substitution { variables: &variables, is_complete: unread.is_empty() || !given.is_empty() };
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
        let mut tree = Tree { is_given: !self.side.paths.is_empty(), ..Tree::default() };
        for (key, mut opaque, references) in std::mem::take(&mut self.unknown) {
            let Some(id) = opaque.applier.clone() else { continue };
            let referred = references.iter().map(|reference| {
                let object = self.find(reference, &id).map_or(&Value::Null, |document| &document.value);
                json!([reference, appliers::essence(&object["spec"]), object["data"], object["stringData"]])
            });
            opaque.content = json!([opaque.content.take(), referred.collect::<Vec<_>>()]);
            tree.opaque.insert(key, opaque);
        }
        let substitution = Substitution { variables: self.side.variables, is_complete: true };
        let applied: BTreeSet<ObjectId> = self.applied.all_mut().map(|object| object.id()).collect();
        for Named { real, target, tree: mut part } in self.named {
            if self.covered.contains(&real) {
                if let Some(target) = target {
                    self.builds.attempts.all.remove(&target);
                }
                continue;
            }
            for document in part.all_mut() {
                substitution.apply(document);
            }
            // An overlay that nothing here applies may be another cluster's version of the same objects.
            part.retain(&|object| target.is_none() || !applied.contains(&object.id()));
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
        tree.append(std::mem::take(&mut self.walk.extra));
        if let Some(earlier) = self.earlier {
            earlier.settle(&self.lagging, &mut tree);
        }
        tree.unreadable.sort();
        tree.unreadable.dedup();
        tree
    }
}
