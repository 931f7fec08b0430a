//! Keeps the addresses that brokers advertise to external Kafka clients reachable until the brokers have restarted (rule 11).
//!
//! The spec has only the latest listener, so the clients' ConfigMap records those that brokers still have.

use serde_json::{Value, json};
use tidemill_crd::{Cluster, cluster::Listener};

use super::Input;
use crate::{
    names::Role,
    observe::TLS_ROUTE,
    render::{self, RenderError, Wishes, advertise_flag},
};

const ANNOTATION: &str = "tidemill.dev/advertised-listeners";
/// Each change in the middle of an update adds one.
const MAX_FORMER: usize = 3;

/// The external Kafka listeners in use.
pub(super) struct Advertised {
    /// The Cluster with the listener of the brokers' template.
    pub(super) cluster: Cluster,
    /// Listeners that brokers with an older template may have.
    former: Vec<Listener>,
}

impl Advertised {
    /// `held` names the StatefulSets that keep their template.
    pub(super) fn of(input: &Input<'_>, held: &[String]) -> Self {
        let Some((desired, _)) = render::external_kafka(&input.cluster.spec) else {
            return Self { cluster: input.cluster.clone(), former: Vec::new() };
        };
        let mut former = recorded(input);
        let is_held = held.contains(&input.names.set(Role::Broker, None)) && !is_in_template(input, desired);
        let kept = former.iter().find(|listener| is_held && is_in_template(input, listener));
        let cluster = kept.and_then(|kept| with_listener(input.cluster, kept));
        let cluster = cluster.unwrap_or_else(|| input.cluster.clone());
        if let Some((current, _)) = render::external_kafka(&cluster.spec) {
            let is_done = is_in_template(input, current) && are_brokers_updated(input);
            former.retain(|listener| !is_done && advertise_flag(listener) != advertise_flag(current));
        }
        former.truncate(MAX_FORMER);
        Self { cluster, former }
    }

    /// Gives the Services and routes among `children` the addresses in use, and records their listeners.
    pub(super) fn apply(
        &self,
        input: &Input<'_>,
        wishes: &Wishes,
        children: &mut Vec<Value>,
    ) -> Result<(), RenderError> {
        let Some((current, _)) = render::external_kafka(&self.cluster.spec) else { return Ok(()) };
        if self.cluster.spec.listeners != input.cluster.spec.listeners {
            let is_address = |child: &Value| child["kind"] == "Service" || child["kind"] == TLS_ROUTE.kind;
            let kept = render::children(&self.cluster, input.names, wishes)?;
            children.retain(|child| !is_address(child));
            children.splice(0..0, kept.into_iter().filter(is_address));
        }
        for cluster in self.former.iter().filter_map(|listener| with_listener(&self.cluster, listener)) {
            add_hostnames(&render::children(&cluster, input.names, wishes)?, children);
        }
        let (name, all) =
            (config_map(input), json!([current].into_iter().chain(&self.former).collect::<Vec<_>>()));
        for child in children.iter_mut().filter(|c| c["kind"] == "ConfigMap" && c["metadata"]["name"] == name)
        {
            child["metadata"]["annotations"][ANNOTATION] = all.to_string().into();
        }
        Ok(())
    }
}

/// The Cluster for whose host names certificates are issued. It also has the listeners that the spec has replaced.
#[must_use]
pub fn certified(input: &Input<'_>) -> Cluster {
    let mut cluster = input.cluster.clone();
    if let Some((desired, _)) = render::external_kafka(&input.cluster.spec) {
        let is_replaced = |listener: &Listener| advertise_flag(listener) != advertise_flag(desired);
        cluster.spec.listeners.extend(recorded(input).into_iter().filter(is_replaced));
    }
    cluster
}

fn config_map(input: &Input<'_>) -> String {
    format!("{}-client", input.names.cluster)
}

/// A record that somebody has damaged counts as none, and is written again.
fn recorded(input: &Input<'_>) -> Vec<Listener> {
    let live = input.observed.children.get(&("ConfigMap".to_owned(), config_map(input)));
    let text = live.and_then(|live| live["metadata"]["annotations"][ANNOTATION].as_str());
    text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// The Cluster with `former` as its external Kafka listener, unless another listener has taken its name or port.
fn with_listener(cluster: &Cluster, former: &Listener) -> Option<Cluster> {
    let (desired, external) = render::external_kafka(&cluster.spec)?;
    let mut others = cluster.spec.listeners.iter().filter(|other| other.name != desired.name);
    if others.any(|other| other.name == former.name || other.port == former.port) {
        return None;
    }
    let mut kept = former.clone();
    // Who may connect does not depend on the brokers, and a restriction must not wait.
    if let Some(kept) = kept.external.as_mut().filter(|kept| kept.type_ == external.type_) {
        kept.source_ranges.clone_from(&external.source_ranges);
    }
    let mut changed = cluster.clone();
    *changed.spec.listeners.iter_mut().find(|listener| listener.name == desired.name)? = kept;
    Some(changed)
}

fn is_in_template(input: &Input<'_>, listener: &Listener) -> bool {
    let set = input.observed.children.get(&("StatefulSet".to_owned(), input.names.set(Role::Broker, None)));
    let args = set.and_then(|set| set["spec"]["template"]["spec"]["containers"][0]["args"].as_array());
    args.zip(advertise_flag(listener)).is_some_and(|(args, flag)| args.contains(&flag.into()))
}

fn are_brokers_updated(input: &Input<'_>) -> bool {
    let mut pods = input.observed.pods.values().filter(|pod| pod.role == Some(Role::Broker));
    let set = input.observed.sets.get(&input.names.set(Role::Broker, None));
    set.is_some_and(|set| set.settled && pods.all(|pod| pod.revision == set.update_revision))
}

/// Adds the host name of each route in `former` to the route of the same name.
fn add_hostnames(former: &[Value], children: &mut [Value]) {
    for route in children.iter_mut().filter(|child| child["kind"] == TLS_ROUTE.kind) {
        let old = former.iter().find(|old| {
            old["kind"] == TLS_ROUTE.kind && old["metadata"]["name"] == route["metadata"]["name"]
        });
        if let Some(host) = old.map(|old| &old["spec"]["hostnames"][0])
            && let Some(hosts) = route["spec"]["hostnames"].as_array_mut()
            && !hosts.contains(host)
        {
            hosts.push(host.clone());
        }
    }
}
