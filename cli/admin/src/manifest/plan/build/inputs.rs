//! The files that decide the result of a build, all of them inside one repository.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
    rc::Rc,
};

use serde_json::Value;

use super::Layout;
use crate::manifest::plan::{paths, tree::mentions_our_api};

/// Files and folders of one build.
const MAX_PATHS: usize = 50_000;
/// The files of one build, in bytes.
const MAX_BYTES: usize = 64 << 20;
/// A text with one of these may have an object that applies Tidemill's objects.
const SIGNS_OF_APPLIERS: [&str; 3] =
    ["kustomize.toolkit.fluxcd.io/v", "helm.toolkit.fluxcd.io/v", "argoproj.io/v"];

pub(in crate::manifest::plan) struct Inputs {
    /// The repository, without links.
    root: PathBuf,
    /// The folder to build, without links.
    pub(in crate::manifest::plan) folder: PathBuf,
    /// By absolute path, with the content that the program gets.
    pub(super) files: BTreeMap<PathBuf, Rc<[u8]>>,
    /// The files that the fallback reader must compare as text, because it cannot evaluate them.
    pub(super) compared: BTreeSet<PathBuf>,
    /// Whether any file can change any object, so that the fallback reader must compare all of them.
    pub(super) is_entangled: bool,
    /// The first reason not to run the program.
    pub(super) obstacle: Option<String>,
    paths: usize,
    bytes: usize,
}

impl Inputs {
    pub(super) fn new(root: &Path, folder: &Path) -> Self {
        Self {
            root: root.to_owned(),
            folder: folder.to_owned(),
            files: BTreeMap::new(),
            compared: BTreeSet::new(),
            is_entangled: false,
            obstacle: None,
            paths: 0,
            bytes: 0,
        }
    }

    /// Everything in a folder, for a plugin that may read any of it.
    pub(in crate::manifest::plan) fn of_plugin(root: &Path, folder: &Path) -> Self {
        let mut inputs = Self::new(root, folder);
        inputs.add_all(folder, folder);
        inputs.is_entangled = true;
        inputs
    }

    pub(in crate::manifest::plan) fn forbid(&mut self, why: impl Into<String>) {
        self.obstacle.get_or_insert_with(|| why.into());
    }

    /// A path as messages show it.
    pub(super) fn shown(&self, path: &Path) -> String {
        paths::normalise(path).strip_prefix(&self.root).unwrap_or(path).display().to_string()
    }

    /// `path` without links, if it exists and the build may read it.
    pub(super) fn resolve(&mut self, path: &Path) -> Option<PathBuf> {
        self.paths += 1;
        if self.paths > MAX_PATHS {
            self.forbid(format!("it has more than {MAX_PATHS} files and folders"));
            return None;
        }
        let found = path.canonicalize().ok();
        let real = found.clone().unwrap_or_else(|| paths::normalise(path));
        // Git keeps a pipeline's credentials in its folder.
        if !real.strip_prefix(&self.root).is_ok_and(|inner| inner.iter().all(|name| name != ".git")) {
            self.forbid(format!("{} is outside the repository", self.shown(path)));
            return None;
        }
        found
    }

    /// Adds the file `real` as `place`, and returns its content.
    pub(super) fn add_file(&mut self, real: &Path, place: &Path) -> Option<Rc<[u8]>> {
        if let Some(known) = self.files.get(place) {
            return Some(Rc::clone(known));
        }
        match content(real, MAX_BYTES.saturating_sub(self.bytes)) {
            Ok(bytes) => {
                self.put(place.to_owned(), &bytes);
                self.files.get(place).cloned()
            }
            Err(error) => {
                self.forbid(format!("{} cannot be read: {error}", self.shown(real)));
                None
            }
        }
    }

