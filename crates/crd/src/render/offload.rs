//! What brokers need to reach the bucket: flags, credentials and egress rules. No other role uses the bucket.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::security::push;
use crate::{
    ClusterSpec,
    cluster::{Offload, OffloadChecksums, OffloadCredentials, OffloadProvider},
};

/// Where the Secret with a GCS key file is mounted.
const KEY_FOLDER: &str = "/etc/tidemill/offload";
/// Where the ConfigMap with the store's CA is mounted.
const CA_FOLDER: &str = "/etc/tidemill/offload-ca";
const CA_KEY: &str = "ca.crt";
/// The addresses of the agent of EKS Pod Identity.
pub(super) const POD_IDENTITY_AGENT: &[&str] = &["169.254.170.23/32", "fd00:ec2::23/128"];

fn is_gcs(spec: &ClusterSpec) -> bool {
    spec.offload.as_ref().is_some_and(|offload| offload.provider == Some(OffloadProvider::Gcs))
}

fn credentials(spec: &ClusterSpec) -> Option<&OffloadCredentials> {
    spec.offload.as_ref()?.credentials.as_ref()
}

/// Broker flags with their values.
pub(super) fn flags(spec: &ClusterSpec) -> Vec<(&'static str, String)> {
    let Some(offload) = &spec.offload else { return Vec::new() };
    let source = match credentials(spec) {
        // GKE provides the identity of a pod through a metadata service.
        Some(c) if c.workload_identity.is_some() && is_gcs(spec) => "instance",
        Some(c) if c.workload_identity.is_some() => "workload-identity",
        Some(c) if c.instance_metadata => "instance",
        _ => "env",
    };
    let checksums = offload.checksums.map(|checksums| match checksums {
        OffloadChecksums::Auto => "auto",
        OffloadChecksums::Always => "always",
        OffloadChecksums::Never => "never",
    });
    [
        ("offload", Some(offload.url())),
        ("offload-credentials", Some(source.to_owned())),
        ("offload-endpoint", offload.endpoint.clone()),
        ("offload-region", offload.region.clone()),
        ("offload-ca-file", offload.ca.as_ref().map(|_| format!("{CA_FOLDER}/{CA_KEY}"))),
        ("offload-kms-key", offload.kms_key.clone()),
        ("offload-checksums", checksums.map(str::to_owned)),
        ("restore-from", spec.restore_from.clone()),
        ("restore-drill", spec.restore_drill.then(|| "true".to_owned())),
    ]
    .into_iter()
    .filter_map(|(flag, value)| Some((flag, value?)))
    .collect()
}

/// Passes the credentials to a broker's pod. The kubelet reads the Secret, so the operator needs no access to Secrets.
pub(super) fn add_credentials(spec: &ClusterSpec, pod: &mut Value) {
    let mut variables = Vec::new();
    if let Some(account) = spec.offload.as_ref().and_then(|offload| offload.storage_account.as_ref()) {
        variables.push(json!({"name": "AZURE_STORAGE_ACCOUNT_NAME", "value": account}));
    }
    match credentials(spec).and_then(|c| c.secret_ref.as_ref()) {
        Some(secret) if is_gcs(spec) => {
            pod["volumes"] = json!([{"name": "offload", "secret": {"secretName": secret.name}}]);
            pod["containers"][0]["volumeMounts"] =
                json!([{"name": "offload", "mountPath": KEY_FOLDER, "readOnly": true}]);
            variables.push(
                json!({"name": "GOOGLE_APPLICATION_CREDENTIALS", "value": format!("{KEY_FOLDER}/key.json")}),
            );
        }
        Some(secret) => {
            pod["containers"][0]["envFrom"] = json!([{"secretRef": {"name": secret.name}}]);
            for (variable, key) in
                [("AWS_ACCESS_KEY_ID", "accesskey"), ("AWS_SECRET_ACCESS_KEY", "secretkey")]
            {
                let source = json!({"name": secret.name, "key": key, "optional": true});
                variables.push(json!({"name": variable, "valueFrom": {"secretKeyRef": source}}));
            }
        }
        None => {}
    }
    if let Some(env) = pod["containers"][0]["env"].as_array_mut() {
        env.extend(variables);
    }
}

