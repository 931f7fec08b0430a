//! A Cluster without `security` gives its namespace a complete Secret, which lasts as long as the volumes, and so does the CA.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::{
    Finished,
    kube::{
        CLUSTER, Namespace, Operator, Size, apply, cluster, condition, delete, exec, get, image, kubectl,
        list, patch, resources, seen, until,
    },
};

use crate::{
    certificates::{bundle, file},
    merge::merged,
    security::{annotate, pod_lives, refused, user},
};

const LIMIT: Duration = Duration::from_secs(240);
/// The pod that has the Secret as variables.
const WITH_VARIABLES: &str = "variables";
/// The pod that has the Secret as files.
const WITH_FILES: &str = "files";

#[test]
#[ignore = "slow: cargo xtask e2e --full"]
fn applications_keep_working_when_a_default_cluster_is_deleted_and_applied() -> Result<()> {
    let namespace = Namespace::with("default", &manifest())?;
    let ns = namespace.name();
    let steps = || -> Result<()> {
        namespace.wait_ready("tmu", &app(), LIMIT)?;
        start_pod(ns, WITH_VARIABLES)?;
        cli(ns, WITH_VARIABLES, &["queue", "create", "jobs"])?.ok()?;
        cli(ns, WITH_VARIABLES, &["produce", "jobs"])?.ok()?;
        refused(&cli(ns, WITH_VARIABLES, &["user", "create", "other"])?, "PERMISSION_DENIED")?;

        let before = (bundle(ns)?, file(ns, &app(), "TIDEMILL_TOKEN")?);
        replace_cluster(&namespace, &manifest())?;
        until("the running pod to publish again", LIMIT, || {
            cli(ns, WITH_VARIABLES, &["produce", "jobs"])?.ok().map(Some)
        })?;
        ensure!(
            (bundle(ns)?, file(ns, &app(), "TIDEMILL_TOKEN")?) == before,
            "the CA or the token has changed"
        );

        let spec = json!({ "clusterRef": { "name": CLUSTER }, "grants": ["read:topic:jobs"] });
        let narrow = json!({ "apiVersion": "tidemill.dev/v1alpha1", "kind": "User", "metadata": { "name": app() }, "spec": spec });
        apply(ns, &narrow.to_string())
    };
    steps().map_err(|error| namespace.explain(&error))?;
    until("the narrowed User to be refused", LIMIT, || {
        refused(&cli(ns, WITH_VARIABLES, &["produce", "jobs"])?, "PERMISSION_DENIED").map(Some)
    })?;
    until("the operator to record that the User exists", LIMIT, || {
        let cluster = get(ns, "cluster", CLUSTER)?.context("no Cluster")?;
        Ok(cluster["status"]["security"]["defaultUser"].is_null().then_some(()))
    })?;
    delete(ns, "tmu", &app(), LIMIT)?;
    // The operator has had a reason to create the User again by the time that it has reconciled a later one.
    apply(ns, &user(ns, "later", ns, &json!({})).to_string())?;
    namespace.wait_ready("tmu", "later", LIMIT)?;
    ensure!(get(ns, "tmu", &app())?.is_none(), "the deleted User has returned");
    seen("a pod with one envFrom line published before and after its Cluster was deleted and applied")
}

#[test]
#[ignore = "rotates a CA and a token: cargo xtask e2e --full"]
fn secrets_and_config_maps_follow_rotations() -> Result<()> {
    let (home, tenant) = (Namespace::with("rotating", &manifest())?, Namespace::create("delegated")?);
    let (ns, other) = (home.name(), tenant.name());
    home.wait_ready("tmu", &app(), LIMIT)?;
    start_pod(ns, WITH_FILES)?;
    cli(ns, WITH_FILES, &["topic", "create", "orders"])?.ok()?;
    let token = file(ns, &app(), "TIDEMILL_TOKEN")?;

    let security = json!({ "delegations": [{ "namespace": other, "grants": [] }] });
    patch(
        ns,
        "cluster",
        CLUSTER,
        &json!({ "spec": { "security": security, "tls": { "rotationDelay": "0s" } } }),
    )?;
    kubectl(&["create", "configmap", "taken", "-n", other, "--from-literal=own=1"])?.ok()?;
    for (name, spec) in [
        ("generated", json!({})),
        ("account", json!({ "serviceAccountName": "account" })),
        ("taken", json!({ "serviceAccountName": "taken" })),
    ] {
        apply(other, &user(other, name, ns, &spec).to_string())?;
        tenant.wait_ready("tmu", name, LIMIT)?;
    }
    let data = |name: &str| -> Result<Value> {
        Ok(get(other, "configmap", name)?.context("no ConfigMap")?["data"].take())
    };
    let reported = condition(&get(other, "tmu", "taken")?.context("no User")?, "SettingsWritten");
    ensure!(reported.is_some_and(|(_, reason, _)| reason == "ConfigMapConflict"), "no conflict is reported");
    ensure!(data("taken")? == json!({ "own": "1" }), "a foreign ConfigMap was changed");

    let old = bundle(ns)?;
    annotate(ns, "cluster", CLUSTER, "tidemill.dev/rotate-ca", "1")?;
    let new = until("the new CA", LIMIT, || Ok(Some(bundle(ns)?).filter(|new| !new.contains(&old))))?;
    until("every User to have the new CA", LIMIT, || {
        let secrets = [file(ns, &app(), "TIDEMILL_CA")?, file(other, "generated", "TIDEMILL_CA")?];
        Ok((secrets.iter().all(|ca| *ca == new) && data("account")?["TIDEMILL_CA"] == new).then_some(()))
    })?;
    ensure!(file(ns, &app(), "TIDEMILL_TOKEN")? == token, "the token was replaced without a request");

    annotate(ns, "tmu", &app(), "tidemill.dev/rotate-credential", "1")?;
    until("a new token", LIMIT, || Ok((file(ns, &app(), "TIDEMILL_TOKEN")? != token).then_some(())))?;
    // A change to a pod makes the kubelet update its volumes now.
    annotate(ns, "pod", WITH_FILES, "tidemill.dev/e2e-round", "1")?;
    until("the pod to use both", LIMIT, || cli(ns, WITH_FILES, &["produce", "orders"])?.ok().map(Some))?;
    seen("a mounted Secret followed a new CA and a new token, and a delegated namespace got the new CA")
}

