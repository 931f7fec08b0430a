//! A repository with a base, two patched overlays and a local chart, and a series of commits to it.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use self::Edit::{Remove, Replace, Write};

/// Texts by their paths.
pub(super) type Files = BTreeMap<String, String>;

pub(super) enum Edit {
    Write(&'static str, String),
    Replace(&'static str, &'static str, &'static str),
    Remove(&'static str),
}

pub(super) struct Commit {
    pub(super) subject: &'static str,
    /// Of `tidemill plan`. A commit with 2 is reverted.
    pub(super) exit_code: i32,
    edits: Vec<Edit>,
}

const BASE: &str = "base/kustomization.yaml";
const STAGING: &str = "overlays/staging/kustomization.yaml";
const PROD: &str = "overlays/prod/kustomization.yaml";
const PROD_PATCH: &str = "overlays/prod/orders.yaml";
const FLUX_STAGING: &str = "clusters/staging.yaml";
const FLUX_PROD: &str = "clusters/prod.yaml";
const RELEASE: &str = "clusters/teams.yaml";
const CHART: &str = "charts/teams/Chart.yaml";
const VALUES: &str = "charts/teams/values.yaml";
const HELPERS: &str = "charts/teams/templates/_helpers.tpl";

fn topic(name: &str, time: &str) -> String {
    format!(
        "apiVersion: tidemill.dev/v1alpha1\nkind: Topic\nmetadata:\n  name: {name}\n\
         spec:\n  clusterRef: {{name: demo}}\n  partitions: 3\n  retention:\n    time: {time}\n"
    )
}

/// The first revision. Everything is in the namespace `ns`, and comes from the Bucket `bucket`.
pub(super) fn first(ns: &str, bucket: &str) -> Files {
    let source = json!({"kind": "Bucket", "name": bucket});
    let kustomization = |name: &str| {
        format!(
            "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nmetadata: {{name: {name}, namespace: {ns}}}\n\
             spec:\n  interval: 1h\n  path: ./overlays/{name}\n  prune: true\n  targetNamespace: {ns}\n  sourceRef: {source}\n"
        )
    };
    let release = format!(
        "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {{name: teams, namespace: {ns}}}\n\
         spec:\n  interval: 1h\n  install: {{disableWait: true}}\n  upgrade: {{disableWait: true}}\n  \
         chart: {{spec: {{chart: ./charts/teams, sourceRef: {source}}}}}\n  values: {{days: 30}}\n"
    );
    let template = topic("{{ include \"name\" . }}", "{{ $.Values.days }}d");
    let staging = "namePrefix: staging-\nresources: [../../base]\npatches:\n- target: {kind: Topic}\n  \
                   patch: '- {op: replace, path: /spec/retention/time, value: 2d}'\n";
    let files = [
        (BASE, "resources: [orders.yaml, payments.yaml, settings.yaml]\n".to_owned()),
        ("base/orders.yaml", topic("orders", "7d")),
        ("base/payments.yaml", topic("payments", "7d")),
        (
            "base/settings.yaml",
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: app}\ndata: {log: info}\n".into(),
        ),
        (STAGING, staging.to_owned()),
        (PROD, "namePrefix: prod-\nresources: [../../base]\npatches: [{path: orders.yaml}]\n".to_owned()),
        (PROD_PATCH, topic("orders", "90d").replace("  partitions: 3\n", "")),
        (CHART, "apiVersion: v2\nname: teams\nversion: 1.0.0\n".to_owned()),
        (VALUES, "days: 7\nteams: [search, mail]\n".to_owned()),
        (HELPERS, "{{- define \"name\" }}team-{{ . }}{{ end }}\n".to_owned()),
        (
            "charts/teams/templates/topics.yaml",
            format!("{{{{- range .Values.teams }}}}\n---\n{template}{{{{- end }}}}\n"),
        ),
        (FLUX_STAGING, kustomization("staging")),
        (FLUX_PROD, kustomization("prod")),
        (RELEASE, release),
    ];
    files.into_iter().map(|(path, text)| (path.to_owned(), text)).collect()
}

pub(super) fn commits() -> [Commit; 21] {
    let commit = |subject, exit_code, edits| Commit { subject, exit_code, edits };
    let component = "apiVersion: kustomize.config.k8s.io/v1alpha1\nkind: Component\npatches:\n\
                     - target: {kind: Topic, name: '.*refunds'}\n  patch: '- {op: add, path: /spec/retention/time, value: 3d}'\n";
    [
        commit("Add a README", 0, vec![Write("README.md", "Topics\n".to_owned())]),
        commit(
            "Add a Topic",
            0,
            vec![
                Write("base/refunds.yaml", topic("refunds", "7d")),
                Replace(BASE, "payments.yaml", "payments.yaml, refunds.yaml"),
            ],
        ),
        commit("Change an application's setting", 0, vec![Replace("base/settings.yaml", "info", "debug")]),
        commit("Add partitions", 0, vec![Replace("base/orders.yaml", "partitions: 3", "partitions: 6")]),
        commit(
            "Lower a retention that both overlays replace",
            0,
            vec![Replace("base/orders.yaml", "7d", "1d")],
        ),
        commit(
            "Lower a retention that only staging replaces",
            1,
            vec![Replace("base/payments.yaml", "7d", "5d")],
        ),
        commit("Raise a retention in a patch", 0, vec![Replace(PROD_PATCH, "90d", "120d")]),
        commit("Lower a retention in a patch", 1, vec![Replace(PROD_PATCH, "120d", "60d")]),
        commit("Misspell a field", 2, vec![Replace("base/payments.yaml", "partitions", "partitons")]),
        commit(
            "Patch a Topic that does not exist",
            2,
            vec![Replace(PROD_PATCH, "name: orders", "name: order")],
        ),
        commit(
            "Add a team to the chart",
            0,
            vec![Replace(VALUES, "mail", "mail, maps"), Replace(CHART, "1.0.0", "1.1.0")],
        ),
        commit(
            "Lower a value that the HelmRelease replaces",
            0,
            vec![Replace(VALUES, "days: 7", "days: 1"), Replace(CHART, "1.1.0", "1.2.0")],
        ),
        commit("Lower the HelmRelease's value", 1, vec![Replace(RELEASE, "days: 30", "days: 14")]),
        commit(
            "Rename the chart's Topics",
            1,
            vec![Replace(HELPERS, "team-", "teams-"), Replace(CHART, "1.2.0", "2.0.0")],
        ),
        commit(
            "Move a value into the chart without a new version",
            1,
            vec![Replace(VALUES, "days: 1", "days: 14"), Replace(RELEASE, "  values: {days: 14}\n", "")],
        ),
        commit(
            "Add a component with Flux",
            1,
            vec![
                Write("components/short/kustomization.yaml", component.to_owned()),
                Replace(FLUX_PROD, "  prune:", "  components: [../../components/short]\n  prune:"),
            ],
        ),
        commit(
            "Use a variable in the commit that adds it",
            0,
            vec![
                Replace(FLUX_PROD, "  prune:", "  postBuild: {substitute: {ORDERS: 60d}}\n  prune:"),
                Replace(PROD_PATCH, "60d", "${ORDERS:=1d}"),
            ],
        ),
        commit(
            "Rename the variable",
            1,
            vec![Replace(FLUX_PROD, "ORDERS", "KEEP"), Replace(PROD_PATCH, "ORDERS", "KEEP")],
        ),
        commit(
            "Turn pruning off and remove a Topic",
            1,
            vec![
                Replace(FLUX_STAGING, "prune: true", "prune: false"),
                Replace(FLUX_PROD, "prune: true", "prune: false"),
                Replace(BASE, ", refunds.yaml", ""),
                Remove("base/refunds.yaml"),
            ],
        ),
        commit(
            "Remove a Topic without pruning",
            0,
            vec![Replace(BASE, " payments.yaml,", ""), Remove("base/payments.yaml")],
        ),
        commit("Turn pruning on again", 0, vec![Replace(FLUX_PROD, "prune: false", "prune: true")]),
    ]
}

impl Commit {
    pub(super) fn applied_to(&self, files: &Files) -> Result<Files> {
        let mut files = files.clone();
        for edit in &self.edits {
            match edit {
                Write(path, text) => drop(files.insert((*path).to_owned(), text.clone())),
                Replace(path, from, to) => {
                    let text = files.get_mut(*path).with_context(|| format!("there is no {path}"))?;
                    ensure!(text.contains(from), "{path} has no {from:?}");
                    *text = text.replace(from, to);
                }
                Remove(path) => drop(files.remove(*path).with_context(|| format!("there is no {path}"))?),
            }
        }
        Ok(files)
    }
}
