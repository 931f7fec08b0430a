//! Builds the kustomizations and charts among the manifests that no object of Flux or Argo CD applies.

use std::{
    collections::BTreeMap,
    env,
    path::{Path, PathBuf},
    rc::Rc,
};

use serde_json::Value;
use tidemill_cli_common::error::CliError;

use super::{Follower, Named};
use crate::manifest::plan::{
    build::{self, Built, helm::Chart},
    builds::{Outcome, Target},
    kustomize, paths,
    tree::Tree,
    walk::{self, Unit},
};

impl Follower<'_, '_> {
    /// Replaces what the fallback reader has found in each folder that needs a build, and has a file that `is_wanted`.
    pub(super) fn build_folders(
        &mut self,
        is_wanted: &dyn Fn(&Self, &Named) -> bool,
    ) -> Result<(), CliError> {
        let mut units: BTreeMap<PathBuf, Rc<Unit>> = BTreeMap::new();
        for named in self.named.iter().filter(|named| named.scope.unbuilt.is_some() && is_wanted(self, named))
        {
            units.extend(named.scope.unit.iter().map(|unit| (unit.real.clone(), Rc::clone(unit))));
        }
        units.into_values().try_for_each(|unit| self.build_folder(&unit))
    }

    fn build_folder(&mut self, unit: &Unit) -> Result<(), CliError> {
        let is_part = |named: &Named| named.scope.unit.as_ref().is_some_and(|own| own.real == unit.real);
        let root = self.repository(&unit.real);
        let job = if kustomize::file_in(&unit.real).is_some() {
            build::kustomize::job(&root, &unit.real, &Value::Null, &[])
        } else {
            Chart::read(&root, &unit.real).job("release-name", self.side.namespace)
        };
        if !job.inputs.are_relevant() {
            return Ok(());
        }
        let is_needed = self.named.iter().any(|named| {
            is_part(named)
                && !named.tree.is_empty()
                && !self.covered.contains(&named.real)
                && !named.is_hidden()
        });
        let target = Target::Folder(unit.inner.clone());
        let parts = match self.builds.run(&target, &unit.path.display().to_string(), job, is_needed) {
            Outcome::Built(built) => self.built(&target, built, [&unit.path, &unit.real])?,
            Outcome::Rejected => BTreeMap::new(),
            Outcome::Fallback => return Ok(()),
        };
        let Some(first) = self.named.iter().find(|named| is_part(named)) else { return Ok(()) };
        let scope = Rc::new(first.scope.after_build());
        self.named.retain(|named| !is_part(named));
        for (real, mut tree) in parts {
            scope.mark_strays(&real, &mut tree);
            self.named.push(Named { real, scope: Rc::clone(&scope), tree });
        }
        walk::check_size(self.named.iter().map(|named| named.tree.documents.len()).sum())
    }

    /// Refuses the Tidemill objects that are left incomplete.
    pub(super) fn refuse_unbuilt(&mut self) -> Result<(), CliError> {
        for named in &mut self.named {
            let Some(unbuilt) = &named.scope.unbuilt else { continue };
            if named.tree.is_empty() || self.covered.contains(&named.real) {
                continue;
            }
            let cause = named.scope.unit.as_ref().and_then(|unit| {
                let target = Target::Folder(unit.inner.clone());
                self.builds
                    .fallbacks
                    .get(&target)
                    .map(String::as_str)
                    .or(self.builds.attempts.obstacle(&target))
            });
            self.walk.fail_at(&named.scope, &named.real, unbuilt.error(cause))?;
            named.tree = Tree::default();
        }
        Ok(())
    }

    /// The objects of a build by their files. The folder is given as messages show it, and without links.
    pub(super) fn built(
        &mut self,
        target: &Target,
        built: Built,
        [shown, real]: [&Path; 2],
    ) -> Result<BTreeMap<PathBuf, Tree>, CliError> {
        walk::check_size(self.applied.documents.len() + built.len())?;
        let mut parts: BTreeMap<PathBuf, Tree> = BTreeMap::new();
        for (file, value) in built {
            let file = paths::normalise(&file);
            let at = paths::normalise(&shown.join(&file)).display().to_string();
            let mut part = Tree::default();
            part.add(vec![(at, Ok(value))], "", true);
            let path = paths::normalise(&real.join(&file));
            let is_ignored = self.walk.is_ignored(&path)?;
            for object in part.all_mut() {
                object.build = Some((target.clone(), file.clone()));
                object.hidden = is_ignored.then_some(walk::IGNORED);
            }
            parts.entry(path).or_default().append(part);
        }
        Ok(parts)
    }

    /// The folder whose files a build of `folder` may read. Without Git, it is the current folder or a named one.
    pub(super) fn repository(&self, folder: &Path) -> PathBuf {
        let current = env::current_dir().and_then(|current| current.canonicalize()).ok();
        let current = current.filter(|current| current.parent().is_some() && folder.starts_with(current));
        let git = folder.ancestors().find(|folder| walk::is_repository(folder));
        git.map(Path::to_owned).or(current).unwrap_or_else(|| self.top(folder).to_owned())
    }

    /// The folder from which the paths in the objects of Flux and Argo CD lead to `folder`.
    pub(super) fn top<'p>(&'p self, folder: &'p Path) -> &'p Path {
        self.roots.iter().find(|root| folder.starts_with(root)).map_or(folder, PathBuf::as_path)
    }
}
