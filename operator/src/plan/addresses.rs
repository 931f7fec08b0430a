//! Starts a further broker only when external Kafka clients can reach it.
//!
//! A broker takes over partitions within seconds, and its load balancer or route can take minutes. Those partitions would be
//! unavailable from outside meanwhile.

use serde_json::Value;
use tidemill_crd::cluster::{External, ExternalType};

use super::{Draft, Input, routes};
use crate::{names::Role, render};

/// Lowers the replicas of the brokers' StatefulSet to the first new broker that lacks its address.
pub(super) fn plan(input: &Input<'_>, children: &mut [Value], draft: &mut Draft) {
    let spec = &input.cluster.spec;
    let Some((listener, external)) = render::external_kafka(spec) else { return };
    let Some(set) = input.observed.sets.get(&input.names.set(Role::Broker, None)) else { return };
    let problem = |id: i32| problem(input, external, &render::service_name(input.names, listener, Some(id)));
    // If no broker has an address, waiting protects no client.
    if (0..set.replicas).all(|id| problem(id).is_some()) {
        return;
    }
    let Some((id, why)) = (set.replicas..spec.brokers.replicas).find_map(|id| Some((id, problem(id)?)))
    else {
        return;
    };
    for child in
        children.iter_mut().filter(|c| c["kind"] == "StatefulSet" && c["metadata"]["name"] == set.name)
    {
        child["spec"]["replicas"] = id.into();
    }
    draft.open("WaitingForAddress", format!("{}-{id} starts when clients can reach it: {why}", set.name));
}

/// Why the Service of this name is not reachable from outside.
fn problem(input: &Input<'_>, external: &External, name: &str) -> Option<String> {
    if external.gateway.is_some() {
        return routes::problem(input, name);
    }
    let service =
        input.observed.children.get(&("Service".to_owned(), name.to_owned())).unwrap_or(&Value::Null);
    let has_address = !service["status"]["loadBalancer"]["ingress"][0].is_null()
        && service["metadata"]["deletionTimestamp"].is_null();
    (external.type_ == ExternalType::LoadBalancer && !has_address)
        .then(|| format!("Service {name} has no load balancer yet"))
}
