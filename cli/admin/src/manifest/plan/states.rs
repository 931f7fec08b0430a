//! Reads the states that a plan compares: the base, the new manifests, and the one that Flux can apply between them.

use std::path::PathBuf;

use tidemill_cli_common::error::CliError;

use super::{
    build::{Builder, Programs},
    builds::{self, Attempts, Builds, Fallbacks},
    earlier::Earlier,
    follow,
    tree::{Side, Tree},
    walk::Walk,
};

pub(super) struct States {
    pub(super) base: Tree,
    pub(super) new: Tree,
    /// The new files under the base's objects of Flux and Argo CD, if that can differ from `new`.
    pub(super) third: Option<Tree>,
    /// The places that are not built, each with a warning.
    pub(super) unbuilt: Vec<(String, String)>,
    /// The repositories of both sides.
    pub(super) roots: Vec<PathBuf>,
}

struct Reader {
    builder: Builder,
    fallbacks: Fallbacks,
}

impl Reader {
    fn read(
        &mut self,
        side: Side<'_>,
        walk: &mut Walk,
        earlier: Option<&Earlier<'_>>,
    ) -> Result<(Tree, Attempts), CliError> {
        let mut builds =
            Builds { builder: &mut self.builder, fallbacks: &self.fallbacks, attempts: Attempts::default() };
        let tree = follow::read(side, walk, &mut builds, earlier)?;
        Ok((Tree { is_given: !side.paths.is_empty(), ..tree }, builds.attempts))
    }
}

impl States {
    pub(super) fn read(base: Side<'_>, new: Side<'_>, programs: Programs) -> Result<Self, CliError> {
        let mut reader = Reader { builder: Builder::new(programs), fallbacks: Fallbacks::new() };
        let (mut base_walk, mut new_walk) = (Walk::new(base), Walk::new(new));
        // Built objects are compared only with built ones. Each round adds a fallback, and repeats no build.
        let ((mut base_tree, before), (mut new_tree, after)) = loop {
            let of_new = reader.read(new, &mut new_walk, None)?;
            let of_base = reader.read(base, &mut base_walk, None)?;
            if !builds::fall_back(&of_base.1, &of_new.1, &mut reader.fallbacks) {
                break (of_base, of_new);
            }
        };
        after.check()?;
        base_tree.unreadable.extend(before.rejections());
        builds::name_changed_files((&base_tree, &before), (&mut new_tree, &after));
        new_walk.is_tolerant = true;
        let third = match Earlier::of(&base_tree, &new_tree, [base.variables, new.variables]) {
            Some(earlier) => Some(reader.read(new, &mut new_walk, Some(&earlier))?.0),
            None => None,
        };
        let unbuilt = builds::warnings(&before, &after, &reader.fallbacks);
        let roots = [follow::repositories(new), follow::repositories(base)].concat();
        Ok(Self { base: base_tree, new: new_tree, third, unbuilt, roots })
    }
}

#[cfg(test)]
impl Tree {
    /// Reads one side without programs.
    pub(super) fn of(side: Side<'_>) -> Result<Self, CliError> {
        let builder = Builder::new(Programs::within(Vec::new()));
        Ok(Reader { builder, fallbacks: Fallbacks::new() }.read(side, &mut Walk::new(side), None)?.0)
    }
}