    /// Adds the file at `path`, or all files below it, as `place`.
    pub(super) fn add_all(&mut self, path: &Path, place: &Path) {
        let mut pending = vec![(path.to_owned(), place.to_owned())];
        while let Some((path, place)) = pending.pop() {
            let Some(real) = self.resolve(&path) else { continue };
            if !real.is_dir() {
                self.add_file(&real, &place);
                continue;
            }
            if path.parent().is_some_and(|parent| parent.starts_with(&real)) && path.is_symlink() {
                self.forbid(format!("the link {} leads in a circle", self.shown(&path)));
                continue;
            }
            match fs::read_dir(&real).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
                Ok(entries) => {
                    let names = entries.iter().map(fs::DirEntry::file_name).filter(|name| name != ".git");
                    pending.extend(names.map(|name| (real.join(&name), place.join(&name))));
                }
                Err(error) => self.forbid(format!("{} cannot be read: {error}", self.shown(&real))),
            }
        }
    }

    /// Adds or replaces a file in the copy.
    pub(super) fn put(&mut self, place: PathBuf, content: &[u8]) {
        self.bytes += content.len();
        self.files.insert(place, content.into());
    }

    /// Adds a file that the repository does not have to the built folder, and returns its path.
    pub(super) fn generate(&mut self, content: &str) -> PathBuf {
        let mut place = self.folder.join(format!("tidemill-plan-{}.yaml", self.files.len()));
        while self.files.contains_key(&place) || place.exists() {
            place.as_mut_os_string().push("_");
        }
        self.put(place.clone(), content.as_bytes());
        place
    }

    /// The folders above the one that holds all inputs are left out, so equal inputs have equal layouts.
    pub(super) fn layout(&self) -> Layout {
        let holds_all = |top: &&Path| self.files.keys().all(|path| path.starts_with(top));
        let top = self.folder.ancestors().find(holds_all).unwrap_or(&self.root);
        let files = self.files.iter().map(|(path, content)| (paths::relative(top, path), Rc::clone(content)));
        Layout { files: files.collect(), folder: paths::relative(top, &self.folder) }
    }

    pub(in crate::manifest::plan) fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.files.keys()
    }

    pub(in crate::manifest::plan) fn mentions(&self, sign: &str) -> bool {
        self.files.values().any(|content| String::from_utf8_lossy(content).contains(sign))
    }

    pub(in crate::manifest::plan) fn mention_our_api(&self) -> bool {
        self.files.values().any(|content| mentions_our_api(&String::from_utf8_lossy(content)))
    }

    /// Other applications are not built, so that their mistakes fail no plan.
    pub(in crate::manifest::plan) fn are_relevant(&self) -> bool {
        self.mention_our_api() || SIGNS_OF_APPLIERS.iter().any(|sign| self.mentions(sign))
    }

    /// What must stay the same if the objects are not built.
    pub(in crate::manifest::plan) fn unevaluated(&self) -> Value {
        let files = self.files.iter().filter(|(path, _)| self.is_entangled || self.compared.contains(*path));
        files.map(|(_, content)| Value::from(content.escape_ascii().to_string())).collect()
    }

    /// The files of the repository that `before` lacks or has with other content, each by its path from the built folder.
    pub(in crate::manifest::plan) fn changed_since(&self, before: &Self) -> BTreeMap<PathBuf, String> {
        let mut changed = BTreeMap::new();
        for (path, content) in &self.files {
            let inner = paths::relative(&self.folder, path);
            let old = paths::normalise(&before.folder.join(&inner));
            // The copy of a kustomization also has the edits of Flux or Argo CD.
            let is_same = before.files.get(&old) == Some(content)
                || self::content(path, MAX_BYTES).ok() == self::content(&old, MAX_BYTES).ok();
            if !is_same && path.is_file() {
                changed.insert(inner, String::from_utf8_lossy(content).into_owned());
            }
        }
        changed
    }
}

fn content(path: &Path, max_bytes: usize) -> io::Result<Vec<u8>> {
    // Reading a pipe or a device might never end.
    if !path.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > max_bytes {
        return Err(io::Error::other(format!("the files of one build may have {MAX_BYTES} bytes")));
    }
    Ok(bytes)
}
