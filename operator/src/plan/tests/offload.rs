use serde_json::{Value, json};
use tidemill_crd::{ConditionChange, Outcome, apply_conditions};

use super::world::World;
use crate::observe::OffloadView;

fn with(credentials: &Value) -> World {
    let mut w = World::settled(1, 3, 1);
    w.change(&json!({"offload": {
        "bucket": "logs", "prefix": "prod/", "endpoint": "http://minio:9000", "credentials": credentials,
    }}));
    w
}

fn with_secret() -> World {
    with(&json!({"secretRef": {"name": "keys"}}))
}

#[test]
fn only_brokers_get_the_bucket_and_its_secret() {
    let (plain, mut w) = (World::settled(1, 3, 1), with_secret());
    w.cluster.spec.restore_from = Some("s3://logs/old".into());
    let flags =
        ["--offload=s3://logs/prod", "--offload-credentials=env", "--offload-endpoint=http://minio:9000"];
    assert_eq!(w.broker_flags("--offload"), flags);
    assert_eq!(w.broker_flags("--restore"), ["--restore-from=s3://logs/old"]);
    let mut drill = w.clone();
    drill.cluster.spec.restore_drill = true;
    assert_eq!(drill.broker_flags("--restore-drill"), ["--restore-drill=true"]);
    assert_eq!(w.broker_container()["envFrom"], json!([{"secretRef": {"name": "keys"}}]));
    for name in ["c-meta", "c-bookie-hot"] {
        assert_eq!(w.child("StatefulSet", name), plain.child("StatefulSet", name));
    }
    // Otherwise the running template would be kept.
    let inputs = |w: &World| {
        w.child("StatefulSet", "c-broker")["metadata"]["annotations"]["tidemill.dev/template-inputs"].clone()
    };
    assert_ne!(inputs(&with_secret()), inputs(&plain));
    assert_ne!(inputs(&with_secret()), inputs(&with(&json!({"secretRef": {"name": "other"}}))));
}

#[test]
fn a_workload_identity_annotates_the_account_and_replaces_the_brokers() {
    let role =
        |arn: &str| with(&json!({"workloadIdentity": {"annotations": {"eks.amazonaws.com/role-arn": arn}}}));
    let w = role("a");
    assert_eq!(w.broker_flags("--offload-cred"), ["--offload-credentials=workload-identity"]);
    assert_eq!(
        w.child("ServiceAccount", "c-broker")["metadata"]["annotations"]["eks.amazonaws.com/role-arn"],
        "a"
    );
    assert!(w.child("ServiceAccount", "c-bookie")["metadata"]["annotations"].is_null());
    let template = |w: &World| w.child("StatefulSet", "c-broker")["spec"]["template"].clone();
    assert_ne!(template(&w), template(&role("b")));
}

#[test]
fn only_brokers_with_an_azure_workload_identity_get_its_label() {
    let azure = |credentials: Value| {
        let mut w = World::settled(1, 3, 1);
        w.change(&json!({"offload": {
            "provider": "Azure", "storageAccount": "acme", "bucket": "logs", "credentials": credentials,
        }}));
        w
    };
    let label = |w: &World, name: &str| {
        w.child("StatefulSet", name)["spec"]["template"]["metadata"]["labels"]["azure.workload.identity/use"]
            .clone()
    };
    let identity = json!({"workloadIdentity": {}});
    let w = azure(identity.clone());
    assert_eq!(label(&w, "c-broker"), "true");
    assert!(label(&w, "c-bookie-hot").is_null() && label(&w, "c-meta").is_null());
    assert!(label(&azure(json!({"secretRef": {"name": "keys"}})), "c-broker").is_null());
    assert!(label(&with(&identity), "c-broker").is_null());
}