#[test]
#[ignore = "waits for the operator's sweeps: cargo xtask e2e --full"]
fn the_ca_and_the_user_go_with_the_volumes() -> Result<()> {
    let deleting = merged(&manifest(), &json!({ "spec": { "storagePolicy": { "whenDeleted": "Delete" } } }));
    let owner = Namespace::with("owner", &deleting)?;
    let ns = owner.name();
    owner.wait_ready("tmu", &app(), LIMIT)?;
    let (id, trusted) = (ca_id(ns)?, bundle(ns)?);

    let borrower = Namespace::create("borrower")?;
    let labels = json!({ "tidemill.dev/cluster": CLUSTER, "app.kubernetes.io/component": "meta", "tidemill.dev/ca": id });
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": format!("data-{CLUSTER}-meta-0"), "labels": labels },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    });
    apply(borrower.name(), &claim.to_string())?;
    apply(borrower.name(), &manifest().to_string())?;
    let own = until("the other Cluster's CA", LIMIT, || bundle(borrower.name()).map(Some))?;
    ensure!(own != trusted, "a claim in another namespace has borrowed the CA");
    borrower.delete(LIMIT)?;

    replace_cluster(&owner, &merged(&deleting, &json!({ "spec": { "security": {} } })))?;
    ensure!(!bundle(ns)?.contains(&trusted), "a Cluster without the volumes has inherited the CA");
    until("the default User to be deleted", LIMIT, || Ok(get(ns, "tmu", &app())?.is_none().then_some(())))?;
    until("the first key to be deleted", LIMIT, || {
        Ok(get(Operator::namespace(), "secret", &format!("tidemill-ca-{id}"))?.is_none().then_some(()))
    })?;
    seen("a CA stayed in its namespace, and was deleted with the volumes, as was the default User")
}

fn app() -> String {
    format!("{CLUSTER}-app")
}

fn manifest() -> Value {
    merged(&cluster(Size::SMALL), &json!({ "spec": { "security": null } }))
}

/// The ID that all claims of the Cluster name.
fn ca_id(ns: &str) -> Result<String> {
    until("all claims to name the CA", LIMIT, || {
        let claims = list(ns, "persistentvolumeclaims", "tidemill.dev/cluster")?;
        let mut ids: Vec<_> =
            claims.iter().map(|claim| claim["metadata"]["labels"]["tidemill.dev/ca"].as_str()).collect();
        ids.dedup();
        Ok(if let [Some(id)] = ids[..] { Some(id.to_owned()) } else { None })
    })
}

fn replace_cluster(namespace: &Namespace, manifest: &Value) -> Result<()> {
    let ns = namespace.name();
    delete(ns, "cluster", CLUSTER, LIMIT)?;
    until("the Cluster's pods to end", LIMIT, || Ok(pod_lives(ns)?.is_empty().then_some(())))?;
    until("the deleted claims to go", LIMIT, || {
        let claims = list(ns, "persistentvolumeclaims", "tidemill.dev/cluster")?;
        Ok(claims.iter().all(|claim| claim["metadata"]["deletionTimestamp"].is_null()).then_some(()))
    })?;
    apply(ns, &manifest.to_string())?;
    namespace.wait_ready("cluster", CLUSTER, LIMIT).map(drop)
}

fn start_pod(ns: &str, name: &str) -> Result<()> {
    let mut mounts = vec![json!({ "name": "idle", "mountPath": "/idle" })];
    let mut variables = Vec::new();
    if name == WITH_FILES {
        mounts.push(json!({ "name": "tidemill", "mountPath": "/var/run/secrets/tidemill" }));
    } else {
        variables.push(json!({ "secretRef": { "name": app() } }));
    }
    let container = json!({
        "name": "cli",
        "image": image()?,
        "imagePullPolicy": "IfNotPresent",
        "resources": resources(),
        // The image has no shell. A quorum member that is never asked to join keeps the container running.
        "args": ["meta", "--data-dir=/idle/meta", "--listen=127.0.0.1:7450", "--http=127.0.0.1:7451"],
        "envFrom": variables,
        "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
        "volumeMounts": mounts,
    });
    let spec = json!({
        "enableServiceLinks": false,
        "terminationGracePeriodSeconds": 1,
        "securityContext": { "runAsNonRoot": true, "fsGroup": 65532, "seccompProfile": { "type": "RuntimeDefault" } },
        "containers": [container],
        "volumes": [{ "name": "tidemill", "secret": { "secretName": app() } }, { "name": "idle", "emptyDir": {} }],
    });
    apply(
        ns,
        &json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec }).to_string(),
    )?;
    until("the pod to connect", LIMIT, || cli(ns, name, &["auth", "whoami"])?.ok().map(Some)).map(drop)
}

/// Runs the CLI without an address or credentials on its command line.
fn cli(ns: &str, pod: &str, args: &[&str]) -> Result<Finished> {
    exec(ns, pod, &[&["tidemill"], args].concat(), b"record\n")
}
