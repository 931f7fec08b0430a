//! Listeners: the brokers' ports and flags, and the Services that expose them outside the Kubernetes cluster.

use serde_json::{Value, json};

use super::{Wishes, service::prefer_client_zone};
use crate::{
    ClusterSpec,
    cluster::{External, ExternalType, Listener, Protocol},
    names::{Names, PORT_GRPC, Role},
};

/// A port of the broker's container: its name and number.
type Port = (&'static str, i32);

const GRPC: Port = ("grpc", PORT_GRPC);
const SQS: Port = ("sqs", 9324);
const KAFKA: Port = ("kafka", 9092);
/// Clients on this port are given the brokers' external addresses.
const KAFKA_EXTERNAL: Port = ("kafka-external", 9094);
const AMQP: Port = ("amqp", 5672);
const AMQP_MANAGEMENT: Port = ("amqp-management", 15_672);
const SCHEMA_REGISTRY: Port = ("schema-registry", 8081);
/// Stands for a broker's ordinal in host names and annotations.
const ID: &str = "{id}";

/// The listeners of the spec, after a default one for gRPC if it has none: the operator is a gRPC client itself.
#[must_use]
pub fn listeners(spec: &ClusterSpec) -> Vec<Listener> {
    let default = Listener {
        name: GRPC.0.to_owned(),
        port: GRPC.1,
        protocol: None,
        external: None,
        auto_create_topics: None,
        management_port: None,
        tls: None,
    };
    let missing = spec.listeners.iter().all(|l| l.protocol() != Protocol::Grpc);
    missing.then_some(default).into_iter().chain(spec.listeners.iter().cloned()).collect()
}

/// A port of the client Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServicePort {
    /// Its name.
    pub name: String,
    /// Its number.
    pub port: i32,
    /// The name of the container port behind it.
    pub target: &'static str,
}

/// The ports of the client Service: that of each listener, followed by its management port.
#[must_use]
pub fn service_ports(spec: &ClusterSpec) -> Vec<ServicePort> {
    let mut ports = Vec::new();
    for listener in listeners(spec) {
        let (name, target) = (listener.name.clone(), target(&listener).0);
        ports.push(ServicePort { name, port: listener.port, target });
        if let Some(port) = listener.management_port {
            ports.push(ServicePort {
                name: format!("{}-management", listener.name),
                port,
                target: AMQP_MANAGEMENT.0,
            });
        }
    }
    ports
}

/// The container port behind a listener's port of the client Service.
fn target(listener: &Listener) -> Port {
    match listener.protocol() {
        Protocol::Grpc => GRPC,
        Protocol::Sqs => SQS,
        Protocol::Kafka => KAFKA,
        Protocol::Amqp => AMQP,
        Protocol::SchemaRegistry => SCHEMA_REGISTRY,
    }
}

/// The first listener with this protocol.
pub(super) fn first(spec: &ClusterSpec, protocol: Protocol) -> Option<&Listener> {
    spec.listeners.iter().find(|l| l.protocol() == protocol)
}

/// The Kafka listener that is exposed outside the Kubernetes cluster.
#[must_use]
pub fn external_kafka(spec: &ClusterSpec) -> Option<(&Listener, &External)> {
    spec.listeners
        .iter()
        .filter(|l| l.protocol() == Protocol::Kafka)
        .find_map(|l| Some((l, l.external.as_ref()?)))
}

/// The host names that the brokers give to external Kafka clients.
pub(super) fn advertised_hosts(spec: &ClusterSpec) -> Vec<String> {
    let mut hosts = Vec::new();
    // During an update, the operator adds the listeners that some brokers still have.
    for listener in spec.listeners.iter().filter(|l| l.protocol() == Protocol::Kafka) {
        let Some(External { advertised_host: Some(host), type_, .. }) = &listener.external else { continue };
        let bootstrap = (*type_ == ExternalType::ClusterIp).then_some(None);
        let brokers = (0..spec.brokers.replicas.max(1)).map(Some).chain(bootstrap);
        hosts.extend(brokers.map(|broker| with_id(host, broker)));
    }
    hosts
}

/// Fills in a broker's ordinal, or the word for any broker.
fn with_id(text: &str, broker: Option<i32>) -> String {
    text.replace(ID, &broker.map_or_else(|| "bootstrap".to_owned(), |id| id.to_string()))
}

/// The brokers' container ports besides gRPC and HTTP.
pub(super) fn ports(spec: &ClusterSpec) -> Vec<Port> {
    let sqs = first(spec, Protocol::Sqs).map(|_| SQS);
    let kafka = first(spec, Protocol::Kafka).map(|_| KAFKA);
    let amqp = first(spec, Protocol::Amqp).map(|_| AMQP);
    let management = spec.listeners.iter().find_map(|l| l.management_port).map(|_| AMQP_MANAGEMENT);
    let registry = first(spec, Protocol::SchemaRegistry).map(|_| SCHEMA_REGISTRY);
    [sqs, kafka, external_kafka(spec).map(|_| KAFKA_EXTERNAL), amqp, management, registry]
        .into_iter()
        .flatten()
        .collect()
}

