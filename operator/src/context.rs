//! What all controllers share.

use std::{collections::HashMap, sync::Arc};

use kube::{
    Client, ResourceExt,
    runtime::events::{Recorder, Reporter},
};
use parking_lot::Mutex;
use tidemill_crd::Cluster;
use tidemill_runtime::{Supervisor, net::tls::RoleTls};
use tokio::sync::broadcast;

use crate::{
    certificates::State,
    controller::{group::GroupCalls, topic::Batches},
    link::Link,
    metrics::OperatorMetrics,
    names::Names,
    platform::Platform,
};

/// The quorum size and the client port that a connection was created for.
type MetasAndPort = (i32, i32);

/// Names of new exchanges or changed subjects that wait for a controller.
const ANNOUNCED_NAMES: usize = 1_024;

/// What the operator was told.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Image without its tag.
    pub repository: String,
    /// Tag of the image of a Cluster that names none.
    pub version: String,
    /// DNS domain of the Kubernetes cluster.
    pub domain: String,
    /// The namespace that is watched; `None` = all.
    pub namespace: Option<String>,
    /// The operator's own namespace, which holds the CA keys.
    pub own_namespace: String,
    /// The operator's image and the Kubernetes version.
    pub platform: Platform,
}

impl Settings {
    /// Image of a Cluster that names none.
    #[must_use]
    pub fn default_image(&self) -> String {
        format!("{}:{}", self.repository, self.version)
    }
}

/// Shared by all controllers.
pub struct Context {
    /// The API server.
    pub client: Client,
    /// What the operator was told.
    pub settings: Settings,
    /// Events.
    pub recorder: Recorder,
    /// Metrics.
    pub metrics: OperatorMetrics,
    /// The name of each exchange that this operator has created.
    pub(crate) new_exchanges: broadcast::Sender<String>,
    /// The name of each subject that this operator has changed or deleted.
    pub(crate) changed_subjects: broadcast::Sender<String>,
    /// Notified whenever a reconcile finds a volume that is tied to a node.
    pub(crate) uses_nodes: tokio::sync::Notify,
    supervisor: Supervisor,
    identity: String,
    links: Mutex<HashMap<String, (MetasAndPort, Connection)>>,
    /// How each Cluster with TLS is dialled, and the state of its CA from which that was made. Locked after `links`.
    dialers: Mutex<HashMap<String, (State, RoleTls)>>,
}

/// The connection to one Cluster.
#[derive(Clone, Debug)]
pub struct Connection {
    /// Its members and brokers.
    pub link: Arc<Link>,
    /// Its queues of topics.
    pub batches: Batches,
    /// Its calls for groups.
    pub groups: GroupCalls,
}

impl std::fmt::Debug for Context {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Context")
    }
}

impl Context {
    /// Nothing is connected yet.
    #[must_use]
    pub fn new(
        client: Client,
        settings: Settings,
        metrics: OperatorMetrics,
        supervisor: &Supervisor,
        identity: &str,
    ) -> Self {
        let reporter =
            Reporter { controller: "tidemill-operator".to_owned(), instance: Some(identity.to_owned()) };
        Self {
            recorder: Recorder::new(client.clone(), reporter),
            client,
            settings,
            metrics,
            new_exchanges: broadcast::Sender::new(ANNOUNCED_NAMES),
            changed_subjects: broadcast::Sender::new(ANNOUNCED_NAMES),
            uses_nodes: tokio::sync::Notify::new(),
            supervisor: supervisor.clone(),
            identity: identity.to_owned(),
            links: Mutex::default(),
            dialers: Mutex::default(),
        }
    }

    /// Names of the children of a Cluster.
    #[must_use]
    pub fn names(&self, namespace: &str, cluster: &str) -> Names {
        Names::new(namespace, cluster, &self.settings.domain)
    }

    /// The connection to a Cluster, kept by its uid; made anew when the quorum is to have another size or the client port changes.
    #[must_use]
    pub fn connection(&self, cluster: &Cluster) -> Connection {
        let metas = cluster.spec.meta.replicas;
        let port = crate::render::client_port(&cluster.spec);
        let uid = cluster.uid().unwrap_or_default();
        let mut links = self.links.lock();
        match links.get(&uid) {
            Some((of, connection)) if *of == (metas, port) => connection.clone(),
            _ => {
                let names = self.names(&cluster.namespace().unwrap_or_default(), &cluster.name_any());
                let tls = self.dialers.lock().get(&uid).map(|(_, tls)| tls.clone());
                let link = Link::new(&names, metas, port, &self.identity, tls.as_ref(), &self.supervisor);
                let link = Arc::new(link);
                let batches = Batches::start(link.clone(), &self.supervisor);
                let groups = GroupCalls::new(link.clone());
                let connection = Connection { link, batches, groups };
                links.insert(uid, ((metas, port), connection.clone()));
                connection
            }
        }
    }

    /// Sets the CA with which a Cluster is dialled, or plain text. A change replaces its connection.
    pub(crate) fn dial_with(&self, uid: &str, state: Option<&State>, now: u64) -> Result<(), String> {
        let mut links = self.links.lock();
        let mut dialers = self.dialers.lock();
        if dialers.get(uid).map(|(known, _)| known) == state {
            return Ok(());
        }
        match state {
            Some(state) => dialers.insert(uid.to_owned(), (state.clone(), state.dialers(now)?)),
            None => dialers.remove(uid),
        };
        links.remove(uid);
        Ok(())
    }

    /// Forgets the connection to a Cluster that is gone.
    pub fn forget(&self, uid: &str) {
        self.links.lock().remove(uid);
        self.dialers.lock().remove(uid);
    }
}
