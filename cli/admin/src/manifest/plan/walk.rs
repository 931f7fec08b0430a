//! Lists and loads the files in the folders of a repository.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    rc::Rc,
};

use serde_json::Value;
use tidemill_cli_common::error::{CliError, unreadable};

use super::{
    edits::Edits,
    glob,
    kustomize::{self, Kustomization},
    tree::{Document, Opaque, Side, Tree},
};
use crate::manifest::{
    documents, folders,
    read::{self, MAX_DOCUMENTS},
};

/// Files and folders of one side, including those that are skipped.
const MAX_PATHS: usize = 200_000;
/// Text of one side, in bytes.
const MAX_BYTES: usize = 256 << 20;
/// Flux applies all hidden folders but these.
const NEVER_APPLIED: [&str; 3] = [".git", ".github", ".circleci"];
pub(super) const IGNORED: &str = "A .sourceignore file hides it from Flux.";

/// What the hidden folders of a walk are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Hidden {
    /// The user has named a folder above them, so a mistake there only gets a warning.
    MayBeStray,
    /// Flux or Argo CD applies them like any other.
    Applied,
}

/// A kustomization or a chart that the walk has not reached through another one.
#[derive(Debug)]
pub(super) struct Unit {
    pub(super) path: PathBuf,
    /// Its path without links.
    pub(super) real: PathBuf,
    /// The number of the walk's start, and the path from there.
    pub(super) inner: PathBuf,
}

/// How the folders above a file change its meaning.
#[derive(Clone, Debug, Default)]
pub(super) struct Scope {
    /// The edits of its kustomizations, the outermost first.
    pub(super) edits: Vec<Rc<Edits>>,
    /// The folder whose build has the file's objects.
    pub(super) unit: Option<Rc<Unit>>,
    /// Set if the objects are incomplete until a tool has built them.
    pub(super) unbuilt: Option<Unbuilt>,
    /// The inputs of that tool, other than the files with the objects.
    pub(super) recipe: Vec<Rc<Value>>,
    /// The hidden folder that the walk has entered by itself, without links.
    hidden: Option<PathBuf>,
    /// A file is read once for each key.
    key: (Option<String>, Option<String>, BTreeSet<String>),
}

#[derive(Clone, Debug)]
pub(super) struct Unbuilt {
    folder: String,
    why: String,
    command: &'static str,
}

impl Unbuilt {
    /// `cause` says why the plan has not built it.
    pub(super) fn error(&self, cause: Option<&str>) -> CliError {
        let Self { folder, why, command } = self;
        let why = cause
            .map_or_else(|| why.clone(), |cause| format!("{why}, and the plan cannot build it: {cause}"));
        CliError::usage(folder, why)
            .help(format!("build it first, and plan the result: {command} {folder} > built.yaml"))
    }
}

impl Scope {
    /// Whether a path without links is in a hidden folder that neither the user nor a kustomization has named.
    pub(super) fn hides(&self, real: &Path) -> bool {
        self.hidden.as_ref().is_some_and(|hidden| real.starts_with(hidden))
    }

    /// Marks the objects of a file that the scope hides, whose mistakes only get a warning.
    pub(super) fn mark_strays(&self, real: &Path, tree: &mut Tree) {
        if self.hides(real) {
            tree.stray_errors = std::mem::take(&mut tree.unreadable);
            tree.all_mut().for_each(|document| document.is_stray = true);
        }
    }

    /// The scope of the objects that a program has built from this one's files.
    pub(super) fn after_build(&self) -> Self {
        Self { hidden: self.hidden.clone(), ..Self::default() }
    }

    fn needs_build(&mut self, folder: &Path, why: String, command: &'static str, recipe: Value) {
        let folder = folder.display().to_string();
        self.key.1.get_or_insert_with(|| folder.clone());
        self.unbuilt.get_or_insert(Unbuilt { folder, why, command });
        self.recipe.push(Rc::new(recipe));
    }
}

