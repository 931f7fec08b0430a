//! What a node's cordon, taints, labels and annotations mean for the pods whose volumes are tied to it.

use kube::{ResourceExt, api::DynamicObject};
use serde_json::{Value, json};

use super::NodeState;

/// With this taint, an administrator states that a node is powered off.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// The taint that stands for a cordon. Kubernetes adds it only after a moment.
const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";
/// Karpenter and the Cluster Autoscaler set these taints instead of cordoning a node.
const REMOVAL_TAINTS: [&str; 3] =
    ["karpenter.sh/disrupted", "karpenter.sh/disruption", "ToBeDeletedByClusterAutoscaler"];

fn taints(node: &DynamicObject) -> &[Value] {
    node.data["spec"]["taints"].as_array().map_or(&[], Vec::as_slice)
}

/// A field that Kubernetes leaves out if it is empty.
fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_default()
}

pub(super) fn is_cordoned(node: &DynamicObject) -> bool {
    node.data["spec"]["unschedulable"] == true
}

/// Whether the scheduler would keep a new pod with these tolerations off the node.
pub(super) fn is_closed(node: &DynamicObject, tolerations: &[Value]) -> bool {
    let cordon = is_cordoned(node).then(|| json!({"key": UNSCHEDULABLE, "effect": "NoSchedule"}));
    taints(node).iter().chain(&cordon).any(|taint| {
        taint["effect"] != "PreferNoSchedule"
            && !tolerations.iter().any(|toleration| tolerates(toleration, taint))
    })
}

fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let fits = |field: &str| ["", text(taint, field)].contains(&text(toleration, field));
    fits("key")
        && fits("effect")
        && (toleration["operator"] == "Exists" || text(toleration, "value") == text(taint, "value"))
}

/// Without `marks`, every cordon means removal. A mark counts only while the node `is_closed`, because the bookie that replaces the
/// drained one could otherwise start on the same node, again and again.
pub(super) fn state_of(node: &DynamicObject, marks: Option<&[String]>, is_closed: bool) -> NodeState {
    let has_taint = |key: &str| taints(node).iter().any(|taint| taint["key"] == key);
    let is_marked = match marks {
        Some(marks) => is_closed && marks.iter().any(|mark| has_mark(node, mark)),
        None => is_cordoned(node),
    };
    if has_taint(OUT_OF_SERVICE) {
        NodeState::Gone
    } else if is_marked
        || node.metadata.deletion_timestamp.is_some()
        || REMOVAL_TAINTS.into_iter().any(has_taint)
    {
        NodeState::Cordoned
    } else {
        NodeState::Present
    }
}

/// Whether a taint, a label or an annotation matches `KEY` or `KEY=VALUE`.
fn has_mark(node: &DynamicObject, mark: &str) -> bool {
    let (key, wanted) = mark.split_once('=').map_or((mark, None), |(key, value)| (key, Some(value)));
    let of_taints = taints(node).iter().filter(|taint| taint["key"] == key).map(|taint| text(taint, "value"));
    let of_metadata = [node.labels().get(key), node.annotations().get(key)];
    of_taints
        .chain(of_metadata.into_iter().flatten().map(String::as_str))
        .any(|value| wanted.is_none_or(|wanted| wanted == value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::NODE;

    fn node(spec: &Value) -> DynamicObject {
        DynamicObject::new("n1", &NODE.resource()).data(json!({"spec": spec}))
    }

    fn tainted(key: &str) -> DynamicObject {
        node(&json!({"taints": [{"key": key, "value": "yes", "effect": "NoSchedule"}]}))
    }

    fn state(node: &DynamicObject, marks: Option<&[String]>) -> NodeState {
        state_of(node, marks, is_closed(node, &[]))
    }

    #[test]
    fn an_unreachable_node_is_not_gone() {
        assert_eq!(state(&node(&json!({})), None), NodeState::Present);
        assert_eq!(state(&tainted("node.kubernetes.io/unreachable"), None), NodeState::Present);
        assert_eq!(state(&node(&json!({"unschedulable": true})), None), NodeState::Cordoned);
        assert_eq!(state(&tainted("karpenter.sh/disrupted"), None), NodeState::Cordoned);
        assert_eq!(state(&tainted(OUT_OF_SERVICE), None), NodeState::Gone);
    }

    #[test]
    fn with_marks_a_cordon_alone_is_no_removal() {
        let marks = ["example.com/retire".to_owned(), "operation=drain".to_owned()];
        let marked = |node: &DynamicObject| state(node, Some(marks.as_slice()));
        let mut cordoned = node(&json!({"unschedulable": true}));
        assert_eq!(marked(&cordoned), NodeState::Present);
        cordoned.labels_mut().insert("operation".to_owned(), "reboot".to_owned());
        assert_eq!(marked(&cordoned), NodeState::Present);
        cordoned.annotations_mut().insert("operation".to_owned(), "drain".to_owned());
        assert_eq!(marked(&cordoned), NodeState::Cordoned);
        assert_eq!(marked(&tainted("example.com/retire")), NodeState::Cordoned);
        assert_eq!(marked(&tainted("karpenter.sh/disrupted")), NodeState::Cordoned);

        let mut open = node(&json!({}));
        open.labels_mut().insert("operation".to_owned(), "drain".to_owned());
        assert_eq!(marked(&open), NodeState::Present, "the next bookie could start there");
    }

    #[test]
    fn only_a_taint_that_is_not_tolerated_closes_a_node() {
        let dedicated = tainted("dedicated");
        assert!(is_closed(&dedicated, &[]));
        assert!(is_closed(&dedicated, &[json!({"key": "dedicated", "value": "no"})]));
        assert!(is_closed(&dedicated, &[json!({"operator": "Exists", "effect": "NoExecute"})]));
        assert!(!is_closed(&dedicated, &[json!({"key": "dedicated", "operator": "Equal", "value": "yes"})]));
        assert!(!is_closed(&node(&json!({"unschedulable": true})), &[json!({"operator": "Exists"})]));
        assert!(!is_closed(&node(&json!({"taints": [{"key": "a", "effect": "PreferNoSchedule"}]})), &[]));
    }
}
