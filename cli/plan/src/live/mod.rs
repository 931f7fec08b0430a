//! Compares the manifests with a live cluster, and adds what only that cluster knows to the findings. It sends only requests
//! that read, so `describe` grants are enough.
//!
//! ```text
//! connection                 decides whether a cluster is asked, and which
//! state                      lists its topics and queues
//! topics, groups, clusters   run the operator's planners against them
//! counts                     counts the records that each change deletes
//! observation                merges the result into the findings
//! ```
//!
//! A loss that the manifests alone show is never withdrawn, because a topic that is empty now can have records at the merge.

mod clusters;
mod connection;
mod counts;
mod groups;
mod growth;
mod observation;
mod policies;
mod state;
mod topics;

use std::collections::BTreeSet;

use tidemill_cli_common::{
    connect,
    error::{CliError, Exit},
    output,
};
use tidemill_client::Client;
use tidemill_crd::{Cluster, plan::Declares};

pub use self::connection::Connection;
pub(super) use self::connection::LiveArgs;
use self::{observation::Observations, state::State};
use super::{
    finding::{Effect, Findings, Level, ObjectId},
    manifests::Manifests,
    objects::{Change, Item},
};

/// What a finding about the comparison itself names in place of a file.
const SOURCE: &str = "the live cluster";

/// The manifests, and the live cluster that one of their Clusters stands for.
struct Comparison<'a> {
    manifests: &'a Manifests<'a>,
    client: Client,
    cluster: ObjectId,
    state: State,
    /// These objects stay as they are, whatever the cluster has.
    refused: BTreeSet<ObjectId>,
}

impl Comparison<'_> {
    fn includes(&self, object: &impl Declares) -> bool {
        object.cluster_key() == (self.cluster.namespace.as_str(), self.cluster.name.as_str())
    }

    /// The Cluster in the base and in the new manifests.
    fn clusters(&self) -> [Option<&Item<Cluster>>; 2] {
        let change = &self.manifests.clusters.0;
        [change.old.get(&self.cluster), change.new.get(&self.cluster)]
    }

    /// Whether the operator applies a new object to this cluster. A pause only delays a change.
    fn applies<K: Declares>(&self, new: &Item<K>, change: &Change<K>) -> bool {
        let is_unchanged = || change.old.get(&new.origin.id).is_some_and(|old| old.spec == new.spec);
        let is_dormant = new.spec["paused"] == true && is_unchanged();
        self.includes(&new.object) && !is_dormant && !self.refused.contains(&new.origin.id)
    }
}

/// Adds the result of the comparison, or the reason why there is none.
pub(super) fn compare(connection: &Connection, manifests: &Manifests<'_>, findings: &mut Findings) {
    let result = match choose_cluster(connection, manifests) {
        Ok(Some(cluster)) => connect::run_without_client(
            &connection.global,
            Box::pin(ask(connection, manifests, cluster, findings)),
        ),
        Ok(None) => Ok(()),
        Err(error) => Err(error),
    };
    if let Err(error) = result {
        let is_required = connection.is_explicit || error.exit == Exit::Interrupted;
        let effect = if is_required { Effect::Invalid } else { Effect::NotChecked };
        let message = format!("the manifests were not compared with it: {}: {}", error.what, error.why);
        let offline = "--offline plans without a cluster".to_owned();
        findings.add_for_file(SOURCE, effect, message).detail(error.help.into_iter().chain([offline]));
    }
}

/// The Cluster that the connection leads to. `None` if no object can be compared.
fn choose_cluster(connection: &Connection, manifests: &Manifests<'_>) -> Result<Option<ObjectId>, CliError> {
    let Manifests { clusters, topics, groups, .. } = manifests;
    let mut keys: BTreeSet<_> = topics.objects().map(Declares::cluster_key).collect();
    keys.extend(groups.objects().map(Declares::cluster_key));
    let declared = clusters.0.old.keys().chain(clusters.0.new.keys());
    keys.extend(declared.map(|id| (id.namespace.as_str(), id.name.as_str())));
    let names: Vec<String> = keys.iter().map(|(namespace, name)| format!("{namespace}/{name}")).collect();
    let index = match &connection.cluster {
        None if names.len() <= 1 => Some(0),
        given => names.iter().position(|name| Some(name) == given.as_ref()),
    };
    let Some(index) = index else {
        let why = format!("expected the Cluster that the connection leads to, one of: {}", names.join(", "));
        return Err(CliError::usage("--cluster", why));
    };
    Ok(keys.into_iter().nth(index).map(|(namespace, name)| ObjectId::new("Cluster", namespace, name)))
}

async fn ask(
    connection: &Connection,
    manifests: &Manifests<'_>,
    cluster: ObjectId,
    findings: &mut Findings,
) -> Result<(), CliError> {
    let client = connection.open().await?;
    let state = State::read(&client).await?;
    let refused = findings.all.iter().filter(|finding| finding.level == Level::Refused);
    let refused = refused.filter_map(|finding| finding.object.clone()).collect();
    let comparison = Comparison { manifests, client, cluster, state, refused };
    let mut seen = Observations::default();
    topics::compare(&comparison, &mut seen);
    clusters::compare(&comparison, &mut seen);
    // A variable or the current context may lead to another environment, which must not vouch for this Cluster.
    if connection.is_explicit && comparison.state.authenticates {
        seen.known.insert(comparison.cluster.clone());
    }
    Box::pin(groups::compare(&comparison, &mut seen)).await?;
    Box::pin(growth::compare(&comparison, &mut seen)).await;
    Box::pin(policies::compare(&comparison, &mut seen)).await?;
    Box::pin(counts::fill(&comparison.client, connection.global.timeout, &mut seen.all)).await;
    if topics::is_foreign(&comparison) {
        seen.known.clear();
        let message = "it has none of the topics that the base declares; check that it is the right one";
        findings.add_for_file(SOURCE, Effect::NotChecked, message);
    }
    seen.merge(findings);
    if !comparison.state.is_complete() {
        let message = "you may not describe all of its topics and groups, so some were not compared";
        findings
            .add_for_file(SOURCE, Effect::NotChecked, message)
            .detail(["The grant describe:cluster is enough."]);
    }
    if !connection.global.quiet {
        let servers = connection.global.server.join(", ");
        output::note(&format!("note: {} was compared with the cluster at {servers}", comparison.cluster));
    }
    Ok(())
}