/// A file that may have manifests.
pub(super) struct File {
    pub(super) path: PathBuf,
    /// Its path without links.
    pub(super) real: PathBuf,
    pub(super) scope: Rc<Scope>,
    /// Whether the user named it, and not only its folder.
    is_named: bool,
}

impl File {
    /// Whether Argo CD would evaluate it. The plan reads a file that is named or listed, whatever its name.
    pub(super) fn is_jsonnet(&self) -> bool {
        is_jsonnet(&self.path) && !self.is_named && self.scope.edits.is_empty()
    }
}

/// The state of reading one side. It keeps what it has parsed, so a side with standard input can be read again.
pub(super) struct Walk {
    is_base: bool,
    /// Whether a mistake is noted in `extra`, and does not end the plan.
    pub(super) is_tolerant: bool,
    /// The paths of the other side, without links.
    other: Vec<PathBuf>,
    /// What was found outside the manifests: errors, remote resources and generated ConfigMaps.
    pub(super) extra: Tree,
    parsed: BTreeMap<PathBuf, Tree>,
    /// For each folder, its `.sourceignore` and whether it is the root of a repository.
    ignore_files: BTreeMap<PathBuf, (String, bool)>,
    paths: usize,
    bytes: usize,
}

fn is_manifest(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    ["yaml", "yml", "json"].iter().any(|known| extension.eq_ignore_ascii_case(known))
}

fn is_jsonnet(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "jsonnet")
}

pub(super) fn is_chart(folder: &Path) -> bool {
    folder.join("Chart.yaml").is_file()
}

pub(super) fn is_repository(folder: &Path) -> bool {
    folder.join(".git").exists()
}

/// Those of the given paths that exist, without links.
pub(super) fn real_paths(lists: &[PathBuf]) -> Vec<PathBuf> {
    lists.iter().flat_map(|list| folders::split(list)).filter_map(|path| path.canonicalize().ok()).collect()
}

pub(super) fn check_size(objects: usize) -> Result<(), CliError> {
    limit(objects, MAX_DOCUMENTS, "objects")
}

fn limit(count: usize, most: usize, what: &str) -> Result<(), CliError> {
    if count <= most {
        return Ok(());
    }
    Err(CliError::usage("manifests", format!("there are more than {most} {what}"))
        .help("name only the folders that have Tidemill's manifests"))
}

pub(super) fn optional_text(path: &Path) -> Result<String, CliError> {
    if path.is_file() { Ok(read::content(path)?.1) } else { Ok(String::new()) }
}

impl Walk {
    pub(super) fn new(side: Side<'_>) -> Self {
        Self {
            is_base: side.is_base,
            other: real_paths(side.other),
            extra: Tree::default(),
            is_tolerant: side.is_base,
            parsed: BTreeMap::new(),
            ignore_files: BTreeMap::new(),
            paths: 0,
            bytes: 0,
        }
    }

    /// Prepares to read the side from its start.
    pub(super) fn restart(&mut self) {
        (self.extra, self.paths) = (Tree::default(), 0);
    }

    /// Ends the plan, unless the walk is tolerant.
    pub(super) fn fail(&mut self, error: CliError) -> Result<(), CliError> {
        if !self.is_tolerant {
            return Err(error);
        }
        let help = error.help.map(|help| format!("; {help}")).unwrap_or_default();
        self.extra.unreadable.push((error.what, format!("{}{help}", error.why)));
        Ok(())
    }

    /// As [`Self::fail`], but only notes an error at a path that `scope` hides.
    pub(super) fn fail_at(&mut self, scope: &Scope, real: &Path, error: CliError) -> Result<(), CliError> {
        if !scope.hides(real) {
            return self.fail(error);
        }
        self.extra.stray_errors.push((error.what, error.why));
        Ok(())
    }

