//! Divides the workspace's packages by the step that runs their tests, so that a run compiles only the tests that it includes.

use cargo_metadata::Package;

use super::job::Job;
use crate::workspace::{FEATURES, Workspace};

/// The packages whose tests one step runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    /// The product's crates and the smoke tests. A run without `--all` compiles only these.
    Default,
    /// Everything in `sim`.
    Simulation,
    /// Everything in `bench`.
    Benchmarks,
    /// The tests with real processes, other than the smoke tests.
    Processes,
    /// The project's own commands, whose tests also check the documentation.
    Tools,
}

impl Group {
    /// The group of the package in `folder`, which is relative to the top folder.
    fn of(folder: &str) -> Self {
        match folder.split('/').next() {
            Some("sim") => Self::Simulation,
            Some("bench") => Self::Benchmarks,
            Some("xtask") => Self::Tools,
            _ if folder == "e2e" => Self::Processes,
            _ => Self::Default,
        }
    }

    /// Its packages, without [`FEATURES`], which has no code.
    pub(super) fn members(self, workspace: &Workspace) -> anyhow::Result<Vec<Package>> {
        members_if(workspace, |group| group == self)
    }
}

/// The packages whose tests this run compiles, without [`FEATURES`].
pub(super) fn compiled(job: &Job<'_>) -> anyhow::Result<Vec<Package>> {
    members_if(job.workspace, |group| group == Group::Default || job.args.includes_all())
}

/// Cargo's arguments that select `members`, with the features that all development builds share.
pub(super) fn selection<'a>(members: impl IntoIterator<Item = &'a Package>) -> Vec<String> {
    let names = members.into_iter().map(|member| member.name.as_str());
    [FEATURES].into_iter().chain(names).map(|name| format!("--package={name}")).collect()
}

fn members_if(workspace: &Workspace, wanted: impl Fn(Group) -> bool) -> anyhow::Result<Vec<Package>> {
    let metadata = workspace.metadata()?;
    let mut members = Vec::new();
    for member in metadata.packages {
        let manifest = member.manifest_path.strip_prefix(&metadata.workspace_root)?;
        let folder = manifest.as_str().trim_end_matches("/Cargo.toml");
        if member.name.as_str() != FEATURES && wanted(Group::of(folder)) {
            members.push(member);
        }
    }
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(group: Group) -> Vec<Package> {
        group.members(&Workspace::find().unwrap()).unwrap()
    }

    #[test]
    fn the_default_group_has_the_product_and_the_smoke_tests() {
        let selected = selection(&members(Group::Default));
        for name in [FEATURES, "tidemill", "tidemill-cli-bench", "tidemill-operator", "tidemill-smoke"] {
            assert!(selected.contains(&format!("--package={name}")), "{name}");
        }
        assert_eq!(selection(&members(Group::Processes))[1..], ["--package=tidemill-e2e"]);
        assert_eq!(selection(&members(Group::Tools))[1..], ["--package=xtask", "--package=xtask-launch"]);
    }

    #[test]
    fn the_default_group_compiles_neither_the_simulation_nor_the_benchmarks() {
        let others = [members(Group::Simulation), members(Group::Benchmarks)];
        assert!(others.iter().all(|members| !members.is_empty()));
        for member in members(Group::Default) {
            for other in others.iter().flatten() {
                let is_used = member.dependencies.iter().any(|used| used.name == other.name.as_str());
                assert!(!is_used, "{} depends on {}", member.name, other.name);
            }
        }
    }
}
