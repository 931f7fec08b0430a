//! Finds the volumes that are tied to one node, and the state of their nodes.

use std::collections::BTreeMap;

use futures::{FutureExt, StreamExt, TryStreamExt};
use kube::{
    Api, Client,
    api::{DynamicObject, ListParams},
};
use serde_json::Value;

use super::{ClaimView, Kind, Known, Observed, node_marks};
use crate::names::Role;

/// Nodes are read without their type, because only a few fields matter.
pub(crate) const NODE: Kind = Kind { group: "", version: "v1", kind: "Node", plural: "nodes" };
const VOLUME: Kind = Kind { group: "", version: "v1", kind: "PersistentVolume", plural: "persistentvolumes" };
/// Claims that are looked up concurrently.
const CONCURRENCY: usize = 8;
/// How labels that identify one node end, as in `kubernetes.io/hostname`, `topology.topolvm.io/node` and `openebs.io/nodeid`.
const NODE_LABELS: [&str; 4] = ["hostname", "node", "nodename", "nodeid"];

/// The nodes of a Cluster's volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodesView {
    /// The volumes that are tied to one node, by claim.
    pub local: BTreeMap<String, LocalVolume>,
    /// Whether a bookie runs on a cordoned node and needs no drain, because its volume can move or the node will return.
    pub awaits_eviction: bool,
}

/// A volume that only one node can use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalVolume {
    /// That node, as the volume names it.
    pub node: String,
    /// Its state.
    pub state: NodeState,
    /// Whether a cordon or a taint would keep a new pod from the volume.
    pub is_closed: bool,
}

/// Whether a node stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// It exists. It may be unreachable or cordoned for a reboot, which does not mean that its disks are lost.
    Present,
    /// It is cordoned or tainted for removal, or is being deleted.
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

/// Reads the volume and the node of each bound claim. The inner error means that the operator lacks the permission. `marks` is
/// `spec.nodeReplacement.removalMarks`.
///
/// # Errors
/// Any other error of the API server.
pub async fn observe_nodes(
    client: &Client,
    observed: &Observed,
    marks: Option<&[String]>,
) -> Result<Known<NodesView>, kube::Error> {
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
    for (claim, (tied, node)) in found {
        let is_closed =
            node.as_ref().is_some_and(|node| node_marks::is_closed(node, tolerations(observed, claim)));
        let state =
            node.as_ref().map_or(NodeState::Gone, |node| node_marks::state_of(node, marks, is_closed));
        let is_cordoned = node.as_ref().is_some_and(node_marks::is_cordoned);
        let needs_no_drain = match state {
            NodeState::Present => is_cordoned,
            NodeState::Cordoned => tied.is_none(),
            NodeState::Gone => false,
        };
        let is_scheduled = observed.pods.get(claim.pod()).is_some_and(|pod| pod.scheduled);
        view.awaits_eviction |= claim.role == Some(Role::Bookie) && is_scheduled && needs_no_drain;
        if let Some(node) = tied {
            view.local.insert(claim.name.clone(), LocalVolume { node, state, is_closed });
        }
    }
    Ok(Ok(view))
}

/// The tolerations that the claim's next pod will have.
fn tolerations<'a>(observed: &'a Observed, claim: &ClaimView) -> &'a [Value] {
    let name = claim.pod().rsplit_once('-').map_or("", |(set, _)| set);
    let set = observed.children.get(&("StatefulSet".to_owned(), name.to_owned()));
    set.and_then(|set| set["spec"]["template"]["spec"]["tolerations"].as_array()).map_or(&[], Vec::as_slice)
}

/// Returns the name of the node to which a volume is tied, if any, and that node or the one on which its pod runs, if it exists.
async fn locate(
    client: &Client,
    volume: &str,
    runs_on: Option<&str>,
) -> Result<(Option<String>, Option<DynamicObject>), kube::Error> {
    let volumes: Api<DynamicObject> = Api::all_with(client.clone(), &VOLUME.resource());
    let nodes: Api<DynamicObject> = Api::all_with(client.clone(), &NODE.resource());
    let tied = volumes.get_opt(volume).await?.and_then(|volume| node_of(&volume.data["spec"]));
    let node = match (runs_on, &tied) {
        (Some(name), _) => nodes.get_opt(name).await?,
        (None, Some(NodeRef { label: None, value })) => nodes.get_opt(value).await?,
        (None, Some(NodeRef { label: Some(label), value })) => {
            nodes.list(&ListParams::default().labels(&format!("{label}={value}"))).await?.items.pop()
        }
        (None, None) => None,
    };
    Ok((tied.map(|tied| tied.value), node))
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
}