    /// The files among `starts`, and those in its folders.
    pub(super) fn list(&mut self, starts: &[PathBuf], hidden: Hidden) -> Result<Vec<File>, CliError> {
        let mut files = Vec::new();
        // Links and kustomizations can lead to a path several times, or in a circle.
        let mut visited = BTreeSet::new();
        for (number, start) in starts.iter().enumerate() {
            let start = kustomize::folder_of(start).unwrap_or_else(|| start.clone());
            if start == Path::new("-") || !(start.is_file() || start.is_dir()) {
                files.push(File { real: start.clone(), path: start, scope: Rc::default(), is_named: true });
                continue;
            }
            let mut pending = vec![(start.clone(), Rc::<Scope>::default())];
            while let Some((path, scope)) = pending.pop() {
                self.paths += 1;
                limit(self.paths, MAX_PATHS, "files and folders")?;
                match path.canonicalize() {
                    Err(error) => {
                        let folder = path.ancestors().find_map(|folder| folder.canonicalize().ok());
                        self.fail_at(&scope, &folder.unwrap_or_default(), unreadable(&path, &error))?;
                    }
                    Ok(real) if !visited.insert((real.clone(), scope.key.clone())) => {}
                    Ok(real) if real.is_file() => {
                        files.push(File { is_named: path == start, path, real, scope });
                    }
                    Ok(real) if real.is_dir() => {
                        let mut own = Scope::clone(&scope);
                        if own.unit.is_none() && (is_chart(&real) || kustomize::file_in(&real).is_some()) {
                            let inner = Path::new(&number.to_string())
                                .join(path.strip_prefix(&start).unwrap_or(&path));
                            own.unit = Some(Rc::new(Unit { path: path.clone(), real: real.clone(), inner }));
                        }
                        match self.folder(&path, own, hidden) {
                            Ok(inner) => pending.extend(inner.into_iter().rev()),
                            Err(error) => self.fail_at(&scope, &real, error)?,
                        }
                    }
                    // Reading a pipe or a device might never end.
                    Ok(real) => {
                        let error = CliError::usage(path.display().to_string(), "it is not a regular file");
                        self.fail_at(&scope, &real, error)?;
                    }
                }
            }
        }
        Ok(files)
    }

    /// The paths that count in a folder, each with its scope.
    fn folder(
        &mut self,
        path: &Path,
        mut scope: Scope,
        hidden: Hidden,
    ) -> Result<Vec<(PathBuf, Rc<Scope>)>, CliError> {
        if let Some(kustomization) = Kustomization::read(path)? {
            let Kustomization { at, resources, remote, generated, edits, transformers } = kustomization;
            scope.key.0 = scope.key.0.take().or_else(|| edits.namespace.clone());
            scope.key.2.extend(edits.annotations_of_tools());
            if let Some(field) = transformers.keys().next() {
                let why =
                    format!("its kustomization has the field {field:?}, which can change Tidemill objects");
                let patches = edits.patches.clone();
                let recipe = Value::from(vec![Value::Object(transformers), patches.into()]);
                scope.needs_build(path, why, "kubectl kustomize", recipe);
            }
            scope.edits.push(Rc::new(edits));
            for resource in remote {
                let mut opaque =
                    Opaque::unread(&at, format!("the remote resource {resource}, or its kustomization,"));
                opaque.content = scope.key.0.clone().into();
                self.extra.opaque.insert(format!("{resource} in {:?}", scope.key.0), opaque);
            }
            let documents =
                generated.into_iter().map(|value| Document { at: at.clone(), value, ..Document::default() });
            self.extra.related.extend(documents);
            let scope = Rc::new(scope);
            return Ok(resources.into_iter().map(|resource| (resource, Rc::clone(&scope))).collect());
        }
        if is_chart(path) {
            let why = "it is a Helm chart with Tidemill objects".to_owned();
            scope.needs_build(path, why, "helm template", optional_text(&path.join("values.yaml"))?.into());
        }
        let mut inner = Vec::new();
        for entry in fs::read_dir(path).map_err(|e| unreadable(path, &e))? {
            let entry = entry.map_err(|e| unreadable(path, &e))?.path();
            if self.is_wanted(&entry) {
                inner.push(entry);
            } else {
                self.paths += 1;
            }
            limit(self.paths + inner.len(), MAX_PATHS, "files and folders")?;
        }
        inner.sort();
        let scope = Rc::new(scope);
        let scope_of = |entry: &Path| {
            let is_hidden = entry.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
            if hidden == Hidden::MayBeStray
                && is_hidden
                && scope.hidden.is_none()
                && entry.is_dir()
                && !entry.is_symlink()
            {
                Rc::new(Scope { hidden: entry.canonicalize().ok(), ..Scope::clone(&scope) })
            } else {
                Rc::clone(&scope)
            }
        };
        Ok(inner.iter().map(|entry| (entry.clone(), scope_of(entry))).collect())
    }

