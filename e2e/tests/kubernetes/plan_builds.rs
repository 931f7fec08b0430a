//! `tidemill plan` with the real kustomize and Helm. It needs those programs, but no cluster.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tidemill_e2e::{kube::Operator, tidemill};

const LIMIT: Duration = Duration::from_secs(120);
const OVERLAY: &str = "prod/kustomization.yaml";
const RELEASE: &str = "clusters/shop.yaml";
const CHART: &str = "charts/shop/Chart.yaml";
const VALUES: &str = "charts/shop/values.yaml";
const CHART_SPEC: &str = "{chart: ./charts/shop, sourceRef: {kind: GitRepository, name: flux-system}}";

/// In a file, one text replaces another.
type Edit<'a> = (&'a str, &'a str, &'a str);

fn topic(time: &str) -> String {
    format!(
        "apiVersion: tidemill.dev/v1alpha1\nkind: Topic\nmetadata:\n  name: orders\n\
         spec:\n  clusterRef: {{name: demo}}\n  retention:\n    time: {time}\n"
    )
}

fn release(chart: &str) -> String {
    format!(
        "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {{name: shop, namespace: shop}}\n\
         spec:\n  {chart}\n  values: {{time: 90d}}\n"
    )
}

fn write(root: &Path, files: &[(&str, &str)]) -> Result<()> {
    for (path, text) in files {
        let path = root.join(path);
        fs::create_dir_all(path.parent().context("no folder")?)?;
        fs::write(path, text)?;
    }
    Ok(())
}

/// A chart with one Topic, whose release raises its retention to 90 days.
fn write_chart(root: &Path) -> Result<()> {
    write(
        root,
        &[
            (CHART, "apiVersion: v2\nname: shop\nversion: 1.0.0\n"),
            (VALUES, "time: 1d\n"),
            ("charts/shop/templates/topic.yaml", &topic("{{ .Values.time }}")),
            (RELEASE, &release(&format!("chart: {{spec: {CHART_SPEC}}}"))),
        ],
    )
}