#[test]
fn the_credential_source_is_explicit_and_the_restore_source_is_another_prefix() {
    for credentials in [Value::Null, json!({}), json!({"secretRef": {"name": "k"}, "instanceMetadata": true})]
    {
        assert!(with(&credentials).stalled().1.starts_with("spec.offload.credentials"));
    }
    let mut w = with_secret();
    for source in ["s3://logs/prod/", "s3://logs", "s3://logs/prod/old"] {
        w.cluster.spec.restore_from = Some(source.into());
        assert!(w.stalled().1.starts_with("spec.restoreFrom: must differ"), "{source}");
    }
    w.cluster.spec.offload.as_mut().unwrap().prefix = Some("my logs".into());
    assert!(w.stalled().1.starts_with("spec.offload.prefix"));
    w.cluster.spec.offload.as_mut().unwrap().bucket = "s3://logs".into();
    assert!(w.stalled().1.starts_with("spec.offload.bucket"));
    w.cluster.spec.offload = None;
    assert!(w.stalled().1.starts_with("spec.restoreFrom: requires"));
}

#[test]
fn egress_is_restricted_only_on_request() {
    let mut w = with_secret();
    assert_eq!(w.child("NetworkPolicy", "c-broker")["spec"]["policyTypes"], json!(["Ingress"]));
    w.cluster.spec.offload.as_mut().unwrap().egress =
        serde_json::from_value(json!({"cidrs": ["10.0.0.0/8"]})).unwrap();
    let bucket = json!({
        "to": [{"ipBlock": {"cidr": "10.0.0.0/8"}}],
        "ports": [{"port": 443, "protocol": "TCP"}, {"port": 9000, "protocol": "TCP"}],
    });
    assert_eq!(w.child("NetworkPolicy", "c-broker")["spec"]["egress"][2], bucket);
    assert_eq!(w.child("NetworkPolicy", "c-bookie")["spec"]["policyTypes"], json!(["Ingress"]));
}

/// Plans, stores the status, and returns the condition.
fn reconcile(w: &mut World, seen: Option<OffloadView>) -> ConditionChange {
    w.observed.offload = seen;
    let plan = w.plan();
    assert_eq!(plan.verdict.outcome, Outcome::Done);
    let status = w.cluster.status.as_mut().unwrap();
    let now = serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
    apply_conditions(&mut status.conditions, &plan.conditions, 1, &now);
    crate::plan::fill(status, plan.status.unwrap());
    plan.conditions.into_iter().find(|c| c.type_ == "OffloadReady").unwrap()
}

#[test]
fn the_condition_has_the_stores_error_and_does_not_change_with_every_request() {
    let mut w = with_secret();
    assert_eq!(reconcile(&mut w, None).reason, "NotProbed");
    let denied = |error: &str| {
        Some(OffloadView { reason: "AccessDenied".into(), error: error.into(), ..OffloadView::default() })
    };
    let first = reconcile(&mut w, denied("InvalidAccessKeyId, request 1"));
    assert_eq!((first.status, first.message.as_str()), (Some(false), "InvalidAccessKeyId, request 1"));
    assert_eq!(reconcile(&mut w, denied("InvalidAccessKeyId, request 2")), first);
    assert_eq!(reconcile(&mut w, None), first);
}

#[test]
fn a_bucket_can_be_removed_only_before_it_was_used() {
    let mut w = with_secret();
    reconcile(&mut w, None);
    let offload = w.cluster.spec.offload.take();
    assert_eq!(reconcile(&mut w, None).status, None);
    w.cluster.spec.offload = offload;
    let available = OffloadView { url: "s3://logs/prod".into(), healthy: true, ..OffloadView::default() };
    assert_eq!(reconcile(&mut w, Some(available)).status, Some(true));
    w.cluster.spec.offload = None;
    assert_eq!(w.stalled().0, "ImmutableField");
}

