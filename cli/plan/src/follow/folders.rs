//! Builds the kustomizations and charts among the manifests, each as it is without an object of Flux or Argo CD.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    env,
    path::{Path, PathBuf},
};

use serde_json::Value;
use tidemill_cli_common::error::CliError;

use super::{Follower, Named};
use crate::{
    build::{self, Built, Failure, Job, helm::Chart},
    builds::Target,
    exclusions, paths,
    tree::{Opaque, Tree},
    walk::{self, Unit},
};

impl Follower<'_> {
    /// Adds the objects of the units that no other one includes, and removes the files that they include.
    pub(super) fn build_folders(&mut self, units: Vec<Unit>) -> Result<(), CliError> {
        let mut jobs: Vec<(Job, Unit)> =
            units.into_iter().map(|unit| (self.job_of_folder(&unit), unit)).collect();
        // An overlay has more inputs than its base.
        jobs.sort_by_key(|(job, _)| Reverse(job.inputs.sources.len()));
        let mut included = BTreeSet::new();
        let mut built = Vec::new();
        for (job, unit) in jobs {
            if included.contains(&unit.marker) {
                continue;
            }
            if !unit.is_stray {
                included.extend(job.inputs.sources.iter().cloned());
            }
            built.push(self.build_folder(unit, job)?);
            walk::check_size(built.iter().map(|named| named.tree.documents.len()).sum())?;
        }
        self.named.retain(|named| !included.contains(&named.real));
        self.named.extend(built);
        self.included = included;
        Ok(())
    }

    fn job_of_folder(&self, unit: &Unit) -> Job {
        let root = self.repository(&unit.real);
        if unit.is_chart() {
            Chart::read(&root, &unit.real).job("release-name", self.side.namespace)
        } else {
            build::kustomize::job(&root, &unit.real, &Value::Null, &[])
        }
    }

    fn build_folder(&mut self, unit: Unit, job: Job) -> Result<Named, CliError> {
        let (target, at) = (Target::Folder(unit.inner.clone()), unit.path.display().to_string());
        let line = exclusions::line_of_path(self.top(&unit.real), &unit.real);
        let outcome = self.builds.run(&target, &at, job, line);
        let mut tree = match &outcome.built {
            Some(built) => self.built(&target, built, [&unit.path, &unit.real])?,
            None => Tree::default(),
        };
        if unit.is_stray {
            tree.mark_stray();
        }
        match (outcome.failure, outcome.unbuilt) {
            // A build that the change breaks is no old mistake.
            (Some(Failure::Rejected(why)), _) if unit.is_stray && tree.documents.is_empty() => {
                self.builds.attempts.all.remove(&target);
                tree.stray_errors.push((at, why));
            }
            (_, Some(unbuilt)) => {
                let kind = if unit.is_chart() { "chart" } else { "kustomization" };
                let mut opaque = Opaque::unread(&at, format!("this {kind}, which cannot be built,"));
                opaque.content = serde_json::json!(self.side.variables);
                opaque.unbuilt.push(unbuilt);
                tree.opaque.insert(format!("folder {}", unit.inner.display()), opaque);
            }
            (_, None) => {}
        }
        Ok(Named { real: unit.marker, target: Some(target), tree })
    }

    /// The objects of a build. The folder is given as messages show it, and without links.
    pub(super) fn built(
        &mut self,
        target: &Target,
        built: &Built,
        [shown, real]: [&Path; 2],
    ) -> Result<Tree, CliError> {
        walk::check_size(self.applied.documents.len() + built.objects.len())?;
        let mut tree = Tree::default();
        for (file, value) in &built.objects {
            let file = paths::normalise(file);
            let at = paths::normalise(&shown.join(&file)).display().to_string();
            let mut part = Tree::default();
            part.add(vec![(at, Ok(value.clone()))], "", true);
            let is_ignored = self.walk.is_ignored(&paths::normalise(&real.join(&file)))?;
            for object in part.all_mut() {
                object.build = Some((target.clone(), file.clone()));
                object.hidden = is_ignored.then_some(walk::IGNORED);
            }
            tree.append(part);
        }
        Ok(tree)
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
