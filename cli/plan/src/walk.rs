//! Lists and loads the files in the folders of a repository.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use tidemill_cli_admin::manifest::{
    documents, folders,
    read::{self, MAX_DOCUMENTS},
};
use tidemill_cli_common::error::{CliError, unreadable};

use super::{
    build::kustomize,
    glob,
    tree::{Side, Tree},
};

/// Files and folders of one side, including those that are skipped.
const MAX_PATHS: usize = 200_000;
/// Text of one side, in bytes.
const MAX_BYTES: usize = 256 << 20;
/// Flux applies all hidden folders but these.
const NEVER_APPLIED: [&str; 3] = [".git", ".github", ".circleci"];
const CHART: &str = "Chart.yaml";
pub(super) const IGNORED: &str = "A .sourceignore file hides it from Flux.";

/// For whom a walk lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reader {
    /// The user has named a folder above the hidden ones, so a mistake there only gets a warning.
    User,
    /// Flux applies hidden folders like any other.
    Flux,
    /// Argo CD and Helm do too, and only the top folder can be a kustomization or a chart.
    Flat,
}

/// A kustomization or a chart. Only its program can tell which objects it has.
pub(super) struct Unit {
    pub(super) path: PathBuf,
    /// Its path without links.
    pub(super) real: PathBuf,
    /// The file in `real` that makes it one.
    pub(super) marker: PathBuf,
    /// The number of the walk's start, and the path from there.
    pub(super) inner: PathBuf,
    pub(super) is_stray: bool,
}

impl Unit {
    pub(super) fn is_chart(&self) -> bool {
        self.marker.ends_with(CHART)
    }
}

/// A file that may have manifests.
pub(super) struct File {
    pub(super) path: PathBuf,
    /// Its path without links.
    pub(super) real: PathBuf,
    /// Whether it is in a hidden folder that the user has not named.
    is_stray: bool,
    /// Whether the user named it, and not only its folder.
    is_named: bool,
}

impl File {
    /// Whether Argo CD would evaluate it. The plan reads a file that is named, whatever its name.
    pub(super) fn is_jsonnet(&self) -> bool {
        is_jsonnet(&self.path) && !self.is_named
    }
}

/// What a walk has found. It does not enter the units.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) files: Vec<File>,
    pub(super) units: Vec<Unit>,
}

impl Listing {
    /// The files and the units' markers, without links.
    pub(super) fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.files.iter().map(|file| &file.real).chain(self.units.iter().map(|unit| &unit.marker))
    }
}

/// The state of reading one side. It keeps what it has parsed, so a side with standard input can be read again.
#[derive(Default)]
pub(super) struct Walk {
    is_base: bool,
    /// Whether a mistake is noted in `extra`, and does not end the plan.
    pub(super) is_tolerant: bool,
    /// The paths of the other side, without links.
    other: Vec<PathBuf>,
    /// The errors outside the manifests.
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
    folder.join(CHART).is_file()
}

fn marker_in(folder: &Path) -> Option<PathBuf> {
    kustomize::file_in(folder).or_else(|| is_chart(folder).then(|| folder.join(CHART)))
}

/// The path without links, if it is a hidden folder whose mistakes only get a warning.
fn hidden_folder(path: &Path, reader: Reader) -> Option<PathBuf> {
    let is_hidden = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
    if reader == Reader::User && is_hidden && path.is_dir() && !path.is_symlink() {
        path.canonicalize().ok()
    } else {
        None
    }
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
        let Side { is_base, other, .. } = side;
        Self { is_base, is_tolerant: is_base, other: real_paths(other), ..Self::default() }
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

    /// As [`Self::fail`], but only notes an error in a hidden folder.
    fn fail_at(&mut self, is_stray: bool, error: CliError) -> Result<(), CliError> {
        if !is_stray {
            return self.fail(error);
        }
        self.extra.stray_errors.push((error.what, error.why));
        Ok(())
    }

    /// The files and units among `starts`, and those in its folders.
    pub(super) fn list(&mut self, starts: &[PathBuf], reader: Reader) -> Result<Listing, CliError> {
        let mut listing = Listing::default();
        // Links can lead to a path several times, or in a circle.
        let mut visited = BTreeSet::new();
        for (number, start) in starts.iter().enumerate() {
            let start = kustomize::folder_of(start).unwrap_or_else(|| start.clone());
            if start == Path::new("-") || !(start.is_file() || start.is_dir()) {
                listing.files.push(File {
                    real: start.clone(),
                    path: start,
                    is_stray: false,
                    is_named: true,
                });
                continue;
            }
            // Each path has the hidden folder through which the walk has reached it, without links.
            let mut pending = vec![(start.clone(), None::<PathBuf>)];
            while let Some((path, hidden)) = pending.pop() {
                self.paths += 1;
                limit(self.paths, MAX_PATHS, "files and folders")?;
                let real = match path.canonicalize() {
                    Ok(real) => real,
                    Err(error) => {
                        self.fail_at(hidden.is_some(), unreadable(&path, &error))?;
                        continue;
                    }
                };
                if !visited.insert(real.clone()) {
                    continue;
                }
                let is_stray = hidden.as_ref().is_some_and(|hidden| real.starts_with(hidden));
                let is_named = path == start;
                if real.is_file() {
                    listing.files.push(File { path, real, is_stray, is_named });
                } else if !real.is_dir() {
                    // Reading a pipe or a device might never end.
                    self.fail_at(
                        is_stray,
                        CliError::usage(path.display().to_string(), "it is not a regular file"),
                    )?;
                } else if (is_named || reader != Reader::Flat)
                    && let Some(marker) = marker_in(&real)
                {
                    let inner =
                        Path::new(&number.to_string()).join(path.strip_prefix(&start).unwrap_or(&path));
                    listing.units.push(Unit { path, real, marker, inner, is_stray });
                } else {
                    match self.entries(&path) {
                        Ok(entries) => pending.extend(entries.into_iter().rev().map(|entry| {
                            let own = hidden.clone().or_else(|| hidden_folder(&entry, reader));
                            (entry, own)
                        })),
                        Err(error) => self.fail_at(is_stray, error)?,
                    }
                }
            }
        }
        Ok(listing)
    }

    /// The paths that count in a plain folder, in order.
    fn entries(&mut self, path: &Path) -> Result<Vec<PathBuf>, CliError> {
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
        Ok(inner)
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

    /// The objects of a file.
    pub(super) fn load(&mut self, file: &File) -> Result<Tree, CliError> {
        let mut tree = match self.parse(file) {
            Ok(tree) => tree,
            // A path that the user gave must exist.
            Err(error) if file.is_named && !file.real.is_file() => return Err(error),
            Err(error) => return self.fail_at(file.is_stray, error).map(|()| Tree::default()),
        };
        limit(self.bytes, MAX_BYTES, "bytes")?;
        if file.is_stray {
            tree.mark_stray();
        }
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
