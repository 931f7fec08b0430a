//! Finds the volumes that are tied to one node, and the state of their nodes.

use std::collections::BTreeMap;

use futures::{FutureExt, StreamExt, TryStreamExt};
use kube::{
    Api, Client,
    api::{DynamicObject, ListParams},
};
use serde_json::Value;

use super::{Kind, Known, Observed};
use crate::names::Role;

/// Nodes are read without their type, because only a few fields matter.
pub(crate) const NODE: Kind = Kind { group: "", version: "v1", kind: "Node", plural: "nodes" };
const VOLUME: Kind = Kind { group: "", version: "v1", kind: "PersistentVolume", plural: "persistentvolumes" };
/// Claims that are looked up concurrently.
const CONCURRENCY: usize = 8;
/// With this taint, an administrator states that a node is powered off.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// Karpenter and the Cluster Autoscaler set these taints instead of cordoning a node.
const REMOVAL_TAINTS: [&str; 3] =
    ["karpenter.sh/disrupted", "karpenter.sh/disruption", "ToBeDeletedByClusterAutoscaler"];
/// How labels that identify one node end, as in `kubernetes.io/hostname`, `topology.topolvm.io/node` and `openebs.io/nodeid`.
const NODE_LABELS: [&str; 4] = ["hostname", "node", "nodename", "nodeid"];

/// The nodes of a Cluster's volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodesView {
    /// The volumes that are tied to one node, by claim.
    pub local: BTreeMap<String, LocalVolume>,
    /// Whether a bookie whose volume can move to another node runs on a cordoned one.
    pub movable_is_cordoned: bool,
}

/// A volume that only one node can use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalVolume {
    /// That node, as the volume names it.
    pub node: String,
    /// Its state.
    pub state: NodeState,
}

/// Whether a node stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// It exists. It may be unreachable, which does not mean that its disks are lost.
    Present,
    /// It is cordoned, tainted for removal, or being deleted.
    Cordoned,
    /// It does not exist, or is marked as out of service.
    Gone,
}

/// How a volume names its node.
#[derive(Debug, PartialEq, Eq)]
struct NodeRef {
    /// The label that has the value; `None` for the node's name.
    label: Option<String>,
    value: String,
}

/// Reads the volume and the node of each bound claim. The inner error means that the operator lacks the permission.
///
/// # Errors
/// Any other error of the API server.
pub async fn observe_nodes(client: &Client, observed: &Observed) -> Result<Known<NodesView>, kube::Error> {
    let mut lookups = Vec::new();
    for claim in observed.claims.values().filter(|claim| claim.bound) {
        let Some(volume) = claim.volume.as_deref() else { continue };
        let runs_on = observed.pods.get(claim.pod()).and_then(|pod| pod.node.as_deref());
        lookups.push(
            async move { Ok::<_, kube::Error>((claim, locate(client, volume, runs_on).await?)) }.boxed(),
        );
    }
    let found: Result<Vec<_>, kube::Error> =
        futures::stream::iter(lookups).buffered(CONCURRENCY).try_collect().boxed().await;
    let found = match found {
        Err(kube::Error::Api(status)) if status.code == 403 => return Ok(Err(status.message.clone())),
        other => other?,
    };
    let mut view = NodesView::default();
    for (claim, (node, state)) in found {
        match node {
            Some(node) => drop(view.local.insert(claim.name.clone(), LocalVolume { node, state })),
            None => {
                view.movable_is_cordoned |= claim.role == Some(Role::Bookie) && state == NodeState::Cordoned;
            }
        }
    }
    Ok(Ok(view))
}