/// Mounts the store's CA in a broker's pod.
pub(super) fn add_ca(spec: &ClusterSpec, pod: &mut Value) {
    let Some(ca) = spec.offload.as_ref().and_then(|offload| offload.ca.as_ref()) else { return };
    let item = json!({"key": ca.key.as_deref().unwrap_or(CA_KEY), "path": CA_KEY});
    push(&mut pod["volumes"], json!({"name": "offload-ca", "configMap": {"name": ca.name, "items": [item]}}));
    let mount = json!({"name": "offload-ca", "mountPath": CA_FOLDER, "readOnly": true});
    push(&mut pod["containers"][0]["volumeMounts"], mount);
}

/// Annotations of the brokers' ServiceAccount.
pub(super) fn identity(spec: &ClusterSpec) -> Option<&BTreeMap<String, String>> {
    Some(&credentials(spec)?.workload_identity.as_ref()?.annotations)
}

/// The label without which Azure's webhook gives a broker's pod no credentials.
pub(super) fn identity_label(spec: &ClusterSpec) -> Option<(String, String)> {
    let is_azure = spec.offload.as_ref()?.provider == Some(OffloadProvider::Azure);
    (is_azure && identity(spec).is_some())
        .then(|| ("azure.workload.identity/use".to_owned(), "true".to_owned()))
}

/// The rules with which brokers reach the bucket, once their egress is restricted.
pub(super) fn egress(spec: &ClusterSpec) -> Vec<Value> {
    let Some(offload) = &spec.offload else { return Vec::new() };
    let egress = offload.egress.clone().unwrap_or_default();
    let ports: BTreeSet<i32> = if egress.ports.is_empty() {
        [443, endpoint_port(offload)].into()
    } else {
        egress.ports.iter().copied().collect()
    };
    let mut bucket = json!({"ports": tcp(ports)});
    if !egress.cidrs.is_empty() {
        bucket["to"] = egress.cidrs.iter().map(|cidr| json!({"ipBlock": {"cidr": cidr}})).collect();
    }
    let mut rules = vec![bucket];
    if let Some((cidrs, ports)) = credential_service(spec) {
        let mut rule = json!({"ports": tcp(ports.iter().copied())});
        // Some network plugins never match the node's own addresses with an ipBlock, so the default names none.
        if !egress.cidrs.is_empty() || !egress.ports.is_empty() {
            rule["to"] = cidrs.iter().map(|cidr| json!({"ipBlock": {"cidr": cidr}})).collect();
        }
        rules.push(rule);
    }
    rules
}

pub(super) fn tcp(ports: impl IntoIterator<Item = i32>) -> Vec<Value> {
    ports.into_iter().map(|port| json!({"port": port, "protocol": "TCP"})).collect()
}

/// The addresses and ports of the service on the node that gives out credentials, if the brokers may use one.
fn credential_service(spec: &ClusterSpec) -> Option<(&'static [&'static str], &'static [i32])> {
    const INSTANCE: &str = "169.254.169.254/32";
    let (provider, source) = (spec.offload.as_ref()?.provider.unwrap_or_default(), credentials(spec)?);
    match provider {
        _ if source.secret_ref.is_some() => None,
        // GKE redirects the requests to its own server, and which address a policy sees depends on the dataplane.
        OffloadProvider::Gcs => Some((&[INSTANCE, "169.254.169.252/32"], &[80, 988, 8_080])),
        _ if source.instance_metadata => Some((&[INSTANCE], &[80])),
        OffloadProvider::S3 => Some((POD_IDENTITY_AGENT, &[80])),
        OffloadProvider::Azure => None,
    }
}

fn endpoint_port(offload: &Offload) -> i32 {
    let Some((scheme, rest)) = offload.endpoint.as_deref().and_then(|url| url.split_once("://")) else {
        return 443;
    };
    let authority = rest.split('/').next().unwrap_or_default();
    let port = authority.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    port.unwrap_or(if scheme == "http" { 80 } else { 443 })
}