/// Plans `edits` of the repository that `fill` writes. `first` is the start of `EFFECT SOURCE` of the first finding.
fn check(fill: &dyn Fn(&Path) -> Result<()>, edits: &[Edit<'_>], code: i32, first: &str) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let top = folder.path().canonicalize()?;
    let [base, new] = ["base", "new"].map(|side| top.join(side));
    for root in [&base, &new] {
        fs::create_dir_all(root.join(".git"))?;
        fill(root)?;
    }
    for (path, from, to) in edits {
        let text = fs::read_to_string(new.join(path))?;
        ensure!(text.contains(from), "{path} has no {from:?}");
        fs::write(new.join(path), text.replace(from, to))?;
    }
    let sides = [format!("--base={}", base.display()), format!("--filename={}", new.display())];
    let done = tidemill(&["plan", "--offline", "--output=json", &sides[0], &sides[1]], b"", LIMIT)?;
    let document: Value = serde_json::from_str(&done.stdout).with_context(|| format!("{done:?}"))?;
    let [effect, source] =
        ["effect", "source"].map(|field| document["findings"][0][field].as_str().unwrap_or_default());
    let found = format!("{effect} {}", source.replace(&format!("{}/", new.display()), ""));
    ensure!(done.code == Some(code) && found.starts_with(first), "{edits:?}: {document:#}");
    Ok(())
}

#[test]
fn an_overlay_is_planned_by_its_output() -> Result<()> {
    let transformer = "apiVersion: builtin\nkind: PatchTransformer\nmetadata: {name: a}\npath: time.yaml\ntarget: {kind: Topic}\n";
    let overlay = "resources: [../base]\ntransformers: [../shared]\n\
                   helmCharts: [{name: web, repo: 'https://example.invalid', version: 1.0.0}]\n";
    let fill = |root: &Path| {
        write(
            root,
            &[
                ("base/kustomization.yaml", "resources: [orders.yaml]\n"),
                ("base/orders.yaml", &topic("7d")),
                ("shared/kustomization.yaml", "resources: [patch.yaml]\n"),
                ("shared/patch.yaml", transformer),
                ("prod/time.yaml", "- {op: add, path: /spec/retention/time, value: 90d}\n"),
                (OVERLAY, overlay),
            ],
        )
    };
    check(&fill, &[("base/orders.yaml", "7d", "1d"), (OVERLAY, "1.0.0", "2.0.0")], 0, "")?;
    check(&fill, &[("prod/time.yaml", "90d", "2d")], 1, "RecordsDeleted prod/time.yaml")?;
    let other = ("base/orders.yaml", "7d", "8d");
    check(&fill, &[other, ("prod/time.yaml", "90d", "soon")], 2, "Invalid prod/time.yaml")?;
    check(&fill, &[other, (OVERLAY, "resources", "resource")], 2, "Invalid prod/kustomization.yaml")?;
    check(
        &fill,
        &[("base/orders.yaml", "7d", "["), ("prod/time.yaml", "90d", "91d")],
        2,
        "Invalid base/orders.yaml",
    )
}

#[test]
fn a_release_that_flux_reinstalls_is_removed() -> Result<()> {
    let with = |field| (RELEASE, "  values:", field);
    for field in
        ["  releaseName: a\n  values:", "  storageNamespace: a\n  values:", "  targetNamespace: a\n  values:"]
    {
        check(&write_chart, &[with(field)], 1, "TopicDeleted")?;
    }
    check(&write_chart, &[with("  releaseName: shop\n  storageNamespace: shop\n  values:")], 0, "")?;
    check(&write_chart, &[(CHART, "shop", "store")], 1, "TopicDeleted")?;
    let in_place = |root: &Path| {
        write_chart(root)?;
        let chart =
            format!("chart: {{spec: {CHART_SPEC}}}\n  upgrade: {{chartNameChangeStrategy: InPlaceUpdate}}");
        write(root, &[(RELEASE, &release(&chart))])
    };
    check(&in_place, &[(CHART, "shop", "store")], 0, "")
}

#[test]
fn new_values_meet_the_old_chart_until_its_version_changes() -> Result<()> {
    let (default, value) = ((VALUES, "1d", "90d"), (RELEASE, "{time: 90d}", "{}"));
    check(&write_chart, &[default], 0, "Advice clusters/shop.yaml")?;
    check(&write_chart, &[default, value], 1, "RecordsDeleted")?;
    check(&write_chart, &[default, value, (CHART, "1.0.0", "1.0.1")], 0, "")?;
    let by_revision = |root: &Path| {
        write_chart(root)?;
        let spec = CHART_SPEC.replace("sourceRef", "reconcileStrategy: Revision, sourceRef");
        write(root, &[(RELEASE, &release(&format!("chart: {{spec: {spec}}}")))])
    };
    check(&by_revision, &[default, value], 0, "")
}

#[test]
fn a_packed_chart_is_built_through_a_reference() -> Result<()> {
    let source = tempfile::tempdir()?;
    write_chart(source.path())?;
    let [chart, packed] = ["charts/shop", "shop-1.0.0.tgz"].map(|path| source.path().join(path));
    let destination = format!("--destination={}", source.path().display());
    Operator::helm(&["package", &chart.display().to_string(), &destination])?.ok()?;
    let helm_chart = format!(
        "apiVersion: source.toolkit.fluxcd.io/v1\nkind: HelmChart\nmetadata: {{name: a, namespace: shop}}\nspec: {}\n",
        CHART_SPEC.replace("charts/shop", "shop.tgz")
    );
    let fill = |root: &Path| {
        fs::copy(&packed, root.join("shop.tgz"))?;
        write(
            root,
            &[
                ("clusters/chart.yaml", &helm_chart),
                (RELEASE, &release("chartRef: {kind: HelmChart, name: a}")),
            ],
        )
    };
    check(&fill, &[(RELEASE, "90d", "2d")], 1, "RecordsDeleted clusters/shop.yaml")?;
    check(&fill, &[(RELEASE, "90d", "soon")], 2, "Invalid clusters/shop.yaml")
}
