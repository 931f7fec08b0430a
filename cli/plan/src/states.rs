//! Reads the states that a plan compares: the base, the new manifests, and those that Flux can apply instead.

use std::path::PathBuf;

use tidemill_cli_common::error::CliError;

use super::{
    blame,
    build::Programs,
    builds::{Builds, Target},
    earlier::Earlier,
    exclusions::Exclusions,
    follow,
    tree::{Side, Tree},
    walk::Walk,
};

/// When a state arises, and how to avoid it.
type Explanation = [&'static str; 2];

const TOO_EARLY: Explanation = [
    "This happens if Flux or Argo CD applies the new files before its own object or its variables are updated.",
    "Split the commit: change those first, and the files after that has been applied.",
];
const OLD_CHART: Explanation = [
    "This happens because the chart keeps its version, so Flux renders the old chart with the new values.",
    "Raise the version in Chart.yaml.",
];

pub(super) struct States {
    pub(super) base: Tree,
    pub(super) new: Tree,
    /// The new values with the base's charts, and the new files under the base's objects of Flux and Argo CD.
    pub(super) others: Vec<(Tree, Explanation)>,
    /// Places, each with a warning.
    pub(super) warnings: Vec<(String, String)>,
    /// The repositories of both sides.
    pub(super) roots: Vec<PathBuf>,
}

impl States {
    pub(super) fn read(base: Side<'_>, new: Side<'_>, programs: Programs) -> Result<Self, CliError> {
        let base_roots = follow::repositories(base);
        let mut builds = Builds::new(programs, Exclusions::read(&base_roots)?);
        let (base_tree, before) = follow::read(base, &mut Walk::new(base), &mut builds, None)?;
        builds.base = before;
        // A changed chart counts even if Flux holds it back, because the commit that raises its version shows no change.
        let mut walk = Walk::new(new);
        let (mut new_tree, after) = follow::read(new, &mut walk, &mut builds, None)?;
        after.check(&builds.base)?;
        blame::name_files((&base_tree, &builds.base), (&mut new_tree, &after));
        walk.is_tolerant = true;
        builds.keeps_packages = true;
        let mut others = Vec::new();
        if !after.held_back.is_empty() {
            others.push((follow::read(new, &mut walk, &mut builds, None)?.0, OLD_CHART));
        }
        if let Some(earlier) = Earlier::of(&base_tree, &new_tree, [base.variables, new.variables]) {
            others.push((follow::read(new, &mut walk, &mut builds, Some(&earlier))?.0, TOO_EARLY));
        }
        let mut warnings = Vec::new();
        for (id, at) in &after.held_back {
            let target = Target::Source(id.clone(), 0);
            if after.has_objects(&target) || builds.base.has_objects(&target) {
                let message = format!(
                    "the chart of {id} changes but keeps its version, so Flux does not apply it, and later plans \
                     assume that it has; raise the version in Chart.yaml"
                );
                warnings.push((at.clone(), message));
            }
        }
        let roots = [follow::repositories(new), base_roots].concat();
        Ok(Self { base: base_tree, new: new_tree, others, warnings, roots })
    }
}
