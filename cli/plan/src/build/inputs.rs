//! The files that decide the result of a build, all of them inside one repository.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
    rc::Rc,
};

use serde_json::Value;
use tidemill_types::text::decode;

use super::Layout;
use crate::{paths, tree::lists};

/// Files and folders of one build.
const MAX_PATHS: usize = 50_000;
/// The files of one build, in bytes.
const MAX_BYTES: usize = 64 << 20;

#[derive(Clone, Default)]
pub(crate) struct Inputs {
    /// The repository, without links.
    root: PathBuf,
    /// The folder to build, without links.
    pub(crate) folder: PathBuf,
    /// By absolute path, with the content that the program gets.
    pub(super) files: BTreeMap<PathBuf, Rc<[u8]>>,
    /// The files of the repository among them, by their own paths and by those in the copy.
    pub(crate) sources: BTreeSet<PathBuf>,
    /// The paths that the build refers to, and that the repository lacks.
    missing: BTreeSet<PathBuf>,
    /// Whether a file that the build refers to could not be read.
    pub(super) is_partial: bool,
    /// The first mistake for which the program would reject them.
    pub(super) mistake: Option<String>,
    /// The first reason not to run the program.
    pub(super) obstacle: Option<String>,
    paths: usize,
    bytes: usize,
}

impl Inputs {
    pub(super) fn new(root: &Path, folder: &Path) -> Self {
        Self { root: root.to_owned(), folder: folder.to_owned(), ..Self::default() }
    }

    /// Everything in a folder, for a plugin that may read any of it.
    pub(crate) fn of_plugin(root: &Path, folder: &Path) -> Self {
        let mut inputs = Self::new(root, folder);
        inputs.add_all(folder, folder);
        inputs
    }

    pub(crate) fn forbid(&mut self, why: impl Into<String>) {
        self.obstacle.get_or_insert_with(|| why.into());
    }

    /// Forbids the build if Argo CD's options for a program have one that is not among the `known` names.
    pub(crate) fn allow_only(&mut self, known: &str, options: &Value, program: &str) {
        if let Some((field, _)) =
            options.as_object().into_iter().flatten().find(|(field, _)| !lists(known, field))
        {
            self.forbid(format!("the plan does not know the {program} option {field:?}"));
        }
    }

    /// Forbids the build because an input is left out, which may change without the plan noticing.
    pub(super) fn leave_out(&mut self, why: String) {
        self.is_partial = true;
        self.forbid(why);
    }

    /// A path as messages show it.
    pub(crate) fn shown(&self, path: &Path) -> String {
        paths::normalise(path).strip_prefix(&self.root).unwrap_or(path).display().to_string()
    }

    /// `path` without links, if it exists and the build may read it.
    pub(super) fn resolve(&mut self, path: &Path) -> Option<PathBuf> {
        self.paths += 1;
        if self.paths > MAX_PATHS {
            self.leave_out(format!("it has more than {MAX_PATHS} files and folders"));
            return None;
        }
        let found = path.canonicalize().ok();
        let real = found.clone().unwrap_or_else(|| paths::normalise(path));
        // Git keeps a pipeline's credentials in its folder.
        if !real.strip_prefix(&self.root).is_ok_and(|inner| inner.iter().all(|name| name != ".git")) {
            self.is_partial |= found.is_some();
            self.forbid(format!("{} is outside the repository", self.shown(path)));
            return None;
        }
        self.missing.extend(found.is_none().then_some(real));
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
                self.sources.extend([real.to_owned(), place.to_owned()]);
                self.files.get(place).cloned()
            }
            Err(error) => {
                self.leave_out(format!("{} cannot be read: {error}", self.shown(real)));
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
                Err(error) => self.leave_out(format!("{} cannot be read: {error}", self.shown(&real))),
            }
        }
    }

    /// Adds or replaces a file in the copy.
    pub(super) fn put(&mut self, place: PathBuf, content: &[u8]) {
        self.bytes += content.len();
        self.files.insert(place, content.into());
    }

    /// Adds a file that the repository does not have to the built folder, and returns its path.
    pub(super) fn generate(&mut self, content: &[u8]) -> PathBuf {
        let mut place = self.folder.join(format!("tidemill-plan-{}.yaml", self.files.len()));
        while self.files.contains_key(&place) || place.exists() {
            place.as_mut_os_string().push("_");
        }
        self.put(place.clone(), content);
        place
    }

    /// The folders above the one that holds all inputs are left out, so equal inputs have equal layouts.
    pub(super) fn layout(&self) -> Layout {
        // The program follows a reference to a missing file too, which must not lead out of the copy.
        let holds_all =
            |top: &&Path| self.files.keys().chain(&self.missing).all(|path| path.starts_with(top));
        let top = self.folder.ancestors().find(holds_all).unwrap_or(&self.root);
        let files = self.files.iter().map(|(path, content)| (paths::relative(top, path), Rc::clone(content)));
        Layout { files: files.collect(), folder: paths::relative(top, &self.folder) }
    }

    /// The files that are text.
    pub(super) fn texts(&self) -> impl Iterator<Item = (&PathBuf, String)> {
        self.files.iter().filter_map(|(path, content)| Some((path, decode(content).ok()?)))
    }

    pub(crate) fn any_text(&self, holds: impl Fn(&str) -> bool) -> bool {
        self.texts().any(|(_, text)| holds(&text))
    }

    /// The texts of the repository that `before` lacks or has with other content, each by its path from the built folder.
    pub(crate) fn changed_since(&self, before: Option<&Self>) -> BTreeMap<PathBuf, String> {
        let mut changed = BTreeMap::new();
        for path in self.files.keys() {
            // The copy of a kustomization also has the edits of Flux or Argo CD, so the repository's files are compared.
            let Ok(own) = content(path, MAX_BYTES) else { continue };
            let inner = paths::relative(&self.folder, path);
            let old = before.map(|before| paths::normalise(&before.folder.join(&inner)));
            if old.is_none_or(|old| content(&old, MAX_BYTES).ok().as_ref() != Some(&own))
                && let Ok(text) = decode(&own)
            {
                changed.insert(inner, text);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_to_a_missing_file_stays_inside_the_copy() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        let folder = root.join("teams/shop/prod");
        fs::create_dir_all(&folder).unwrap();
        let mut inputs = Inputs::new(&root, &folder);
        assert_eq!(inputs.layout().folder, Path::new(""));
        assert_eq!(inputs.resolve(&folder.join("../../missing.yaml")), None);
        assert_eq!(inputs.layout().folder, Path::new("shop/prod"));
    }
}
