//! Finds the clients outside Kubernetes that can no longer reach a listener, and those that newly can.

use tidemill_crd::{
    ClusterSpec,
    cluster::{External, ExternalType, Listener, Protocol},
};

use super::{
    finding::{Effect, Findings, Origin},
    ranges,
};

/// Each exposed listener of `before`, with the listener of that name in `after` if it is exposed too.
fn pairs<'a>(before: &'a ClusterSpec, after: &'a ClusterSpec) -> Vec<(Exposed<'a>, Option<Exposed<'a>>)> {
    let kept = |name: &str| after.listeners.iter().find(|kept| kept.name == name).and_then(Exposed::of);
    before.listeners.iter().filter_map(Exposed::of).map(|old| (old, kept(&old.listener.name))).collect()
}

#[derive(Clone, Copy)]
struct Exposed<'a> {
    listener: &'a Listener,
    external: &'a External,
}

impl<'a> Exposed<'a> {
    fn of(listener: &'a Listener) -> Option<Self> {
        Some(Self { listener, external: listener.external.as_ref()? })
    }

    fn has_broker_services(self) -> bool {
        self.listener.protocol() == Protocol::Kafka || self.external.per_broker == Some(true)
    }

    fn advertised_port(self) -> i32 {
        self.external.advertised_port.unwrap_or(self.listener.port)
    }
}

/// The clients that lose their way to a listener.
pub(super) fn lost(before: &ClusterSpec, after: &ClusterSpec) -> Vec<String> {
    let mut lost = Vec::new();
    for (old, new) in pairs(before, after) {
        let ways = new.map_or_else(|| vec!["outside Kubernetes".to_owned()], |new| closed_ways(old, new));
        lost.extend(ways.iter().map(|way| format!("clients of the listener {} {way}", old.listener.name)));
    }
    lost
}

fn closed_ways(old: Exposed<'_>, new: Exposed<'_>) -> Vec<String> {
    let (before, after) = (old.external, new.external);
    let keeps_type = before.type_ == after.type_;
    let mut ways = Vec::new();
    match before.type_ {
        ExternalType::LoadBalancer if keeps_type => {
            let shut_out = ranges::lost(&before.source_ranges, &after.source_ranges);
            ways.extend(
                shut_out
                    .iter()
                    .map(|range| format!("from {range}, unless the new sourceRanges have their address")),
            );
        }
        ExternalType::LoadBalancer => ways.push("that use its load balancer".to_owned()),
        ExternalType::NodePort if keeps_type && before.node_port == after.node_port => {}
        ExternalType::NodePort => ways.push("that use its present node ports".to_owned()),
        // A Service of any type has an address inside Kubernetes, so a proxy in front of it keeps working.
        ExternalType::ClusterIp => {}
    }
    if let Some(gateway) = before.gateway.as_ref().filter(|_| before.gateway != after.gateway) {
        ways.push(format!("that use its present routes at the Gateway {}", gateway.name));
    }
    if old.has_broker_services() && !new.has_broker_services() {
        ways.push("that use the Service of one broker".to_owned());
    }
    if let Some(host) =
        before.advertised_host.as_ref().filter(|_| before.advertised_host != after.advertised_host)
    {
        ways.push(format!("that can reach brokers only as {host}"));
    }
    if before.advertised_port != after.advertised_port && old.advertised_port() != new.advertised_port() {
        ways.push(format!("that can reach brokers only at the advertised port {}", old.advertised_port()));
    }
    ways
}

/// One line for each way to a listener that is new or may be wider. `before` is `None` if all of them count.
pub(super) fn gained(before: Option<&ClusterSpec>, after: &ClusterSpec) -> Vec<String> {
    let mut gained = Vec::new();
    for new in after.listeners.iter().filter_map(Exposed::of) {
        let name = &new.listener.name;
        let old = before.and_then(|before| before.listeners.iter().find(|old| old.name == *name));
        let ways = match old.and_then(Exposed::of) {
            None => vec![format!("is exposed with the type {:?}", new.external.type_)],
            Some(old) => {
                let keeps_common_annotations = before.is_some_and(|before| {
                    before.common_metadata.annotations == after.common_metadata.annotations
                });
                wider_ways(old, new, keeps_common_annotations)
            }
        };
        gained.extend(ways.iter().map(|way| format!("the listener {name} {way}")));
    }
    gained
}

fn wider_ways(old: Exposed<'_>, new: Exposed<'_>, keeps_common_annotations: bool) -> Vec<String> {
    let (before, after) = (old.external, new.external);
    let mut ways = Vec::new();
    match after.type_ {
        ExternalType::ClusterIp => {}
        kind if kind != before.type_ => ways.push(format!("gets the type {kind:?}")),
        ExternalType::NodePort => {}
        ExternalType::LoadBalancer => {
            let admitted = ranges::lost(&after.source_ranges, &before.source_ranges);
            ways.extend(admitted.iter().map(|range| format!("accepts more addresses of {range}")));
            if before.annotations != after.annotations
                || before.load_balancer_class != after.load_balancer_class
                || !keeps_common_annotations
            {
                ways.push(
                    "gets other annotations or another class, which can make its load balancer public"
                        .to_owned(),
                );
            }
        }
    }
    if let Some(gateway) = &after.gateway
        && (before.gateway != after.gateway || before.advertised_host != after.advertised_host)
    {
        ways.push(format!("gets new routes at the Gateway {}", gateway.name));
    }
    if new.has_broker_services() && !old.has_broker_services() {
        ways.push("gets a Service for each broker".to_owned());
    }
    ways
}

/// Warns about the changes of a Service whose effect depends on the platform.
pub(super) fn report_services(
    origin: &Origin,
    before: &ClusterSpec,
    after: &ClusterSpec,
    findings: &mut Findings,
) {
    for (old, new) in pairs(before, after) {
        let Some(new) = new.filter(|new| new.external.type_ == old.external.type_) else { continue };
        if old.external.annotations != new.external.annotations
            || old.external.load_balancer_class != new.external.load_balancer_class
        {
            let message = format!(
                "the annotations or the class of the Services of listener {} change, which can replace or restrict \
                 their load balancers",
                old.listener.name
            );
            findings.add(origin, Effect::ClientsStop, message);
        }
    }
}
