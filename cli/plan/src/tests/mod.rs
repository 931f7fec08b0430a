//! Plans of small changes, from the text of the manifests to the findings.

mod builds;
mod declared;
mod effects;
mod files;
mod openness;
mod protection;
mod pruning;
mod queues;
mod third_state;
mod warnings;

use std::path::PathBuf;

use serde_json::{Value, json};
use tidemill_cli_admin::manifest::documents;
use tidemill_cli_common::error::CliError;

use super::{
    build::Programs,
    builds::Builds,
    command::compare,
    exclusions::Exclusions,
    finding::{Effect, Finding, Findings},
    follow, report,
    tree::{Side, Tree},
    variables::Variables,
    walk::Walk,
};

impl Tree {
    /// Reads one side without programs.
    fn of(side: Side<'_>) -> Result<Self, CliError> {
        let mut builds = Builds::new(Programs::within(Vec::new()), Exclusions::default());
        Ok(follow::read(side, &mut Walk::new(side), &mut builds, None)?.0)
    }

    /// Reads new manifests without variables.
    fn read(paths: &[PathBuf]) -> Result<Self, CliError> {
        Self::of(Side {
            paths,
            other: &[],
            is_base: false,
            variables: &Variables::new(),
            namespace: "default",
        })
    }

    /// Adds the objects of a text among the new manifests.
    fn add_text(&mut self, file: &str, text: &str, is_strict: bool) {
        self.add(documents::split(file, text), text, is_strict);
    }
}

/// `id` is `NAMESPACE/NAME`. The object refers to the Cluster `data/main`.
fn object(kind: &str, id: &str, mut spec: Value) -> Value {
    let (namespace, name) = id.split_once('/').unwrap();
    if kind != "Cluster" {
        spec["clusterRef"] = json!({"name": "main", "namespace": "data"});
    }
    let mut object = json!({"apiVersion": "tidemill.dev/v1alpha1", "kind": kind, "metadata": {"name": name, "namespace": namespace}});
    tidemill_cli_admin::manifest::normalise::drop_nulls(&mut spec);
    object["spec"] = spec;
    object
}

fn topic(id: &str, spec: Value) -> Value {
    object("Topic", id, spec)
}

fn cluster(mut spec: Value) -> Value {
    if spec["bookiePools"].is_null() {
        spec["bookiePools"] = json!([{"name": "hot", "replicas": 3, "storage": {"size": "5Gi"}}]);
    }
    object("Cluster", "data/main", spec)
}

fn tree(objects: &[Value]) -> Tree {
    let mut tree = Tree::default();
    tree.add_text("f.json", &json!(objects).to_string(), true);
    tree
}

fn plan(base: &[Value], new: &[Value]) -> Findings {
    compare(tree(base), tree(new), "default", None)
}

/// The effects, without the plain list of changed fields. A mistake counts once, even if it breaks several rules.
fn effects(findings: &Findings) -> Vec<Effect> {
    let mut effects: Vec<Effect> = findings.all.iter().map(|finding| finding.effect).collect();
    effects.retain(|effect| *effect != Effect::Updated);
    effects.dedup_by(|next, previous| *next == Effect::Invalid && *previous == Effect::Invalid);
    effects
}

#[track_caller]
fn check(base: &[Value], new: &[Value], expected: &[Effect]) {
    let findings = plan(base, new);
    assert_eq!(effects(&findings), expected, "{}", report::text(&findings));
}

#[track_caller]
fn find(findings: &Findings, effect: Effect) -> &Finding {
    findings.all.iter().find(|finding| finding.effect == effect).unwrap_or_else(|| panic!("{findings:#?}"))
}
