//! Lists the inputs of the generators, transformers and validators that are built into kustomize. Any other is a plugin.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::{Lister, each, file_in, is_remote};
use crate::tree::items;

/// Configurations and the folders that hold them, in one field.
const MAX_ENTRIES: usize = 1_000;

impl Lister {
    /// Replaces the entries of a field with the configurations themselves, whose references lead into the copy.
    pub(super) fn builtins(&mut self, folder: &Path, field: &mut Value, at: &str) {
        let mut pending: Vec<(PathBuf, Value)> =
            each(field).map(|entry| (folder.to_owned(), entry.clone())).collect();
        pending.reverse();
        let mut inline = Vec::new();
        for _ in 0..MAX_ENTRIES {
            let Some((from, entry)) = pending.pop() else { break };
            let text = entry.as_str().unwrap_or_default();
            let path = from.join(text);
            let (name, found) = if text.contains('\n') || text.starts_with('{') {
                (at.to_owned(), Some(self.parse(at, text.as_bytes())))
            } else if text.is_empty() || is_remote(text) {
                self.inputs.forbid(format!("{at} has {entry}, which is not in the repository"));
                inline.push(entry);
                continue;
            } else if path.is_dir() {
                pending.extend(self.configurations_in(&path).into_iter().rev());
                continue;
            } else {
                let real = self.inputs.resolve(&path);
                (self.inputs.shown(&path), real.and_then(|real| self.documents(&real)))
            };
            if found.is_none() && !path.exists() {
                self.inputs.mistake.get_or_insert_with(|| format!("{at} refers to {name}, which is missing"));
            }
            for mut configuration in found.unwrap_or_default() {
                self.builtin(folder, &mut configuration, &name);
                inline.push(configuration.to_string().into());
            }
        }
        if !pending.is_empty() {
            self.inputs.leave_out(format!("{at} has more than {MAX_ENTRIES} transformers or generators"));
        }
        *field = inline.into();
    }

    /// The entries of a kustomization of configurations. It may only list them, because a patch could add a reference.
    fn configurations_in(&mut self, path: &Path) -> Vec<(PathBuf, Value)> {
        let Some(folder) = self.inputs.resolve(path) else { return Vec::new() };
        let found = file_in(&folder).and_then(|file| self.documents(&file));
        let mut fields = found.into_iter().flatten().next().unwrap_or_default();
        let is_plain = |key: &String| ["apiVersion", "kind", "resources"].contains(&key.as_str());
        if !fields.as_object().is_some_and(|fields| fields.keys().all(is_plain)) {
            let why =
                format!("{} does more than list transformers or generators", self.inputs.shown(&folder));
            self.give_up(&folder, &mut fields, why);
        }
        items(&fields["resources"]).iter().map(|entry| (folder.clone(), entry.clone())).collect()
    }

    /// The paths in a configuration start at the kustomization that uses it.
    fn builtin(&mut self, folder: &Path, configuration: &mut Value, at: &str) {
        if configuration["apiVersion"] != "builtin" {
            let why = format!("{at} has a {}, which needs a plugin", configuration["kind"]);
            return self.give_up(folder, configuration, why);
        }
        if configuration["kind"] == "HelmChartInflationGenerator" {
            return self.give_up(folder, configuration, format!("{at} has a chart, which can download"));
        }
        self.entry(folder, configuration, at, true);
    }
}
