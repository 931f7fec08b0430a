//! Announces the purge of a topic whose Topic was deleted.
//!
//! The operator cannot see Git. With `force: true`, Flux deletes an object whose change is invalid and then fails to create it, which
//! looks like any other deletion. So every purge is reported.

use std::{sync::Arc, time::Duration};

use kube::ResourceExt;
use tidemill_client::v1;
use tidemill_crd::{
    Cluster, Topic,
    plan::{Claim, Declares, claimant},
};

use super::Shared;
use crate::{
    context::Context,
    controller::jittered,
    pending_purges::{ClusterKey, Purge},
};

const INTERVAL: Duration = Duration::from_secs(60);
/// Topics in one response.
const PAGE: u32 = 1_000;

/// Keeps the metric up to date until it is dropped. It starts at once, so that a new leader does not interrupt the alert.
pub(super) async fn run(shared: Arc<Shared>) {
    let context = &*shared.context;
    loop {
        let clusters = shared.parents.serving();
        let keys: Vec<ClusterKey> =
            clusters.iter().map(|c| (c.namespace().unwrap_or_default(), c.name_any())).collect();
        context.metrics.pending_purges.retain(&keys);
        for (cluster, key) in clusters.iter().zip(keys) {
            match Box::pin(list(context, cluster)).await {
                Ok(purges) => context.metrics.pending_purges.set(key, purges),
                // The last result stays, and the Cluster's conditions report that it does not respond.
                Err(error) => tracing::debug!(cluster = key.1, error, "cannot list the deleted topics"),
            }
        }
        tokio::time::sleep(jittered(INTERVAL)).await;
    }
}

async fn list(context: &Context, cluster: &Cluster) -> Result<Vec<Purge>, String> {
    let link = context.connection(cluster).link;
    let control = link.control().await?;
    let watched = context.settings.namespace.as_deref();
    let (mut purges, mut after) = (Vec::new(), 0);
    loop {
        let request = v1::ListTopicsRequest { after, limit: PAGE, ..Default::default() };
        let page = control.list_topics(request).await.map_err(|error| link.unanswered(&error))?;
        purges.extend(page.topics.into_iter().filter_map(|topic| purge(topic, watched)));
        if page.next_after == 0 {
            return Ok(purges);
        }
        after = page.next_after;
    }
}

fn purge(topic: v1::TopicState, watched: Option<&str>) -> Option<Purge> {
    let tombstone = topic.tombstone?;
    let former = tombstone.former?;
    claimant(Topic::KIND, &Claim { uid: former.uid, owner: former.owner }, watched)?;
    Some((tombstone.purge_at_ms / 1_000, topic.name))
}

#[cfg(test)]
mod tests {
    use tidemill_crd::plan::manifest_uid;

    use super::*;

    #[test]
    fn only_the_purge_of_a_deleted_object_is_reported() {
        let deleted = |uid: String| {
            let former = Some(v1::TopicClaim { uid, owner: "Topic shop/orders".to_owned() });
            let tombstone = Some(v1::TopicTombstone { deleted_ms: 0, purge_at_ms: 7_500, former });
            v1::TopicState { name: "orders".to_owned(), tombstone, ..Default::default() }
        };
        assert_eq!(purge(deleted("1".to_owned()), None), Some((7, "orders".to_owned())));
        assert_eq!(purge(deleted("1".to_owned()), Some("other")), None);
        assert_eq!(purge(deleted(manifest_uid("shop", "orders")), None), None);
        assert_eq!(purge(v1::TopicState::default(), None), None);
    }
}
