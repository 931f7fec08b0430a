//! Flux applies ordinary commits, and `tidemill plan` on the repository's root has predicted exactly what each one loses.
//!
//! The parent Kustomization is suspended until its children have applied a commit's files, which is the worst order that
//! Flux can choose. A loss is a Topic that is deleted or gets a shorter retention, at either step. That needs no Cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{Namespace, Operator, Turn, condition, list, patch, seen};
use tidemill_e2e::tidemill;

use super::LIMIT;
use super::repository::{self, Files};
use crate::flux::{BUCKET, BUCKETS, CHARTS, Flux, KUSTOMIZATIONS, RELEASES};

/// The days of retention of each Topic, by its name and UID.
type Topics = BTreeMap<(String, String), u32>;

#[test]
#[ignore = "builds and runs Flux: cargo xtask e2e --gitops"]
fn the_plan_predicts_the_losses_of_ordinary_commits() -> Result<()> {
    // The controllers watch all namespaces.
    let _alone = Turn::alone()?;
    Operator::installed()?;
    let namespace = Namespace::create("commits")?;
    let ns = namespace.name();
    let flux = Flux::start(ns)?;
    let mut base = repository::first(ns, BUCKET);
    upload(&flux, &Files::new(), &base)?;
    flux.point(ns, "clusters")?;
    flux.synced(ns, true)?;
    ensure!(sync_children(&flux, ns)?.is_empty() && topics(ns)?.len() == 6, "{:?}", topics(ns)?);
    for commit in repository::commits() {
        let (subject, new) = (commit.subject, commit.applied_to(&base)?);
        let (code, findings) = plan(&base, &new)?;
        let destructive = findings.iter().filter(|finding| finding["level"] == "destructive");
        let predicted: BTreeSet<String> =
            destructive.map(|finding| text(&finding["object"]["name"])).collect();
        let (lost, failures) = push(&flux, ns, &base, &new).context(subject)?;
        ensure!(
            code == commit.exit_code && lost == predicted && failures.is_empty() == (code != 2),
            "{subject}: Flux lost {lost:?} and failed with {failures:?}; the plan exits with {code}: {findings:#?}"
        );
        seen(format!("{subject}: exit code {code}, predicted and lost: {lost:?}"))?;
        if code == 2 {
            let (lost, failures) = push(&flux, ns, &new, &base)?;
            ensure!(lost.is_empty() && failures.is_empty(), "reverting {subject}: {lost:?}, {failures:?}");
        } else {
            base = new;
        }
    }
    Ok(())
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// The exit code and the findings.
fn plan(base: &Files, new: &Files) -> Result<(i32, Vec<Value>)> {
    let folder = tempfile::tempdir()?;
    let [base_root, new_root] = ["base", "new"].map(|side| folder.path().join(side));
    for (root, files) in [(&base_root, base), (&new_root, new)] {
        fs::create_dir_all(root.join(".git"))?;
        for (path, text) in files {
            let path = root.join(path);
            fs::create_dir_all(path.parent().context("no folder")?)?;
            fs::write(path, text)?;
        }
    }
    let sides = [format!("--base={}", base_root.display()), format!("--filename={}", new_root.display())];
    let done = tidemill(&["plan", "--offline", "--output=json", &sides[0], &sides[1]], b"", LIMIT)?;
    let mut document: Value = serde_json::from_str(&done.stdout).with_context(|| format!("{done:?}"))?;
    Ok((done.code.context("no exit code")?, serde_json::from_value(document["findings"].take())?))
}

fn upload(flux: &Flux, old: &Files, new: &Files) -> Result<()> {
    for (path, text) in new.iter().filter(|(path, text)| old.get(*path) != Some(*text)) {
        flux.put(path, text)?;
    }
    old.keys().filter(|path| !new.contains_key(*path)).try_for_each(|path| flux.remove(path))
}

/// Returns the Topics that lose records, and the failures that remain.
fn push(flux: &Flux, ns: &str, old: &Files, new: &Files) -> Result<(BTreeSet<String>, Vec<String>)> {
    let suspend = |is: bool| patch(ns, KUSTOMIZATIONS, BUCKET, &json!({"spec": {"suspend": is}}));
    let before = topics(ns)?;
    suspend(true)?;
    upload(flux, old, new)?;
    let mut failures = sync_children(flux, ns)?;
    let between = topics(ns)?;
    suspend(false)?;
    if old.iter().any(|(path, text)| path.starts_with("clusters/") && new.get(path) != Some(text)) {
        flux.synced(ns, true)?;
        failures = sync_children(flux, ns)?;
    }
    let mut lost = BTreeSet::new();
    for state in [between, topics(ns)?] {
        let shorter = before.iter().filter(|(id, days)| state.get(*id).is_none_or(|now| now < *days));
        lost.extend(shorter.map(|((name, _), _)| name.clone()));
    }
    Ok((lost, failures))
}

/// Has both overlays and the chart apply what the bucket has, and returns the messages of those that fail.
fn sync_children(flux: &Flux, ns: &str) -> Result<Vec<String>> {
    let revision = |source: &Value| source["status"]["artifact"]["revision"].clone();
    let tried = |wanted: Value| move |object: &Value| object["status"]["lastAttemptedRevision"] == wanted;
    let files = revision(&flux.reconciled(ns, BUCKETS, BUCKET, &|_| true)?);
    let is_current = |chart: &Value| chart["status"]["observedSourceArtifactRevision"] == files;
    let chart = revision(&flux.reconciled(ns, CHARTS, &format!("{ns}-teams"), &is_current)?);
    let children = [
        flux.reconciled(ns, KUSTOMIZATIONS, "staging", &tried(files.clone()))?,
        flux.reconciled(ns, KUSTOMIZATIONS, "prod", &tried(files.clone()))?,
        flux.reconciled(ns, RELEASES, "teams", &tried(chart))?,
    ];
    let verdicts = children.iter().filter_map(|child| condition(child, "Ready"));
    Ok(verdicts.filter(|verdict| verdict.0 != "True").map(|verdict| verdict.2).collect())
}

fn topics(ns: &str) -> Result<Topics> {
    let mut all = Topics::new();
    for topic in
        list(ns, "topics", "")?.iter().filter(|topic| topic["metadata"]["deletionTimestamp"].is_null())
    {
        let days = text(&topic["spec"]["retention"]["time"]).trim_end_matches('d').parse()?;
        all.insert((text(&topic["metadata"]["name"]), text(&topic["metadata"]["uid"])), days);
    }
    Ok(all)
}
