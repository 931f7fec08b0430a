//! Services.

use serde_json::{Value, json};

use super::{Wishes, listeners};
use crate::{
    ClusterSpec,
    names::{Names, PORT_GRPC, PORT_HTTP, Role},
};

/// Names of pods in DNS, also of those that are not ready (rule 20).
pub(super) fn headless(names: &Names, role: Role) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": names.headless(role), "labels": names.labels(Some(role), None)},
        "spec": {
            "clusterIP": "None",
            "publishNotReadyAddresses": true,
            "selector": names.selector(role, None),
            "ports": [
                {"name": "grpc", "port": PORT_GRPC, "targetPort": "grpc", "protocol": "TCP"},
                {"name": "http", "port": PORT_HTTP, "targetPort": "http", "protocol": "TCP"},
            ],
        },
    })
}

/// Where clients connect first.
pub(super) fn client(spec: &ClusterSpec, names: &Names, wishes: &Wishes) -> Value {
    let ports: Vec<Value> = listeners::service_ports(spec)
        .iter()
        .map(|p| json!({"name": p.name, "port": p.port, "targetPort": p.target, "protocol": "TCP"}))
        .collect();
    let mut service = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": names.client(), "labels": names.labels(None, None)},
        "spec": {"type": "ClusterIP", "selector": names.selector(Role::Broker, None), "ports": ports},
    });
    prefer_client_zone(spec, wishes, &mut service);
    service
}

/// For a Service that reaches any broker. A client either only bootstraps there, or has that broker forward its requests to the
/// owners. Either way a local broker never adds a hop between zones.
///
/// `PreferClose` is the deprecated name of `PreferSameZone`, which older versions of Kubernetes reject.
pub(super) fn prefer_client_zone(spec: &ClusterSpec, wishes: &Wishes, service: &mut Value) {
    if spec.placement.prefer_client_zone != Some(false) {
        service["spec"]["trafficDistribution"] =
            json!(if wishes.has_same_zone { "PreferSameZone" } else { "PreferClose" });
    }
}

/// Tells a service mesh to pass the bytes of every port through. Istio expects plain text on a port that is named `grpc` or `http`,
/// unless `appProtocol` says otherwise. The value is not `tls`, because a port may serve plain text too.
pub(super) fn mark_opaque(service: &mut Value) {
    for port in service["spec"]["ports"].as_array_mut().into_iter().flatten() {
        port["appProtocol"] = json!("tcp");
    }
}
