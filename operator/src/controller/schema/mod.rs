//! The controller of Schemas.
//!
//! ```text
//! reconcile   the order of the steps, the finalizer and the status
//! stored      the subject in the Cluster
//! sweep       claims on subjects whose object is gone
//! ```

mod reconcile;
mod stored;
mod sweep;

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, TryStreamExt};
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
use tidemill_crd::{Cluster, Schema, is_true};
use tidemill_runtime::Supervisor;

use super::{DENIED, PassError, cluster::scoped, complaints::Complaints, parent::Parents};
use crate::context::Context;

const KIND: &str = "schema";
/// Reconciles at once. Each makes a broker parse a definition.
const CONCURRENCY: u16 = 8;
/// Objects that wait for a reconcile because a related one has changed.
const NOTICES: usize = 10_000;

/// What a reconcile needs.
struct Shared {
    context: Arc<Context>,
    parents: Parents,
    schemas: Store<Schema>,
}

/// Runs until `supervisor` stops.
pub async fn run(context: Arc<Context>, supervisor: Supervisor) {
    // A change of a Cluster or a Schema must be in its store before the objects that depend on it are reconciled.
    let (clusters, writer) = reflector::store::<Cluster>();
    let changed = reflector(writer, watcher(scoped::<Cluster>(&context), watcher::Config::default()))
        .default_backoff()
        .touched_objects();
    let (schemas, writer) = reflector::store::<Schema>();
    let (mut notices, noticed) = futures::channel::mpsc::channel(NOTICES);
    let store = schemas.clone();
    let notify = move |event: &watcher::Event<Schema>| {
        let (watcher::Event::Apply(schema) | watcher::Event::Delete(schema)) = event else { return };
        for object in select(&store, &|other| depends_on(other, schema)) {
            if let Err(error) = notices.try_send(object) {
                tracing::debug!(%error, "a related Schema has to wait for its next periodic reconcile");
            }
        }
    };
    let applied = reflector(writer, watcher(scoped::<Schema>(&context), watcher::Config::default()))
        .inspect_ok(notify)
        .applied_objects();
    context.metrics.queues.watch(KIND, schemas.clone(), |s| s.status.as_ref()?.observed_generation);
    supervisor.spawn_until_stop("subject claims", sweep::run(context.clone(), clusters.clone()));
    let shared = Arc::new(Shared { context, parents: Parents(clusters), schemas: schemas.clone() });
    let token = supervisor.token().clone();
    let mut complaints = Complaints::new("schemas");
    Controller::for_stream(applied, schemas.clone())
        .with_config(Config::default().concurrency(CONCURRENCY))
        .watches_stream(changed, move |cluster| select(&schemas, &|schema| waits_for(schema, &cluster)))
        .reconcile_on(noticed)
        .graceful_shutdown_on(async move { token.cancelled().await })
        .run(reconcile::reconcile, failed, shared)
        .for_each(|result| {
            complaints.hear(result);
            std::future::ready(())
        })
        .await;
}

fn select(schemas: &Store<Schema>, is_wanted: &dyn Fn(&Schema) -> bool) -> Vec<ObjectRef<Schema>> {
    schemas.state().iter().filter(|s| is_wanted(s)).map(|s| ObjectRef::from_obj(&**s)).collect()
}

/// Whether `schema` follows the version of `changed`, or its deletion waits for it.
fn depends_on(schema: &Schema, changed: &Schema) -> bool {
    let refers =
        |from: &Schema, to: &Schema| from.schema_refs().any(|name| Some(name) == to.metadata.name.as_deref());
    schema.metadata.namespace == changed.metadata.namespace
        && (refers(schema, changed)
            || (schema.metadata.deletion_timestamp.is_some() && refers(changed, schema)))
}

fn belongs_to(schema: &Schema, cluster: &Cluster) -> bool {
    schema.cluster() == (cluster.metadata.namespace.as_deref(), &cluster.name_any())
}

/// A Ready Schema is affected only if its Cluster has been recreated or has lost its metadata.
fn waits_for(schema: &Schema, cluster: &Cluster) -> bool {
    belongs_to(schema, cluster)
        && (schema.metadata.deletion_timestamp.is_some()
            || cluster.status.as_ref().is_none_or(|status| status.cluster_id.is_none())
            || crate::plan::has_lost_metadata(cluster)
            || !schema.status.as_ref().is_some_and(|s| is_true(&s.conditions, "Ready")))
}

#[expect(clippy::needless_pass_by_value, reason = "the controller's signature")]
fn failed(schema: Arc<Schema>, error: &PassError, shared: Arc<Shared>) -> Action {
    tracing::warn!(schema = schema.name_any(), namespace = schema.namespace(), error = %error, "reconcile failed");
    if error.forbidden() {
        shared.context.metrics.forbidden.inc();
        return Action::requeue(DENIED);
    }
    Action::requeue(Duration::from_secs(5))
}