    fn is_wanted(&self, entry: &Path) -> bool {
        let name = entry.file_name().unwrap_or_default();
        if !name.as_encoded_bytes().starts_with(b".") {
            return is_manifest(entry) || entry.is_dir() || (is_jsonnet(entry) && entry.is_file());
        }
        if !entry.is_dir() {
            // An editor's lock file is a hidden link that leads nowhere.
            return is_manifest(entry) && entry.is_file();
        }
        // Pipelines check the base out into a hidden folder.
        let holds_other_side =
            entry.canonicalize().is_ok_and(|real| self.other.iter().any(|other| other.starts_with(&real)));
        !(NEVER_APPLIED.iter().any(|never| name == *never) || is_repository(entry) || holds_other_side)
    }

    /// The objects of a file, after the edits of its kustomizations.
    pub(super) fn load(&mut self, file: &File) -> Result<Tree, CliError> {
        let mut tree = match self.parse(file) {
            Ok(tree) => tree,
            // A path that the user gave must exist.
            Err(error) if file.is_named && !file.real.is_file() => return Err(error),
            Err(error) => return self.fail_at(&file.scope, &file.real, error).map(|()| Tree::default()),
        };
        limit(self.bytes, MAX_BYTES, "bytes")?;
        // Patches are followed only for the other kinds, and the caller refuses the rest.
        for edits in file.scope.edits.iter().rev() {
            if let Err(why) = edits.apply(&mut tree, file.scope.unbuilt.is_none()) {
                self.fail_at(&file.scope, &file.real, CliError::usage(file.path.display().to_string(), why))?;
            }
        }
        if !file.scope.edits.is_empty() {
            tree.retain(&|document| !document.is_local_config());
        }
        file.scope.mark_strays(&file.real, &mut tree);
        Ok(tree)
    }

    fn parse(&mut self, file: &File) -> Result<Tree, CliError> {
        if let Some(tree) = self.parsed.get(&file.real) {
            return Ok(tree.clone());
        }
        let (name, text) = read::content(&file.path)?;
        self.bytes += text.len();
        let split = if self.is_base { documents::split_like_kubectl } else { documents::split };
        let mut tree = Tree::default();
        tree.add(split(&name, &text), &text, file.is_named);
        if file.real.is_file() && self.is_ignored(&file.real)? {
            tree.all_mut().for_each(|document| document.hidden = Some(IGNORED));
        } else if text.contains("+argocd:skip-file-rendering") {
            tree.all_mut().for_each(|document| document.hidden = Some("Its file tells Argo CD to skip it."));
        }
        self.parsed.insert(file.real.clone(), tree.clone());
        Ok(tree)
    }

    /// The innermost `.sourceignore` with a matching line decides.
    pub(super) fn is_ignored(&mut self, real: &Path) -> Result<bool, CliError> {
        for folder in real.ancestors().skip(1) {
            if !self.ignore_files.contains_key(folder) {
                let lines = optional_text(&folder.join(".sourceignore"))?;
                self.ignore_files.insert(folder.to_owned(), (lines, is_repository(folder)));
            }
            let (lines, is_root) = &self.ignore_files[folder];
            let verdict = glob::ignores(lines, &real.strip_prefix(folder).unwrap_or(real).to_string_lossy());
            if verdict.is_some() || *is_root {
                return Ok(verdict == Some(true));
            }
        }
        Ok(false)
    }
}
