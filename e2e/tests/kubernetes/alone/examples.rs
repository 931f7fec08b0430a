//! Every manifest under `examples/` becomes Ready. Only sizes are changed: of volumes, resource requests, and pools that need a node for each bookie.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::kube::{Namespace, Operator, Turn, apply, checkout, image, kubectl, kubectl_with, seen};

const LIMIT: Duration = Duration::from_secs(600);

/// Examples that share a Cluster.
struct Scenario {
    /// The namespaces that they need. Objects that name none go into the first.
    namespaces: &'static [&'static str],
    /// Folders under `examples/`. Each is Ready before the next is applied.
    folders: &'static [&'static str],
}

const SCENARIOS: [Scenario; 7] = [
    Scenario {
        namespaces: &["example-quickstart"],
        folders: &["quickstart", "queue", "replay", "exchanges", "schemas"],
    },
    Scenario { namespaces: &["example-kustomize"], folders: &["kustomize/base"] },
    Scenario { namespaces: &["messaging"], folders: &["kustomize/overlays/production"] },
    Scenario { namespaces: &["example-production"], folders: &["production"] },
    Scenario { namespaces: &["example-mirroring"], folders: &["mirroring"] },
    Scenario { namespaces: &["messaging", "shop"], folders: &["users"] },
    Scenario { namespaces: &["messaging"], folders: &["single-sign-on/kubernetes"] },
];

/// These hold only objects of other controllers, which the test cluster does not run. Argo CD and Flux deploy the kustomize overlay.
const OTHER_CONTROLLERS: [&str; 3] = ["argocd", "flux", "keda"];

#[test]
fn every_folder_with_manifests_has_a_scenario() -> Result<()> {
    let root = checkout("examples");
    let mut found = BTreeSet::new();
    find_manifests(&root, &root, &mut found)?;
    let listed = SCENARIOS.iter().flat_map(|scenario| scenario.folders).chain(&OTHER_CONTROLLERS);
    assert_eq!(found, listed.map(|&folder| folder.to_owned()).collect());
    Ok(())
}

/// Adds the folders with YAML files, relative to `root`, apart from downloaded and built ones.
fn find_manifests(root: &Path, folder: &Path, found: &mut BTreeSet<String>) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type()?.is_dir() {
            if !name.starts_with('.') && !["gen", "node_modules", "target"].contains(&name.as_str()) {
                find_manifests(root, &entry.path(), found)?;
            }
        } else if name.ends_with(".yaml") {
            found.insert(folder.strip_prefix(root)?.display().to_string());
        }
    }
    Ok(())
}

#[test]
#[ignore = "minutes: cargo xtask e2e --full"]
fn every_example_becomes_ready() -> Result<()> {
    on_labelled_nodes(|| {
        SCENARIOS.iter().try_for_each(|scenario| run(scenario).with_context(|| scenario.folders.join(", ")))
    })
}

/// Runs a test alone, on nodes that suit the production example.
pub(super) fn on_labelled_nodes(test: impl FnOnce() -> Result<()>) -> Result<()> {
    let _alone = Turn::alone()?;
    Operator::installed()?;
    ensure!(
        std::env::var_os("TIDEMILL_E2E_XTASK").is_some(),
        "this labels nodes: it runs on the cluster that `cargo xtask e2e` starts"
    );
    // The bookies of the production example select these nodes.
    kubectl(&["label", "nodes", "--all", "--overwrite", "disk=nvme"])?.ok()?;
    let result = test();
    let unlabelled = kubectl(&["label", "nodes", "--all", "disk-"]).and_then(|done| done.ok().map(drop));
    result.and(unlabelled)
}

fn run(scenario: &Scenario) -> Result<()> {
    let namespaces =
        scenario.namespaces.iter().map(|name| Namespace::named(name)).collect::<Result<Vec<_>>>()?;
    let home = |object: &Value| {
        let name = object["metadata"]["namespace"].as_str().unwrap_or(scenario.namespaces[0]);
        namespaces
            .iter()
            .find(|namespace| namespace.name() == name)
            .with_context(|| format!("namespace {name}"))
    };
    for folder in scenario.folders {
        let mut objects = read(folder)?;
        for object in &mut objects {
            shrink(object)?;
            // The test cluster reaches neither the issuer nor the proxy's image.
            if object["kind"] == "Deployment" && object["metadata"]["name"] == "console" {
                object["spec"]["replicas"] = json!(0);
            }
            let text = object.to_string().replace("https://login.example.com", "https://127.0.0.1:1");
            apply(home(object)?.name(), &text)?;
        }
        objects.retain(|object| object["apiVersion"] == "tidemill.dev/v1alpha1");
        ensure!(!objects.is_empty(), "examples/{folder} has no Tidemill objects");
        for object in &objects {
            let kind = object["kind"].as_str().context("an object without a kind")?;
            let name = object["metadata"]["name"].as_str().context("an object without a name")?;
            let ready =
                home(object)?.wait_ready(&format!("{}s.tidemill.dev", kind.to_lowercase()), name, LIMIT)?;
            let running = &ready["status"]["image"];
            ensure!(kind != "Cluster" || *running == image()?, "the Cluster {name} runs {running}");
        }
        seen(format!("examples/{folder}: {} objects are Ready", objects.len()))?;
    }
    namespaces.into_iter().rev().try_for_each(|namespace| namespace.delete(LIMIT).map(drop))
}

/// The objects of a folder under `examples/`.
pub(super) fn read(folder: &str) -> Result<Vec<Value>> {
    let path = checkout("examples").join(folder);
    let name = path.display().to_string();
    let (source, input) = if path.join("kustomization.yaml").exists() {
        ("-", kubectl(&["kustomize", &name])?.ok()?.stdout)
    } else {
        (name.as_str(), String::new())
    };
    // An empty patch makes kubectl print each object as JSON.
    let convert = ["patch", "--local", "--type=merge", "--patch={}", "-o", "json", "-f", source];
    let printed = kubectl_with(&convert, input.as_bytes(), LIMIT)?.ok()?.stdout;
    Ok(serde_json::Deserializer::from_str(&printed).into_iter().collect::<Result<_, _>>()?)
}

/// Makes a Cluster fit the test machine: small volumes, the operator's default requests, and no more bookies than can be scheduled.
pub(super) fn shrink(object: &mut Value) -> Result<()> {
    if object.pointer("/spec/placement/nodeSpread").is_some() {
        let replicas = &mut object["spec"]["bookiePools"][0]["replicas"];
        *replicas = json!(replicas.as_u64().min(Some(super::nodes::nodes()?.len() as u64)));
    }
    let shrink_role = |role: &mut Value| {
        if let Some(size) = role.pointer_mut("/storage/size") {
            *size = json!("1Gi");
        }
        if let Some(resources) = role.get_mut("resources").and_then(Value::as_object_mut) {
            resources.remove("requests");
        }
    };
    for path in ["/spec/meta", "/spec/brokers"] {
        object.pointer_mut(path).into_iter().for_each(shrink_role);
    }
    let pools = object.pointer_mut("/spec/bookiePools").and_then(Value::as_array_mut);
    pools.into_iter().flatten().for_each(shrink_role);
    Ok(())
}
