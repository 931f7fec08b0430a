//! Checks that the modules of a crate import each other in one direction only.

use std::{collections::BTreeSet, fs};

use anyhow::Context;

use super::imports;
use crate::workspace::Workspace;

/// A crate whose modules have an order.
pub(super) struct Tree {
    pub(super) name: &'static str,
    /// The folder of its source files, with a final slash.
    pub(super) sources: &'static str,
    /// The file that lists the order.
    pub(super) table: &'static str,
}

impl Tree {
    /// Reads the files for [`Self::violations`].
    pub(super) fn read(&self, workspace: &Workspace) -> anyhow::Result<Vec<(String, String)>> {
        let mut files = Vec::new();
        for file in workspace.files()? {
            if let Some(path) = file.strip_prefix(self.sources).and_then(|path| path.strip_suffix(".rs")) {
                let source = fs::read_to_string(workspace.root().join(&file))
                    .with_context(|| format!("cannot read {file}"))?;
                files.push((path.to_owned(), source));
            }
        }
        Ok(files)
    }

    /// Checks the top-level modules.
    /// `files` has each file's path below [`Self::sources`] without its extension, and its text.
    pub(super) fn violations(&self, order: &[&str], files: &[(String, String)]) -> Vec<String> {
        let Self { sources, table, .. } = self;
        let rank = |module: &str| order.iter().position(|listed| *listed == module);
        let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
        for (path, source) in files {
            if matches!(path.as_str(), "lib" | "main") {
                continue;
            }
            let module = path.split_once('/').map_or(path.as_str(), |(folder, _)| folder);
            let is_new = seen.insert(module);
            let Some(own) = rank(module) else {
                if is_new {
                    found.push(format!("module `{module}` of {} is missing from {table}", self.name));
                }
                continue;
            };
            let depth = path.trim_end_matches("/mod").split('/').count();
            for name in imports::from_root(source, depth) {
                let why = match rank(name) {
                    Some(other) if other <= own => continue,
                    Some(_) => format!("it comes after `{module}` in {table}"),
                    None => format!("name the module that defines it, and list that module in {table}"),
                };
                found.push(format!("{sources}{path}.rs may not use `crate::{name}`: {why}"));
            }
        }
        let absent = order.iter().filter(|module| !seen.contains(**module));
        found.extend(absent.map(|module| format!("{table} lists `{module}`, which is not in {sources}")));
        found
    }
}