#[test]
fn gcs_gets_a_key_file_and_azure_its_account() {
    let mut w = with_secret();
    let credentials = json!({"secretRef": {"name": "keys"}});
    w.change(&json!({"offload": {"provider": "GCS", "bucket": "logs", "credentials": credentials}}));
    assert_eq!(w.broker_flags("--offload="), ["--offload=gs://logs"]);
    assert_eq!(w.broker_container()["env"][3]["value"], "/etc/tidemill/offload/key.json");
    assert_eq!(w.broker_container()["volumeMounts"][0]["mountPath"], "/etc/tidemill/offload");
    w.change(&json!({"offload": {"provider": "Azure", "bucket": "logs", "credentials": credentials}}));
    assert!(w.stalled().1.starts_with("spec.offload.storageAccount"));
    w.cluster.spec.offload.as_mut().unwrap().storage_account = Some("acme".into());
    assert_eq!(
        w.broker_container()["env"][3],
        json!({"name": "AZURE_STORAGE_ACCOUNT_NAME", "value": "acme"})
    );
}

#[test]
fn egress_reaches_dns_on_openshift_and_the_service_that_has_the_credentials() {
    let rules = |provider: &str, credentials: Value, egress: Value| {
        let mut w = World::settled(1, 3, 1);
        w.change(&json!({"offload": {
            "provider": provider, "bucket": "logs", "credentials": credentials, "egress": egress,
        }}));
        w.child("NetworkPolicy", "c-broker")["spec"]["egress"].clone()
    };
    let tcp = |port: i32| json!({"port": port, "protocol": "TCP"});
    let secret = rules("S3", json!({"secretRef": {"name": "keys"}}), json!({}));
    assert_eq!(secret[1]["ports"][2], json!({"port": 5353, "protocol": "UDP"}));
    assert!(secret[3].is_null());
    let identity = || json!({"workloadIdentity": {}});
    assert_eq!(rules("S3", identity(), json!({}))[3], json!({"ports": [tcp(80)]}));
    assert_eq!(rules("GCS", identity(), json!({}))[3], json!({"ports": [tcp(80), tcp(988), tcp(8080)]}));
    assert_eq!(
        rules("S3", json!({"instanceMetadata": true}), json!({"cidrs": ["10.0.0.0/8"]}))[3],
        json!({"to": [{"ipBlock": {"cidr": "169.254.169.254/32"}}], "ports": [tcp(80)]})
    );
}

#[test]
fn brokers_get_the_stores_ca_and_its_kms_key() {
    let cluster = |provider: &str, ca: &str| {
        let mut w = World::settled(1, 3, 1);
        w.change(&json!({"offload": {
            "provider": provider, "bucket": "logs", "credentials": {"secretRef": {"name": "keys"}},
            "ca": {"name": ca, "key": "root.pem"}, "kmsKey": "alias/logs", "checksums": "Never",
        }}));
        w
    };
    let w = cluster("S3", "store");
    assert_eq!(w.broker_flags("--offload-ca"), ["--offload-ca-file=/etc/tidemill/offload-ca/ca.crt"]);
    assert_eq!(w.broker_flags("--offload-kms"), ["--offload-kms-key=alias/logs"]);
    assert_eq!(w.broker_flags("--offload-check"), ["--offload-checksums=never"]);
    assert_eq!(w.broker_container()["volumeMounts"][0]["mountPath"], "/etc/tidemill/offload-ca");
    let set = w.child("StatefulSet", "c-broker");
    assert_eq!(
        set["spec"]["template"]["spec"]["volumes"][0]["configMap"],
        json!({"name": "store", "items": [{"key": "root.pem", "path": "ca.crt"}]})
    );
    let inputs = |w: &World| {
        w.child("StatefulSet", "c-broker")["metadata"]["annotations"]["tidemill.dev/template-inputs"].clone()
    };
    assert_ne!(inputs(&w), inputs(&cluster("S3", "other")));
    assert!(cluster("GCS", "store").stalled().1.starts_with("spec.offload.kmsKey"));
}
