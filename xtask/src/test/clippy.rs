//! The `clippy` step.
//!
//! `xtask/rustc-wrapper.sh` compiles the tests with clippy's driver, and cargo repeats a target's warnings in every later build. So
//! this step only has to read them, and to run `cargo clippy` for what was compiled without the driver.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, ensure};
use cargo_metadata::camino::{Utf8Path, Utf8PathBuf};
use cargo_metadata::diagnostic::DiagnosticLevel;
use cargo_metadata::{Message, Package};

use super::groups::{self, selection};
use super::job::Job;
use crate::kube::output;

/// Examples are compiled as tests, which leaves out the code generation for their `main`.
const BUILD: [&str; 5] = ["test", "--no-run", "--locked", "--tests", "--examples"];
/// The line that clippy's driver adds to a target's dep-info file.
const DRIVER_MARK: &str = "# env-dep:CLIPPY_ARGS";

pub(super) fn run(job: &Job<'_>) -> anyhow::Result<()> {
    if job.args.full {
        return cargo_clippy(job, ["--workspace".to_owned()]);
    }
    let members = groups::compiled(job)?;
    let packages = selection(&members);
    job.exec(job.workspace.cargo(&BUILD).args(&packages).arg("--quiet"))?;
    let messages = output(job.workspace.cargo(&BUILD).args(&packages).arg("--message-format=json"))?;
    let build = Build::read(&messages, &members)?;
    ensure!(build.warnings == 0, "{} warnings, which are listed above", build.warnings);
    let unlinted = build.unlinted(&members);
    if unlinted.is_empty() {
        return Ok(());
    }
    println!("clippy: checking what was compiled without clippy's driver: {}", unlinted.join(", "));
    cargo_clippy(job, selection(members.iter().filter(|member| unlinted.contains(&member.name.as_str()))))
}

fn cargo_clippy(job: &Job<'_>, selection: impl IntoIterator<Item = String>) -> anyhow::Result<()> {
    let mut command = job.workspace.cargo(&["clippy", "--all-targets", "--keep-going"]);
    job.exec(command.args(selection).args(["--", "--deny", "warnings"]))
}

/// What cargo reported about the workspace's own targets.
#[derive(Default)]
struct Build {
    warnings: usize,
    /// The package and the root source file of each target that clippy's driver compiled.
    linted: BTreeSet<(String, Utf8PathBuf)>,
}

impl Build {
    fn read(messages: &str, members: &[Package]) -> anyhow::Result<Self> {
        let is_member = |id: &_| members.iter().any(|member| member.id == *id);
        let mut build = Self::default();
        for message in Message::parse_stream(messages.as_bytes()) {
            match message? {
                Message::CompilerMessage(said) if is_member(&said.package_id) => {
                    build.warnings += usize::from(said.message.level == DiagnosticLevel::Warning);
                }
                Message::CompilerArtifact(artifact) if is_member(&artifact.package_id) => {
                    let Some(path) = artifact.filenames.last().and_then(|file| dep_info(file)) else {
                        continue;
                    };
                    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
                    if text.lines().any(|line| line.starts_with(DRIVER_MARK)) {
                        build.linted.insert((artifact.package_id.repr, artifact.target.src_path));
                    }
                }
                _ => {}
            }
        }
        Ok(build)
    }

    /// The packages with a target that the driver has not seen.
    fn unlinted<'a>(&self, members: &'a [Package]) -> Vec<&'a str> {
        let is_linted = |member: &Package| {
            let mut targets = member.targets.iter();
            targets.all(|target| self.linted.contains(&(member.id.repr.clone(), target.src_path.clone())))
        };
        let unlinted = members.iter().filter(|member| !is_linted(member));
        unlinted.map(|member| member.name.as_str()).collect()
    }
}

/// The dep-info file that the compiler wrote beside `output`. There is none beside cargo's copies in the profile's folder.
fn dep_info(output: &Utf8Path) -> Option<Utf8PathBuf> {
    let (folder, stem) = (output.parent()?, output.file_stem()?);
    let name = match (folder.file_name()?, output.extension()) {
        ("out", Some("rlib" | "rmeta")) => stem.strip_prefix("lib")?.to_owned(),
        ("out", _) => stem.to_owned(),
        _ => return None,
    };
    Some(folder.join(name + ".d"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::workspace::Workspace;

    #[test]
    fn each_kind_of_output_leads_to_its_dep_info() {
        let found = |output: &str| dep_info(Utf8Path::new(output)).map(String::from);
        assert_eq!(found("debug/build/a/1f/out/library-1f").unwrap(), "debug/build/a/1f/out/library-1f.d");
        assert_eq!(
            found("debug/build/a/1f/out/libcache-1f.rmeta").unwrap(),
            "debug/build/a/1f/out/cache-1f.d"
        );
        assert_eq!(found("debug/examples/group"), None);
        assert_eq!(found("debug/tidemill"), None);
    }

    #[test]
    fn every_library_and_binary_is_also_compiled_as_a_test() {
        let members = Workspace::find().unwrap().metadata().unwrap().packages;
        // The wrapper lints these crates by their folder.
        for member in members.iter().filter(|member| !member.manifest_path.as_str().contains("/sim/threads/"))
        {
            for target in member.targets.iter().filter(|target| target.is_lib() || target.is_bin()) {
                assert!(
                    target.test,
                    "with `test = false`, clippy checks all dependencies of {} again",
                    member.name
                );
            }
        }
    }

    #[test]
    fn a_package_counts_as_linted_only_if_the_driver_compiled_all_of_its_targets() {
        let mut members = Workspace::find().unwrap().metadata().unwrap().packages;
        members.retain(|member| member.name.as_str() == "xtask");
        let folder = tempfile::tempdir().unwrap();
        let deps = folder.path().join("out");
        fs::create_dir(&deps).unwrap();
        let (xtask, mut messages) = (&members[0], String::new());
        assert!(xtask.targets.len() > 1);
        for (index, target) in xtask.targets.iter().enumerate() {
            fs::write(deps.join(format!("t{index}.d")), format!("a: b.rs\n\n{DRIVER_MARK}\n")).unwrap();
            let artifact = json!({
                "reason": "compiler-artifact", "package_id": xtask.id, "target": target, "features": [], "fresh": true,
                "profile": { "opt_level": "0", "debug_assertions": false, "overflow_checks": true, "test": true },
                "filenames": [deps.join(format!("t{index}"))],
            });
            messages += &format!("{artifact}\n");
        }
        let build = Build::read(&messages, &members).unwrap();
        assert_eq!((build.warnings, build.unlinted(&members)), (0, vec![]));

        fs::write(deps.join("t0.d"), "a: b.rs\n").unwrap();
        let warning = json!({
            "reason": "compiler-message", "package_id": xtask.id, "target": xtask.targets[1],
            "message": { "message": "used `unwrap()`", "level": "warning", "spans": [], "children": [] },
        });
        let build = Build::read(&format!("{messages}{warning}\n"), &members).unwrap();
        assert_eq!((build.warnings, build.unlinted(&members)), (1, vec!["xtask"]));
    }
}
