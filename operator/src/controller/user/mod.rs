//! The controller of Users.
//!
//! ```text
//! reconcile   the order of the steps, the finalizer and the status
//! stored      the user in the Cluster
//! credential  the generated credential and its Secret
//! password    the chosen password and its Secret
//! trust       the ConfigMap with the Cluster's CA certificates
//! sweep       stored users whose User is gone
//! ```

mod credential;
mod password;
mod reconcile;
mod routes;
mod stored;
mod sweep;
mod trust;

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    ResourceExt,
    runtime::{
        Controller, WatchStreamExt,
        controller::{Action, Config},
        reflector,
        reflector::{ObjectRef, Store},
        watcher,
    },
};
use parking_lot::Mutex;
use tidemill_crd::{Cluster, User, Verdict, is_true};
use tidemill_runtime::Supervisor;
use tokio::time::Instant;

use super::{DENIED, PassError, cluster::scoped, complaints::Complaints, parent::Parents};
use crate::{context::Context, names::LABEL_CLUSTER, secrets};

const KIND: &str = "user";
/// Reconciles at once.
const CONCURRENCY: u16 = 64;
/// Label of the Secrets and ConfigMaps that belong to a User.
const LABEL_CHILD: &str = "tidemill.dev/user-child";

/// What a reconcile needs.
struct Shared {
    context: Arc<Context>,
    parents: Parents,
    users: Store<User>,
    /// Since when the Cluster of a User has not responded, by the User's uid.
    unavailable_since: Mutex<HashMap<String, Instant>>,
}

/// Why a step did not finish.
enum Failure {
    /// The status reports it.
    Condition(Verdict),
    /// A request to the API server failed.
    Api(PassError),
}

impl From<Verdict> for Failure {
    fn from(verdict: Verdict) -> Self {
        Self::Condition(verdict)
    }
}

impl From<PassError> for Failure {
    fn from(error: PassError) -> Self {
        error.denied().map_or(Self::Api(error), Self::Condition)
    }
}

/// Runs until `supervisor` stops.
pub async fn run(context: Arc<Context>, supervisor: Supervisor) {
    // A change of a Cluster must be in this store before its Users are reconciled.
    let (clusters, writer) = reflector::store::<Cluster>();
    let changed = reflector(writer, watcher(scoped::<Cluster>(&context), watcher::Config::default()))
        .default_backoff()
        .touched_objects();
    let controller = Controller::new(scoped::<User>(&context), watcher::Config::default());
    let (users, ca_users) = (controller.store(), controller.store());
    context.metrics.queues.watch(KIND, users.clone(), |u| u.status.as_ref()?.observed_generation);
    let config_maps = scoped::<ConfigMap>(&context);
    let shared = Arc::new(Shared {
        context,
        parents: Parents(clusters),
        users: users.clone(),
        unavailable_since: Mutex::default(),
    });
    let token = supervisor.token().clone();
    let mut complaints = Complaints::new("users");
    let generations = Mutex::new(Generations::new());
    let sweeping = sweep::run(shared.clone());
    let reconciling = controller
        .with_config(Config::default().concurrency(CONCURRENCY))
        .watches_stream(changed, move |cluster| affected(&users, &cluster, &mut generations.lock()))
        .owns(config_maps.clone(), watcher::Config::default().labels(LABEL_CHILD))
        .watches(config_maps, watcher::Config::default().labels(LABEL_CLUSTER), move |map| {
            let cluster =
                map.labels().get(LABEL_CLUSTER).filter(|c| secrets::ca_config_map(c) == map.name_any());
            let namespace = map.namespace().unwrap_or_default();
            cluster.map(|name| users_of(&ca_users, &namespace, name, |_| true)).unwrap_or_default()
        })
        .graceful_shutdown_on(async move { token.cancelled().await })
        .run(reconcile::reconcile, failed, shared)
        .for_each(|result| {
            complaints.hear(result);
            std::future::ready(())
        });
    tokio::select! {
        () = Box::pin(reconciling) => {}
        () = Box::pin(sweeping) => {}
    }
}

/// The uid and the generation of each Cluster at its last event, by namespace and name.
type Generations = HashMap<(String, String), (Option<String>, Option<i64>)>;

/// A new spec can change the access of all Users of a Cluster. A new status matters only to those that are waiting.
fn affected(users: &Store<User>, cluster: &Cluster, generations: &mut Generations) -> Vec<ObjectRef<User>> {
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let current = (cluster.uid(), cluster.metadata.generation);
    let is_new = generations.insert((namespace.clone(), name.clone()), current.clone()) != Some(current);
    users_of(users, &namespace, &name, |user| {
        is_new
            || user.metadata.deletion_timestamp.is_some()
            || !user.status.as_ref().is_some_and(|s| is_true(&s.conditions, "Ready"))
    })
}

fn users_of(
    users: &Store<User>,
    namespace: &str,
    cluster: &str,
    filter: impl Fn(&User) -> bool,
) -> Vec<ObjectRef<User>> {
    let belongs =
        |user: &User| user.spec.cluster_ref.name == cluster && user.cluster_namespace() == namespace;
    users.state().iter().filter(|u| belongs(u) && filter(u)).map(|u| ObjectRef::from_obj(&**u)).collect()
}

#[expect(clippy::needless_pass_by_value, reason = "the controller's signature")]
fn failed(user: Arc<User>, error: &PassError, shared: Arc<Shared>) -> Action {
    tracing::warn!(user = user.name_any(), namespace = user.namespace(), error = %error, "reconcile failed");
    if error.forbidden() {
        shared.context.metrics.forbidden.inc();
        return Action::requeue(DENIED);
    }
    Action::requeue(Duration::from_secs(5))
}
