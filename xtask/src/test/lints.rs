//! The lint steps that take more than one command.

use std::collections::BTreeSet;

use super::job::Job;
use crate::{conda, go_program, tree};

/// The packages of the binaries that are released.
const SHIPPED: [&str; 2] = ["tidemill", "tidemill-operator"];

/// The Python and Go files that predate their linters. No file is ever added here.
const NOT_LINTED: [&str; 6] = [
    "e2e/kube/kstatus/main.go",
    "examples/python/files.py",
    "examples/python/group.py",
    "examples/python/reflect.py",
    "examples/python/roundtrip.py",
    "examples/python/stubs.py",
];

/// Leaves out the advisories, which need a database from the network and change without a commit.
pub(super) fn deny(job: &Job<'_>) -> anyhow::Result<()> {
    // The check covers the packages of all platforms, and a build fetches only those of this one.
    job.cargo(&["fetch", "--locked", "--quiet"])?;
    job.cargo(&[
        "deny",
        "--offline",
        "--workspace",
        "check",
        "--hide-inclusion-graph",
        "licenses",
        "bans",
        "sources",
    ])
}

/// Checks each binary alone: the operator enables features that `cargo install` does not.
pub(super) fn release_features(job: &Job<'_>) -> anyhow::Result<()> {
    SHIPPED.into_iter().try_for_each(|binary| job.cargo(&["check", "--locked", "--package", binary]))?;
    // `cargo install --git` ignores the flags in `.cargo/config.toml`. Without them, every library is checked again.
    job.exec(job.workspace.cargo(&["check", "--locked", "--package", "tidemill"]).env("RUSTFLAGS", ""))
}

/// Selects the same features as [`release_features`], so that no library is type-checked again.
pub(super) fn rustdoc(job: &Job<'_>) -> anyhow::Result<()> {
    let mut undocumented = job.workspace.metadata()?.packages;
    for binary in SHIPPED {
        let used = tree::resolve(job.workspace, &["--package", binary], "normal")?;
        let members =
            undocumented.extract_if(.., |member| used.iter().any(|node| node.name == member.name.as_str()));
        let mut command = job.workspace.cargo(&["doc", "--no-deps", "--keep-going"]);
        command.args(members.map(|member| format!("--package={}", member.name)));
        job.exec(command.env("RUSTDOCFLAGS", "--deny warnings"))?;
    }
    Ok(())
}

pub(super) fn scripts(job: &Job<'_>) -> anyhow::Result<()> {
    let parse = |script: &String| job.exec(&job.workspace.program("bash", &["-n", script], "."));
    shell_scripts(job)?.iter().try_for_each(parse)
}

pub(super) fn shellcheck(job: &Job<'_>) -> anyhow::Result<()> {
    let shellcheck = conda::install(job.workspace, "shellcheck", "0.11.0")?.join("bin/shellcheck");
    // SC2115 is about unset variables in paths, at which `set -u` stops every script.
    let flags = ["--severity=warning", "--exclude=SC2115", "--external-sources", "--source-path=SCRIPTDIR"];
    let mut command = job.workspace.program(&shellcheck.to_string_lossy(), &flags, ".");
    job.exec(command.args(shell_scripts(job)?))
}

fn shell_scripts(job: &Job<'_>) -> anyhow::Result<Vec<String>> {
    Ok(files(job, ".sh")?.into_iter().chain([".ci/run", "cli/kubectl-tidemill"].map(str::to_owned)).collect())
}

pub(super) fn workflows(job: &Job<'_>) -> anyhow::Result<()> {
    let actionlint = conda::install(job.workspace, "actionlint", "1.7.12")?.join("bin/actionlint");
    // It would also run these two linters, but only on machines that happen to have them.
    let mut command =
        job.workspace.program(&actionlint.to_string_lossy(), &["-shellcheck=", "-pyflakes="], ".");
    // Without arguments, it finds the workflows only in a git checkout.
    for entry in std::fs::read_dir(job.workspace.root().join(".github/workflows"))? {
        command.arg(entry?.path());
    }
    job.exec(&command)
}

pub(super) fn ruff(job: &Job<'_>) -> anyhow::Result<()> {
    let ruff = job.workspace.target()?.join("venv/bin/ruff");
    let mut command = job.workspace.program(&ruff.to_string_lossy(), &["check", "--no-cache"], ".");
    job.exec(command.args(files(job, ".py")?))
}

/// Goes through `examples/run.sh`, which generates the gRPC stubs that the code imports.
pub(super) fn mypy(job: &Job<'_>) -> anyhow::Result<()> {
    let files = files(job, ".py")?;
    let sources = files.iter().map(String::as_str).filter(|file| !is_python_test(file));
    job.examples(&["mypy"].into_iter().chain(sources).collect::<Vec<_>>())
}

/// Vets the examples. The other programs serve only `--full`, so only that vets them.
pub(super) fn go_vet(job: &Job<'_>) -> anyhow::Result<()> {
    job.examples(&["vet"])?;
    if !job.args.full {
        return Ok(());
    }
    let files = files(job, ".go")?;
    // The step `hosts` vets that module, whose requirements only its script completes.
    let others =
        files.iter().filter(|file| !file.starts_with("examples/") && !file.starts_with("sdk/go/hosts/"));
    let packages: BTreeSet<&str> =
        others.map(|file| file.rsplit_once('/').map_or(".", |(dir, _)| dir)).collect();
    let vet = go_program::build(job.workspace, "vet")?;
    packages.into_iter().try_for_each(|dir| {
        go_program::fetch(job.workspace, dir, ".")?;
        let mut command = job.workspace.program(&vet.to_string_lossy(), &["."], dir);
        // Confluent's client compiles only with cgo.
        job.exec(command.env("CGO_ENABLED", "1").env("GOGC", "400"))
    })
}

fn files(job: &Job<'_>, extension: &str) -> anyhow::Result<Vec<String>> {
    let mut files = job.workspace.files()?;
    files.retain(|file| file.ends_with(extension) && !NOT_LINTED.contains(&file.as_str()));
    Ok(files)
}

fn is_python_test(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.starts_with("test_") || name.ends_with("_test.py") || path.split('/').any(|part| part == "tests")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn python_tests_are_recognised_by_name_or_folder() {
        assert!(["a/test_b.py", "a/b_test.py", "a/tests/b.py"].into_iter().all(is_python_test));
        assert!(!["a/latest_b.py", "test_a/b.py"].into_iter().any(is_python_test));
    }
}