/// Broker flags. They refer to the container's environment variables.
pub(super) fn args(spec: &ClusterSpec, names: &Names) -> Vec<String> {
    let mut args: Vec<String> =
        ports(spec).into_iter().map(|(name, port)| format!("--{name}-listen=0.0.0.0:{port}")).collect();
    if first(spec, Protocol::Kafka).is_some() {
        args.push(format!("--kafka-advertise={}:{}", names.host(Role::Broker, "$(POD_NAME)"), KAFKA.1));
    }
    if spec.listeners.iter().any(|l| l.auto_create_topics == Some(true)) {
        args.push("--kafka-auto-create-topics=true".to_owned());
    }
    args.extend(external_kafka(spec).and_then(|(listener, _)| advertise_flag(listener)));
    args
}

/// The flag with which brokers give their addresses to the clients of a Kafka listener, if that is external.
#[must_use]
pub fn advertise_flag(listener: &Listener) -> Option<String> {
    let external = listener.external.as_ref()?;
    let host = external.advertised_host.as_deref().unwrap_or("$(NODE_IP)").replace(ID, "$(POD_INDEX)");
    let shared = external.advertised_port.unwrap_or(listener.port);
    let port = match (external.type_, external.node_port) {
        (ExternalType::NodePort, Some(port)) => format!("{}+id", port + 1),
        (ExternalType::ClusterIp, _) if !host.contains("$(POD_INDEX)") => format!("{}+id", shared + 1),
        _ => shared.to_string(),
    };
    Some(format!("--kafka-external-advertise={host}:{port}"))
}

/// Adds the ports and variables of the listeners to a broker's container.
pub(super) fn add_to(spec: &ClusterSpec, container: &mut Value) {
    if let Some(list) = container["ports"].as_array_mut() {
        list.extend(
            ports(spec)
                .into_iter()
                .map(|(name, port)| json!({"name": name, "containerPort": port, "protocol": "TCP"})),
        );
    }
    if let (Some(env), Some(_)) = (container["env"].as_array_mut(), external_kafka(spec)) {
        for (name, path) in
            [("POD_INDEX", "metadata.labels['apps.kubernetes.io/pod-index']"), ("NODE_IP", "status.hostIP")]
        {
            env.push(
                json!({"name": name, "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": path}}}),
            );
        }
    }
}

/// For each external listener, one Service for any broker and, where clients need them, one for each broker.
pub(super) fn external_services(spec: &ClusterSpec, names: &Names, wishes: &Wishes) -> Vec<Value> {
    let mut services = Vec::new();
    for listener in &spec.listeners {
        let Some(external) = &listener.external else { continue };
        let mut any_broker = service(names, listener, external, None);
        prefer_client_zone(spec, wishes, &mut any_broker);
        services.push(any_broker);
        if listener.protocol() == Protocol::Kafka || external.per_broker == Some(true) {
            services
                .extend((0..spec.brokers.replicas).map(|id| service(names, listener, external, Some(id))));
        }
    }
    services
}

/// A TLSRoute for each Service of a listener that has a Gateway.
pub(super) fn routes(spec: &ClusterSpec, names: &Names) -> Vec<Value> {
    let Some((listener, External { gateway: Some(gateway), advertised_host: Some(host), .. })) =
        external_kafka(spec)
    else {
        return Vec::new();
    };
    let route = |broker: Option<i32>| {
        let name = service_name(names, listener, broker);
        json!({
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "TLSRoute",
            "metadata": {"name": name, "labels": names.labels(None, None)},
            "spec": {
                "parentRefs": [gateway],
                "hostnames": [with_id(host, broker).to_ascii_lowercase()],
                "rules": [{"backendRefs": [{"name": name, "port": listener.port}]}],
            },
        })
    };
    [None].into_iter().chain((0..spec.brokers.replicas).map(Some)).map(route).collect()
}

/// The name of an external listener's Service and route, for one broker or for any.
#[must_use]
pub fn service_name(names: &Names, listener: &Listener, broker: Option<i32>) -> String {
    let suffix = broker.map(|id| format!("-{id}")).unwrap_or_default();
    format!("{}-{}{suffix}", names.cluster, listener.name)
}

fn service(names: &Names, listener: &Listener, external: &External, broker: Option<i32>) -> Value {
    let target = if listener.protocol() == Protocol::Kafka { KAFKA_EXTERNAL } else { target(listener) };
    let mut port =
        json!({"name": listener.name, "port": listener.port, "targetPort": target.0, "protocol": "TCP"});
    if let Some(first) = external.node_port {
        port["nodePort"] = json!(first + broker.map_or(0, |id| 1 + id));
    }
    let name = service_name(names, listener, broker);
    let mut spec =
        json!({"type": external.type_, "selector": names.selector(Role::Broker, None), "ports": [port]});
    if let Some(id) = broker {
        spec["selector"]["statefulset.kubernetes.io/pod-name"] =
            json!(Names::pod(&names.set(Role::Broker, None), id));
        // A broker owns partitions before it is ready, and while it hands them over.
        spec["publishNotReadyAddresses"] = json!(true);
    }
    if !external.source_ranges.is_empty() {
        spec["loadBalancerSourceRanges"] = json!(external.source_ranges);
    }
    if let Some(class) = &external.load_balancer_class {
        spec["loadBalancerClass"] = json!(class);
    }
    let annotations: serde_json::Map<String, Value> = external
        .annotations
        .iter()
        .map(|(key, value)| (key.clone(), json!(with_id(value, broker))))
        .collect();
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name, "labels": names.labels(None, None), "annotations": annotations},
        "spec": spec,
    })
}
