//! Finds the files that a schema imports. A schema is outside input, so it can name only files in the import directories.

use std::{
    collections::HashMap,
    path::{Component, Path, PathBuf},
};

use tidemill_cli_common::error::{CliError, Exit, unreadable};
use tidemill_schema::{Format, Schema, external_names, limits::MAX_REFERENCES};

use super::{
    file::File,
    set::{Entry, Set, Target},
};

/// The file's imports, and then the file itself. An import's subject is its path, or its full name in Avro.
pub(super) fn load(file: &File, format: Format, subject: &str, dirs: &[PathBuf]) -> Result<Set, CliError> {
    let real = |dir: &PathBuf| match dir.canonicalize() {
        Ok(real) if real.is_dir() => Ok(real),
        Ok(_) => Err(CliError::usage(
            dir.display().to_string(),
            "expected an import directory, but this is a file",
        )),
        Err(e) => Err(unreadable(dir, &e)),
    };
    let dirs = dirs.iter().map(real).collect::<Result<_, _>>()?;
    let mut loader = Loader { format, dirs, set: Set::default(), files: HashMap::new() };
    loader.add(file, subject)?;
    Ok(loader.set)
}

struct Loader {
    format: Format,
    dirs: Vec<PathBuf>,
    set: Set,
    /// The entry of each imported file, or `None` while its own imports are being read.
    files: HashMap<PathBuf, Option<usize>>,
}

impl Loader {
    fn add(&mut self, file: &File, subject: &str) -> Result<usize, CliError> {
        let mut used = external_names(self.format, &file.text).map_err(|e| {
            CliError::usage(&file.name, e.to_string())
                .help(format!("it was read as {}; --type chooses another language", self.format))
        })?;
        // A bundled JSON schema can name its own parts by URLs that only the parser resolves.
        if self.format == Format::Json && Schema::parse(self.format, &file.text, &[]).is_ok() {
            used.clear();
        }
        let (mut references, mut missing) = (Vec::new(), Vec::new());
        for name in used {
            let Some((path, subject)) = self.locate(file, &name)? else {
                missing.push(name);
                continue;
            };
            let index = self.import(file, path, &subject)?;
            references.push((name, Target::Entry(index)));
        }
        let entry = Entry {
            at: file.name.clone(),
            subject: subject.to_owned(),
            format: self.format,
            definition: file.text.clone(),
            references,
            level: None,
        };
        // An Avro type without a file of its own can be nested in another import, so the parser decides.
        self.set.parse(&entry).map_err(|error| {
            let name = missing.iter().find(|name| error.why.contains(&format!("`{name}`")));
            name.map_or(error, |name| self.not_found(file, name))
        })?;
        if self.set.find(subject).is_some() {
            return Err(CliError::usage(
                &file.name,
                format!("an imported file has the subject {subject:?} too"),
            ));
        }
        self.set.entries.push(entry);
        Ok(self.set.entries.len() - 1)
    }

    fn import(&mut self, from: &File, path: PathBuf, subject: &str) -> Result<usize, CliError> {
        if let Some(known) = self.files.get(&path) {
            return known.ok_or_else(|| {
                CliError::usage(&from.name, format!("{subject:?} imports itself, directly or indirectly"))
            });
        }
        if self.files.len() == MAX_REFERENCES {
            return Err(CliError::usage(
                &from.name,
                format!("the schema has more than {MAX_REFERENCES} direct and indirect imports"),
            ));
        }
        self.files.insert(path.clone(), None);
        let index = self.add(&File::read(&path)?, subject)?;
        self.files.insert(path, Some(index));
        Ok(index)
    }

    /// The file names that an import can have.
    fn candidates(&self, name: &str) -> Vec<String> {
        if self.format != Format::Avro {
            return vec![name.to_owned()];
        }
        let short = name.rsplit('.').next().unwrap_or(name);
        let mut names = [name, &name.replace('.', "/"), short, &short.to_lowercase()]
            .map(|stem| format!("{stem}.avsc"))
            .to_vec();
        names.dedup();
        names
    }

    /// The file and the subject of an import.
    fn locate(&self, from: &File, name: &str) -> Result<Option<(PathBuf, String)>, CliError> {
        let outside = || {
            CliError::usage(&from.name, format!("the import {name:?} is outside the import directories"))
                .help("use a relative path below a directory of --import-dir; absolute paths and URLs are never read")
        };
        if name.starts_with('/') || name.contains([':', '\\']) {
            return Err(outside());
        }
        // A `$ref` is relative to its own file.
        let bases = from.dir.iter().filter(|_| self.format == Format::Json).chain(&self.dirs);
        let (candidates, mut is_inside) = (self.candidates(name), self.dirs.is_empty());
        for path in bases.flat_map(|base| candidates.iter().map(|candidate| join(base, candidate))) {
            let Some(relative) = self.relative(&path) else { continue };
            is_inside = true;
            if path.is_file() {
                let real = path.canonicalize().map_err(|e| unreadable(&path, &e))?;
                self.relative(&real).ok_or_else(outside)?;
                return Ok(Some((
                    real,
                    if self.format == Format::Json { relative } else { name.to_owned() },
                )));
            }
        }
        if is_inside { Ok(None) } else { Err(outside()) }
    }

    fn relative(&self, path: &Path) -> Option<String> {
        self.dirs.iter().find_map(|dir| Some(path.strip_prefix(dir).ok()?.display().to_string()))
    }

    fn not_found(&self, from: &File, name: &str) -> CliError {
        let dirs: Vec<String> = self.dirs.iter().map(|dir| dir.display().to_string()).collect();
        let why = if dirs.is_empty() {
            "a pipe has no directory".to_owned()
        } else {
            format!("there is no {} in {}", self.candidates(name).join(" or "), dirs.join(" or "))
        };
        let kind = if self.format == Format::Avro { "type" } else { "import" };
        CliError::usage(&from.name, format!("unknown {kind} {name:?}: {why}"))
            .help("give its directory with --import-dir")
            .exit(Exit::NotFound)
    }
}

/// Resolves `..` without asking the file system, so that an error does not reveal what exists elsewhere.
fn join(base: &Path, relative: &str) -> PathBuf {
    let mut path = base.to_owned();
    for part in Path::new(relative).components() {
        match part {
            Component::ParentDir => drop(path.pop()),
            Component::Normal(name) => path.push(name),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    path
}