/// Returns the node to which a volume is tied, if any, and the state of that node or of the one on which its pod runs.
async fn locate(
    client: &Client,
    volume: &str,
    runs_on: Option<&str>,
) -> Result<(Option<String>, NodeState), kube::Error> {
    let volumes: Api<DynamicObject> = Api::all_with(client.clone(), &VOLUME.resource());
    let nodes: Api<DynamicObject> = Api::all_with(client.clone(), &NODE.resource());
    let tied = volumes.get_opt(volume).await?.and_then(|volume| node_of(&volume.data["spec"]));
    let node = match (runs_on, &tied) {
        (Some(name), _) => nodes.get_opt(name).await?,
        (None, Some(NodeRef { label: None, value })) => nodes.get_opt(value).await?,
        (None, Some(NodeRef { label: Some(label), value })) => {
            nodes.list(&ListParams::default().labels(&format!("{label}={value}"))).await?.items.pop()
        }
        (None, None) => return Ok((None, NodeState::Present)),
    };
    Ok((tied.map(|tied| tied.value), node.as_ref().map_or(NodeState::Gone, state_of)))
}

/// The only node that a PersistentVolume allows. A volume that is tied to a zone has none, even while that zone has no nodes.
fn node_of(spec: &Value) -> Option<NodeRef> {
    let terms = spec["nodeAffinity"]["required"]["nodeSelectorTerms"].as_array()?;
    let [term] = terms.as_slice() else { return None };
    let mut requirements = ["matchFields", "matchExpressions"]
        .into_iter()
        .filter_map(|list| term[list].as_array())
        .flatten()
        .filter(|requirement| requirement["operator"] == "In");
    requirements.find_map(|requirement| {
        let key = requirement["key"].as_str()?;
        let [value] = requirement["values"].as_array()?.as_slice() else { return None };
        let value = value.as_str()?.to_owned();
        if key == "metadata.name" {
            return Some(NodeRef { label: None, value });
        }
        let last = key.rsplit('/').next()?.to_ascii_lowercase();
        NODE_LABELS.contains(&last.as_str()).then(|| NodeRef { label: Some(key.to_owned()), value })
    })
}

fn state_of(node: &DynamicObject) -> NodeState {
    let spec = &node.data["spec"];
    let has_taint =
        |key: &str| spec["taints"].as_array().is_some_and(|all| all.iter().any(|t| t["key"] == key));
    if has_taint(OUT_OF_SERVICE) {
        NodeState::Gone
    } else if spec["unschedulable"] == true
        || node.metadata.deletion_timestamp.is_some()
        || REMOVAL_TAINTS.into_iter().any(has_taint)
    {
        NodeState::Cordoned
    } else {
        NodeState::Present
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn term(list: &str, key: &str, values: &[&str]) -> Value {
        json!({list: [{"key": key, "operator": "In", "values": values}]})
    }

    fn tied(terms: &[Value]) -> Option<(Option<String>, String)> {
        let found = node_of(&json!({"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}));
        found.map(|node| (node.label, node.value))
    }

    #[test]
    fn only_a_volume_that_allows_one_node_is_local() {
        for key in ["kubernetes.io/hostname", "topology.topolvm.io/node", "openebs.io/nodename"] {
            let found = tied(&[term("matchExpressions", key, &["n1"])]);
            assert_eq!(found, Some((Some(key.to_owned()), "n1".to_owned())));
        }
        assert_eq!(tied(&[term("matchFields", "metadata.name", &["n1"])]), Some((None, "n1".to_owned())));

        let host = |values| term("matchExpressions", "kubernetes.io/hostname", values);
        assert_eq!(tied(&[host(&["n1", "n2"][..])]), None);
        assert_eq!(tied(&[host(&["n1"][..]), host(&["n2"][..])]), None);
        assert_eq!(tied(&[term("matchExpressions", "topology.kubernetes.io/zone", &["a"])]), None);
        assert_eq!(node_of(&json!({})), None);
    }

    #[test]
    fn an_unreachable_node_is_not_gone() {
        let state =
            |spec: Value| state_of(&DynamicObject::new("n1", &NODE.resource()).data(json!({"spec": spec})));
        let tainted = |key: &str| state(json!({"taints": [{"key": key}]}));
        assert_eq!(state(json!({})), NodeState::Present);
        assert_eq!(tainted("node.kubernetes.io/unreachable"), NodeState::Present);
        assert_eq!(state(json!({"unschedulable": true})), NodeState::Cordoned);
        assert_eq!(tainted("karpenter.sh/disrupted"), NodeState::Cordoned);
        assert_eq!(tainted(OUT_OF_SERVICE), NodeState::Gone);
    }
}
