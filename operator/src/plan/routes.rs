//! Reports whether the Gateway has accepted the brokers' TLSRoutes. Internal clients work without them, so Ready is not affected.

use serde_json::Value;
use tidemill_crd::{ClusterSpec, ConditionChange};

use super::{
    Draft, Input,
    optional::{condition_of, live},
};
use crate::observe::TLS_ROUTE;

pub(super) const CONDITION: &str = "RoutesAccepted";

pub(super) fn are_wanted(spec: &ClusterSpec) -> bool {
    spec.listeners
        .iter()
        .filter_map(|listener| listener.external.as_ref())
        .any(|external| external.gateway.is_some())
}

pub(super) fn plan(input: &Input<'_>, children: &mut Vec<Value>, draft: &mut Draft) {
    if !are_wanted(&input.cluster.spec) {
        if live(input, TLS_ROUTE).next().is_none() {
            draft.conditions.push(ConditionChange::absent(CONDITION));
        }
        return;
    }
    if input.observed.lacks_routes {
        children.retain(|child| child["kind"] != TLS_ROUTE.kind);
        let why = "the API server has no TLSRoute of gateway.networking.k8s.io/v1: install Gateway API 1.5 or later";
        draft.conditions.push(ConditionChange::new(CONDITION, false, "GatewayApiMissing", why));
        return;
    }
    let mut wanted = children.iter().filter(|child| child["kind"] == TLS_ROUTE.kind);
    let problem = wanted.find_map(|route| problem(input, route["metadata"]["name"].as_str()?));
    draft.polls |= problem.is_some();
    draft.conditions.push(match problem {
        Some(why) => ConditionChange::new(CONDITION, false, "RouteNotAccepted", why),
        None => ConditionChange::new(CONDITION, true, "Accepted", "the Gateway has accepted all routes"),
    });
}

/// Why the Gateway does not serve the route of this name.
pub(super) fn problem(input: &Input<'_>, name: &str) -> Option<String> {
    let route =
        input.observed.children.get(&(TLS_ROUTE.kind.to_owned(), name.to_owned())).unwrap_or(&Value::Null);
    let parents = route["status"]["parents"].as_array().into_iter().flatten();
    let mut conditions = parents.filter_map(|parent| condition_of(parent, "Accepted"));
    match conditions.find(|condition| condition["observedGeneration"] == route["metadata"]["generation"]) {
        Some(condition) if condition["status"] == "True" => None,
        Some(condition) => {
            Some(format!("the Gateway refuses TLSRoute {name} with the reason {}", condition["reason"]))
        }
        None => Some(format!(
            "no Gateway has processed TLSRoute {name}: check the Gateway's name and its controller"
        )),
    }
}
