//! Decides on which nodes a pod may run.

use serde_json::{Value, json};

use super::{Wishes, pod::Part, security::push};
use crate::{
    ClusterSpec, PodTemplate,
    cluster::Spread,
    names::{LABEL_SPREAD_EXEMPT, Names, Role},
};

const HOSTNAME: &str = "kubernetes.io/hostname";
const ARCHITECTURE: &str = "kubernetes.io/arch";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// Whether spreading is a rule for this role. It never is for brokers, which store nothing.
pub(super) fn is_required(spread: Option<Spread>, role: Role) -> bool {
    spread == Some(Spread::Required) && role != Role::Broker
}

/// Spreads the pods of a role across zones and nodes. The pod already has its template's affinity.
pub(super) fn spread(spec: &ClusterSpec, names: &Names, part: &Part<'_>, pod: &mut Value) {
    let placement = &spec.placement;
    let mut keys = vec![placement.topology_key.as_str(), HOSTNAME];
    // The API server refuses two constraints with one key.
    keys.dedup();
    for key in keys {
        let mut constraint = json!({
            "maxSkew": 1,
            "topologyKey": key,
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": {"matchLabels": names.selector(part.role, part.pool)},
        });
        let is_zone = key == placement.topology_key;
        let is_rule = is_zone && is_required(placement.zone_spread, part.role);
        if is_rule {
            constraint["whenUnsatisfiable"] = json!("DoNotSchedule");
            // Otherwise a zone that is down would count as empty, and keep pods from restarting in the others.
            constraint["nodeTaintsPolicy"] = json!("Honor");
            // The scheduler knows only the zones that have nodes now, and a volume keeps its pod where it first ran.
            if let Some(expected) = placement.min_zones {
                let listed = i32::try_from(part.zones.len()).ok().filter(|zones| *zones > 0);
                constraint["minDomains"] = json!(listed.map_or(expected, |listed| listed.min(expected)));
            }
        }
        // A bookie that is about to leave must not count either, so that its successor prefers the same zone.
        if is_rule || (is_zone && part.role == Role::Bookie) {
            constraint["labelSelector"]["matchExpressions"] =
                json!([{"key": LABEL_SPREAD_EXEMPT, "operator": "DoesNotExist"}]);
        }
        push(&mut pod["topologySpreadConstraints"], constraint);
    }
    if is_required(placement.node_spread, part.role) {
        // A ledger can use bookies of several pools, so the rule covers them all.
        let selector = json!({"matchLabels": names.selector(part.role, None)});
        let term = json!({"topologyKey": HOSTNAME, "labelSelector": selector});
        push(&mut pod["affinity"]["podAntiAffinity"][REQUIRED], term);
    }
    require_label(pod, &placement.topology_key, part.zones);
}

/// Keeps a pod on nodes that can run its image. A template that selects an architecture replaces the default.
pub(super) fn require_architecture(
    spec: &ClusterSpec,
    wishes: &Wishes,
    template: &PodTemplate,
    pod: &mut Value,
) {
    let is_selected = template.node_selector.contains_key(ARCHITECTURE)
        || pod["affinity"]["nodeAffinity"][REQUIRED].to_string().contains(ARCHITECTURE);
    let is_default = spec.architectures.is_empty() && spec.image.is_none() && !is_selected;
    require_label(
        pod,
        ARCHITECTURE,
        if is_default { &wishes.default_architectures } else { &spec.architectures },
    );
}

/// A node has to match only one term, so every term gets the requirement.
fn require_label(pod: &mut Value, key: &str, values: &[String]) {
    if values.is_empty() {
        return;
    }
    let terms = &mut pod["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"];
    if terms.as_array().is_none_or(Vec::is_empty) {
        *terms = json!([{}]);
    }
    for term in terms.as_array_mut().into_iter().flatten() {
        push(&mut term["matchExpressions"], json!({"key": key, "operator": "In", "values": values}));
    }
}
