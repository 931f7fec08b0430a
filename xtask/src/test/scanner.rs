//! Has Trivy list the packages of an image and of its bill. That needs no database, and it sends no request.

use std::path::Path;

use anyhow::ensure;
use serde_json::Value;

use super::job::Job;
use crate::{conda, kube};

/// `stem` is the path of both files, without `.tar` and `.cdx.json`.
pub(super) fn check(job: &Job<'_>, stem: &str) -> anyhow::Result<()> {
    let trivy = conda::install(job.workspace, "trivy", "0.70.0")?.join("bin/trivy");
    let (image, bill, cache) =
        (format!("--input={stem}.tar"), format!("{stem}.cdx.json"), tempfile::tempdir()?);
    for target in [["image", &image], ["sbom", &bill]] {
        let report = scan(job, &trivy, cache.path(), &target)?;
        let results = report["Results"].as_array().into_iter().flatten();
        let packages: Vec<&Value> =
            results.filter_map(|result| result["Packages"].as_array()).flatten().collect();
        let has = |key: &str, name: &str| packages.iter().any(|package| package[key] == name);
        // It looks vulnerabilities up by system and source package.
        ensure!(
            report["Metadata"]["OS"]["Name"].is_string(),
            "trivy {} finds no operating system",
            target[0]
        );
        ensure!(has("SrcName", "glibc"), "trivy {} does not find glibc", target[0]);
        ensure!(has("Name", "aws-lc-sys"), "trivy {} does not find the crates", target[0]);
    }
    Ok(())
}

fn scan(job: &Job<'_>, trivy: &Path, cache: &Path, target: &[&str]) -> anyhow::Result<Value> {
    let mut command = job.workspace.program(&trivy.to_string_lossy(), target, ".");
    command.args(["--scanners=license", "--list-all-pkgs", "--format=json", "--cache-dir"]).arg(cache);
    command.args(["--offline-scan", "--skip-db-update", "--skip-version-check", "--disable-telemetry"]);
    Ok(serde_json::from_str(&kube::output(&mut command)?)?)
}
