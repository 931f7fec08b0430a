//! The Services, routes and NetworkPolicies among the manifests, which can let more clients reach a Cluster.

use std::collections::BTreeMap;

use serde_json::Value;
use tidemill_crd::{
    Cluster,
    names::{LABEL_CLUSTER, Names, Role},
};

use super::{
    finding::ObjectId,
    objects::Item,
    tree::{Tree, is_among, items},
};

/// The groups and kinds of the objects that are read, besides Services.
const KINDS: [(&str, &str); 2] = [
    ("networking.k8s.io", "NetworkPolicy Ingress"),
    ("gateway.networking.k8s.io", "GRPCRoute HTTPRoute TCPRoute TLSRoute"),
];

const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";
/// The labels that tell a Cluster's pods from others.
const POD_LABELS: [&str; 5] = [
    LABEL_CLUSTER,
    "app.kubernetes.io/instance",
    "app.kubernetes.io/name",
    "app.kubernetes.io/managed-by",
    POD_NAME,
];

type ById = BTreeMap<ObjectId, Value>;

/// Those objects before and after the change.
pub(super) struct Network {
    old: ById,
    new: ById,
}

/// Whether an object is of one of [`KINDS`], or a Service that selects the pods of a Cluster.
pub(super) fn is_relevant(value: &Value) -> bool {
    let has_label = |label: &&str| value["spec"]["selector"][label].is_string();
    is_among(value, &KINDS) || (is_among(value, &[("v1", "Service")]) && POD_LABELS.iter().any(has_label))
}

impl Network {
    /// `namespace` is for the manifests that do not set one.
    pub(super) fn of(base: &Tree, new: &Tree, namespace: &str) -> Self {
        let [old, new] = [base, new].map(|tree| {
            let mut objects = ById::new();
            for mut document in tree.related.iter().filter(|document| is_relevant(&document.value)).cloned() {
                document.set_default_namespace(namespace);
                objects.insert(document.id(), document.value);
            }
            objects
        });
        Self { old, new }
    }

    /// One line for each change that may let more clients reach the Cluster.
    pub(super) fn gained(&self, old: Option<&Item<Cluster>>, new: &Item<Cluster>) -> Vec<String> {
        let before = old.map(|old| entrances(&self.old, old)).unwrap_or_default();
        let mut ways = Vec::new();
        for (id, after) in entrances(&self.new, new) {
            // Annotations can decide whether a load balancer is public, and whom an Ingress admits.
            let is_same = |before: &Value| {
                before["spec"] == after["spec"]
                    && before["metadata"]["annotations"] == after["metadata"]["annotations"]
            };
            match before.get(id) {
                None => ways.push(format!("{id} begins to lead to it")),
                Some(before) if is_same(before) => {}
                Some(_) => ways.push(format!("{id}, which leads to it, changes")),
            }
        }
        for id in self.old.keys().filter(|id| id.kind == "NetworkPolicy" && !self.new.contains_key(id)) {
            if id.namespace == new.origin.id.namespace {
                ways.push(format!("{id} is removed, which may have restricted a proxy in front of it"));
            }
        }
        ways
    }
}

/// Whether a selector fits the pods of this Cluster in all of [`POD_LABELS`] that it has. The pods can have any other label.
fn may_select(selector: &Value, cluster: &str) -> bool {
    let fits = |label: &str, value: &str| match label {
        "app.kubernetes.io/name" => value == "tidemill",
        "app.kubernetes.io/managed-by" => value == "tidemill-operator",
        POD_NAME => {
            ["broker", "bookie", "meta"].iter().any(|role| value.starts_with(&format!("{cluster}-{role}-")))
        }
        _ => value == cluster,
    };
    POD_LABELS.iter().all(|label| selector[label].as_str().is_none_or(|value| fits(label, value)))
}

/// The objects through which clients outside Kubernetes reach a Cluster.
fn entrances<'a>(objects: &'a ById, cluster: &Item<Cluster>) -> BTreeMap<&'a ObjectId, &'a Value> {
    let ObjectId { namespace, name, .. } = &cluster.origin.id;
    let selects_it = |id: &ObjectId, service: &Value| {
        id.kind == "Service" && id.namespace == *namespace && may_select(&service["spec"]["selector"], name)
    };
    let is_its_service = |id: &ObjectId| {
        let is_declared = objects.get(id).is_some_and(|service| selects_it(id, service));
        is_declared || (id.namespace == *namespace && is_created_for(cluster, &id.name))
    };
    let is_entrance = |(id, object): &(&ObjectId, &Value)| {
        let spec = &object["spec"];
        if selects_it(id, object) {
            matches!(spec["type"].as_str(), Some("LoadBalancer" | "NodePort"))
                || !items(&spec["externalIPs"]).is_empty()
        } else {
            backends(spec, &id.namespace).iter().any(is_its_service)
        }
    };
    objects.iter().filter(is_entrance).collect()
}

/// Whether the operator gives one of the Cluster's Services for brokers this name.
fn is_created_for(cluster: &Item<Cluster>, service: &str) -> bool {
    // The domain is in no Service's name.
    let names = Names::new(&cluster.origin.id.namespace, &cluster.origin.id.name, "");
    let of_any_broker =
        service.rsplit_once('-').filter(|(_, ordinal)| ordinal.parse::<u32>().is_ok()).map(|(name, _)| name);
    let exposed = cluster.object.spec.listeners.iter().filter(|listener| listener.external.is_some());
    let mut external = exposed.map(|listener| tidemill_crd::render::service_name(&names, listener, None));
    service == names.client()
        || service == names.headless(Role::Broker)
        || external.any(|name| name == service || Some(name.as_str()) == of_any_broker)
}

/// The Services to which the spec of an Ingress or a route in `namespace` leads.
fn backends(spec: &Value, namespace: &str) -> Vec<ObjectId> {
    let mut references = vec![&spec["defaultBackend"]["service"]];
    for rule in items(&spec["rules"]) {
        references.extend(items(&rule["backendRefs"]));
        references.extend(items(&rule["http"]["paths"]).iter().map(|path| &path["backend"]["service"]));
    }
    references.retain(|reference| reference["name"].is_string());
    references.into_iter().map(|reference| ObjectId::referred("Service", reference, namespace)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn any_label_of_the_pods_can_select_them() {
        for (selector, expected) in [
            (json!({"app.kubernetes.io/instance": "demo"}), true),
            (json!({"app.kubernetes.io/name": "tidemill", "team": "shop"}), true),
            (json!({POD_NAME: "demo-broker-0"}), true),
            (json!({POD_NAME: "demo-web-0"}), false),
            (json!({"app.kubernetes.io/instance": "demo", "app.kubernetes.io/name": "web"}), false),
            (json!({"app": "web"}), false),
        ] {
            let service = json!({"apiVersion": "v1", "kind": "Service", "spec": {"selector": selector}});
            assert_eq!(is_relevant(&service) && may_select(&selector, "demo"), expected, "{selector}");
        }
    }
}
