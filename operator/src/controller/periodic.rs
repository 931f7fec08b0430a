//! Repeats a sweep for the claims of deleted objects on every Cluster.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use kube::{ResourceExt, runtime::reflector::Store};
use tidemill_crd::Cluster;

use super::jittered;
use crate::context::Context;

const INTERVAL: Duration = Duration::from_secs(120);

/// Sweeps one Cluster.
pub(super) type Sweep = for<'a> fn(&'a Context, &'a Cluster) -> BoxFuture<'a, Result<(), String>>;

/// Sweeps each Cluster that has a quorum and is not being deleted, until the future is dropped. A sweep that fails is logged
/// with the message `failure`.
pub(super) async fn run(
    context: Arc<Context>,
    clusters: Store<Cluster>,
    failure: &'static str,
    sweep: Sweep,
) {
    loop {
        tokio::time::sleep(jittered(INTERVAL)).await;
        for cluster in clusters.state() {
            let has_quorum = cluster.status.as_ref().is_some_and(|s| s.cluster_id.is_some());
            if has_quorum
                && cluster.metadata.deletion_timestamp.is_none()
                && let Err(error) = sweep(&context, &cluster).await
            {
                let (namespace, cluster) = (cluster.namespace(), cluster.name_any());
                tracing::warn!(cluster, namespace, error, "{failure}");
            }
        }
    }
}
