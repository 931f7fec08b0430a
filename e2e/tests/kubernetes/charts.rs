//! What the charts make, byte by byte, and that helm finds nothing wrong with them.

use anyhow::{Context, Result, ensure};
use tidemill_e2e::kube::{Operator, checkout, seen};

use crate::golden;

/// The oldest server that the charts are for.
const VERSION: &str = "--kube-version=1.33.0";
/// Everything that the chart can do at once.
const FULL: [&str; 13] = [
    "--set=watchNamespace=team",
    "--set=image.architectures={amd64,arm64}",
    "--set=replicas=2",
    "--set=image.tag=1.2.3",
    "--set=image.pullSecrets[0].name=registry",
    "--set=priorityClassName=system-cluster-critical",
    "--set=metrics.serviceMonitor.enabled=true",
    "--set=metrics.prometheusRule.enabled=true",
    "--set=metrics.dashboard.enabled=true",
    "--set=nodeSelector.disk=ssd",
    "--set=podLabels.team=data",
    "--set=serviceAccount.annotations.example=x",
    "--set=log.format=text",
];

fn chart(name: &str) -> String {
    checkout("charts").join(name).display().to_string()
}

#[test]
fn charts_make_what_they_made() -> Result<()> {
    let made = |name: &str, more: &[&str]| -> Result<String> {
        let chart = chart(name);
        let mut args = vec!["template", name, chart.as_str(), "--namespace=tidemill-system", VERSION];
        args.extend(more);
        let text = Operator::helm(&args)?.ok()?.stdout;
        // Equal input gives equal bytes.
        ensure!(Operator::helm(&args)?.ok()?.stdout == text, "helm template {name} twice");
        Ok(text)
    };
    // The definitions have a golden form already: what is generated from the types.
    let definitions = made("tidemill-crds", &[])?;
    for name in ["clusters", "consumergroups", "exchanges", "mirrors", "schemas", "topics", "users"] {
        let path = checkout(&format!("charts/tidemill-crds/templates/{name}.yaml"));
        let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        ensure!(definitions.contains(text.trim()), "helm makes something else of {}", path.display());
    }
    golden::same("tidemill-operator.yaml", &made("tidemill-operator", &[])?)?;
    golden::same("tidemill-operator-full.yaml", &made("tidemill-operator", &FULL)?)?;
    let assigned = made("tidemill-operator", &["--set=fixedUser=false"])?;
    ensure!(!assigned.contains("65532") && assigned.contains("runAsNonRoot: true"), "{assigned}");
    seen("both charts give the golden manifests")
}

#[test]
fn helm_finds_nothing_wrong_with_the_charts() -> Result<()> {
    for (name, more) in
        [("tidemill-crds", &[][..]), ("tidemill-operator", &[][..]), ("tidemill-operator", &FULL[..])]
    {
        let chart = chart(name);
        let mut args = vec!["lint", "--strict", chart.as_str()];
        args.extend(more);
        Operator::helm(&args)?.ok().with_context(|| format!("helm lint {name}"))?;
    }
    // The schema of values refuses what would only fail later.
    for wrong in
        ["--set=replicas=none", "--set=log.format=xml", "--set=image.pullPolicy=Sometimes", "--set=replica=2"]
    {
        let done = Operator::helm(&["template", "x", &chart("tidemill-operator"), VERSION, wrong])?;
        ensure!(done.code != Some(0), "{wrong} was taken");
        ensure!(done.stderr.contains("values don't meet the specifications"), "{wrong}: {}", done.stderr);
    }
    seen("helm lint --strict: nothing; four wrong values are refused by the schema")
}

#[test]
fn the_chart_label_is_valid_for_any_version() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let destination = folder.path().display().to_string();
    let long = "a".repeat(38);
    for (version, label) in [
        ("1.2.3+4fda46fd8c4e".to_owned(), "1.2.3_4fda46fd8c4e".to_owned()),
        (format!("1.2.3-{long}+4fda46fd8c4e"), format!("1.2.3-{long}")),
    ] {
        let source = chart("tidemill-operator");
        Operator::helm(&["package", &source, "--version", &version, "--destination", &destination])?.ok()?;
        let package = format!("{destination}/tidemill-operator-{version}.tgz");
        let text = Operator::helm(&["template", "x", &package, VERSION])?.ok()?.stdout;
        ensure!(text.contains(&format!("helm.sh/chart: tidemill-operator-{label}\n")), "{version}: {text}");
    }
    seen("the chart's label is valid with a revision in the version")
}
