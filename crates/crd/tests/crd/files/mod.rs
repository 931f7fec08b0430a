//! The files that are made from the types (CRDs and their reference page), and the health scripts for Argo CD, one for each kind from one piece.

mod reference;
mod yaml;

use tidemill_crd::generate::definitions;

const HEAD: &str = "# Generated from crates/crd: cargo run -p tidemill-crd --example generate\n";

/// The script, the same for all kinds: conditions are judged, not kinds.
const HEALTH: &str = include_str!("../../../health.lua");
const HEALTH_HEAD: &str =
    "-- Generated from crates/crd/health.lua: cargo run -p tidemill-crd --example generate\n";
const APPLICATION_HEALTH: &str = include_str!("../../../application-health.lua");
const ARGO_HEAD: &str = "\
# Generated from crates/crd/health.lua: cargo run -p tidemill-crd --example generate
# Merge into the ConfigMap argocd-cm of Argo CD, so that it derives the health of Tidemill resources from their conditions.
# The scripts are those of health/, the same for all kinds. The last makes sync waves wait for Applications, also your other ones.
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
  namespace: argocd
  labels:
    app.kubernetes.io/name: argocd-cm
    app.kubernetes.io/part-of: argocd
data:
";

fn health() -> Vec<(String, String)> {
    let script = format!("{HEALTH_HEAD}{HEALTH}");
    let mut out = Vec::new();
    let mut map = ARGO_HEAD.to_owned();
    let mut add = |resource: &str, script: &str| {
        map.push_str(&format!("  resource.customizations.health.{resource}: |\n"));
        for line in script.lines() {
            map.push_str(if line.is_empty() { "" } else { "    " });
            map.push_str(line);
            map.push('\n');
        }
    };
    for kind in ["Cluster", "Topic", "ConsumerGroup", "Exchange", "Mirror", "Schema", "User"] {
        out.push((format!("examples/argocd/health/{}.lua", kind.to_lowercase()), script.clone()));
        add(&format!("tidemill.dev_{kind}"), &script);
    }
    let script = HEALTH_HEAD.replace("health.lua", "application-health.lua") + APPLICATION_HEALTH;
    add("argoproj.io_Application", &script);
    out.push(("examples/argocd/health/application.lua".to_owned(), script));
    out.push(("examples/argocd/argocd-cm.yaml".to_owned(), map));
    out
}

/// Path from the top folder, and text.
pub(crate) fn all() -> Result<Vec<(String, String)>, Box<dyn std::error::Error>> {
    let definitions = definitions()?;
    let mut out = vec![("docs/reference/crds.md".to_owned(), reference::page(&definitions))];
    for d in definitions {
        out.push((format!("crds/{}", d.file), format!("{HEAD}{}", yaml::to_string(&d.object)?)));
        // Helm deletes what it installed unless told otherwise: deleting a definition deletes every object of its kind.
        let mut kept = d.object;
        kept["metadata"]["annotations"] = serde_json::json!({"helm.sh/resource-policy": "keep"});
        out.push((
            format!("charts/tidemill-crds/templates/{}", d.file),
            format!("{HEAD}{}", yaml::to_string(&kept)?),
        ));
    }
    out.extend(health());
    Ok(out)
}
