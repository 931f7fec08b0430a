//! Repeats a sweep for the claims of deleted objects on every Cluster.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use kube::{
    Api, Resource, ResourceExt,
    api::{ApiResource, DynamicObject, ListParams},
};
use tidemill_crd::Cluster;

use super::{
    driver::{Kind, Shared},
    jittered,
};
use crate::context::Context;

/// The time between two sweeps that only release claims.
pub(super) const INTERVAL: Duration = Duration::from_secs(120);
/// Objects in one response of the API server.
const PAGE: u32 = 1_000;

/// Sweeps one Cluster.
pub(super) type Sweep<K> = for<'a> fn(&'a Shared<K>, &'a Cluster) -> BoxFuture<'a, Result<(), String>>;

/// Sweeps each Cluster that has a quorum and is not being deleted, until the future is dropped. A sweep that fails is logged
/// with the message `failure`.
pub(super) async fn run<K: Kind>(
    shared: Arc<Shared<K>>,
    interval: Duration,
    failure: &'static str,
    sweep: Sweep<K>,
) {
    shared.listed().await;
    loop {
        tokio::time::sleep(jittered(interval)).await;
        for cluster in shared.parents.serving() {
            if let Err(error) = sweep(&shared, &cluster).await {
                let (namespace, cluster) = (cluster.namespace(), cluster.name_any());
                tracing::warn!(cluster, namespace, error, "{failure}");
            }
        }
    }
}

/// The UIDs of all watched objects of a kind, from a complete listing.
pub(super) fn uids<K: Resource<DynamicType = ()>>(
    context: &Context,
) -> BoxFuture<'static, Result<HashSet<String>, String>> {
    let kind = ApiResource::erase::<K>(&());
    Box::pin(list_uids(match &context.settings.namespace {
        Some(namespace) => Api::namespaced_with(context.client.clone(), namespace, &kind),
        None => Api::all_with(context.client.clone(), &kind),
    }))
}

async fn list_uids(api: Api<DynamicObject>) -> Result<HashSet<String>, String> {
    let mut uids = HashSet::new();
    let mut params = ListParams::default().limit(PAGE);
    loop {
        let page = api.list_metadata(&params).await.map_err(|error| error.to_string())?;
        uids.extend(page.items.into_iter().filter_map(|object| object.metadata.uid));
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => params = params.continue_token(&token),
            None => return Ok(uids),
        }
    }
}
