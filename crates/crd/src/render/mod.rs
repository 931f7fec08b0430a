//! The children of a Cluster, as objects for server-side apply. Pure, and byte-identical for equal input: every map is
//! sorted, nothing is drawn or read from a clock.
//!
//! Partial objects are built by hand: what the operator does not care about is not named, so others may own it.

mod budget;
mod claims;
mod jobs;
mod listeners;
mod metadata;
mod mirror_sources;
mod offload;
mod origin;
mod pod;
#[cfg(any(test, not(feature = "kube")))]
mod pod_api;
mod pod_parts;
mod policy;
mod scheduling;
mod security;
mod service;
mod set;

use serde_json::{Value, json};

use crate::{
    Cluster, ClusterSpec,
    cluster::{BookiePool, Protocol},
    names::{Names, Role},
    stage::{Protection, Stage},
};

pub use claims::{CLAIM, claim_annotations, claim_name, claim_of};
pub use jobs::{ExportSource, FROM_BUCKET, Jobs, NO_BACKUP};
pub use listeners::{ServicePort, advertise_flag, external_kafka, listeners, service_name, service_ports};
pub use metadata::{ANNOTATION_COMMON_METADATA, MetadataPatch, add_to_certificate};
pub use mirror_sources::{ROLE_ANNOTATION, source_port};
pub(crate) use pod::RESERVED;
pub use pod::SINGLE_REPLICA;
#[cfg(feature = "kube")]
pub use pod_parts::prune_affinity;
pub use security::{ca_config, certificate_hosts, public_certificate, public_secret};

/// What decides the children besides the spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wishes {
    /// Image of all pods.
    pub image: String,
    /// Pods of the quorum.
    pub metas: i32,
    /// Pools with their pods, also those that are being removed.
    pub pools: Vec<(BookiePool, i32)>,
    /// Whether a bookie may be evicted now (rule 12).
    pub bookies_evictable: bool,
    /// TLS and authentication of all pods.
    pub protection: Protection,
    /// The architectures of the nodes if the spec names neither them nor an image. Empty allows all.
    pub default_architectures: Vec<String>,
    /// Whether Services accept `PreferSameZone`.
    pub has_same_zone: bool,
    /// The namespace in which the operator runs.
    pub operator_namespace: String,
}

/// Why a Cluster cannot be rendered: the field and what is allowed. Checked by the CRD too (rule 13).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {why}")]
pub struct RenderError {
    /// Path in the spec.
    pub field: String,
    /// What is allowed.
    pub why: String,
}

/// All children in the order in which they are applied.
///
/// # Errors
/// [`RenderError`].
pub fn children(cluster: &Cluster, names: &Names, wishes: &Wishes) -> Result<Vec<Value>, RenderError> {
    let spec = &cluster.spec;
    let mut out = Vec::new();
    for role in Role::ALL {
        out.push(account(spec, names, role));
        out.push(service::headless(names, role));
        out.push(policy::network(spec, names, wishes, role));
    }
    out.push(service::client(spec, names, wishes));
    out.extend(listeners::external_services(spec, names, wishes));
    out.extend(listeners::routes(spec, names));
    if wishes.protection.internal != Stage::Off {
        out.iter_mut().filter(|child| child["kind"] == "Service").for_each(service::mark_opaque);
    }
    out.push(client_config(spec, names, wishes.protection));
    out.push(set::meta(spec, names, wishes)?);
    for (pool, replicas) in &wishes.pools {
        out.push(set::bookies(spec, pool, *replicas, names, wishes)?);
    }
    out.push(set::brokers(spec, names, wishes)?);
    out.extend(budget::budgets(spec, names, wishes));
    let owner = owner(cluster);
    for child in &mut out {
        spec.common_metadata.add_to(&mut child["metadata"]);
        if let Some(metadata) = child.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.insert("namespace".to_owned(), json!(names.namespace));
            metadata.insert("ownerReferences".to_owned(), json!([owner]));
        }
    }
    Ok(out)
}

/// Controller reference to the Cluster.
fn owner(cluster: &Cluster) -> Value {
    json!({
        "apiVersion": format!("{}/{}", crate::GROUP, crate::VERSION),
        "kind": "Cluster",
        "name": cluster.metadata.name,
        "uid": cluster.metadata.uid,
        "controller": true,
        "blockOwnerDeletion": true,
    })
}

/// An account for each role. Only brokers that authenticate clients get its token.
fn account(spec: &ClusterSpec, names: &Names, role: Role) -> Value {
    let mut account = json!({
        "apiVersion": "v1",
        "kind": "ServiceAccount",
        "metadata": {"name": names.headless(role), "labels": names.labels(Some(role), None)},
        "automountServiceAccountToken": false,
    });
    if let Some(annotations) = mirror_sources::identity(spec).filter(|_| role == Role::Broker) {
        account["metadata"]["annotations"] = json!(annotations);
    }
    account
}

/// The first gRPC port of the client Service.
#[must_use]
pub fn client_port(spec: &ClusterSpec) -> i32 {
    listeners::first(spec, Protocol::Grpc).map_or(crate::names::PORT_GRPC, |listener| listener.port)
}

/// What a client needs, for `envFrom`.
fn client_config(spec: &ClusterSpec, names: &Names, protection: Protection) -> Value {
    let host = names.client_host();
    let scheme = if protection.auth == Stage::Required { "https" } else { "http" };
    let mut data = json!({"TIDEMILL_SERVER": format!("{scheme}://{host}:{}", client_port(spec))});
    if let Some(sqs) = listeners::first(spec, Protocol::Sqs) {
        // SDKs have a variable for each service, and send a service's requests to Amazon without it.
        for variable in ["AWS_ENDPOINT_URL_SQS", "AWS_ENDPOINT_URL_SNS"] {
            data[variable] = json!(format!("{scheme}://{host}:{}", sqs.port));
        }
    }
    if let Some(kafka) = listeners::first(spec, Protocol::Kafka) {
        data["KAFKA_BOOTSTRAP_SERVERS"] = json!(format!("{host}:{}", kafka.port));
    }
    if let Some(registry) = listeners::first(spec, Protocol::SchemaRegistry) {
        data["SCHEMA_REGISTRY_URL"] = json!(format!("{scheme}://{host}:{}", registry.port));
    }
    if let Some(amqp) = listeners::first(spec, Protocol::Amqp) {
        let scheme = if protection.auth == Stage::Required { "amqps" } else { "amqp" };
        data["AMQP_URL"] = json!(format!("{scheme}://{host}:{}", amqp.port));
    }
    if let Some(port) = spec.listeners.iter().find_map(|listener| listener.management_port) {
        data["AMQP_MANAGEMENT_URL"] = json!(format!("{scheme}://{host}:{port}"));
    }
    json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": format!("{}-client", names.cluster), "labels": names.labels(None, None)},
        "data": data,
    })
}
