//! The quorum's change feed: a topic that somebody else changed gets a pass at once.

use std::{collections::HashMap, sync::Arc, time::Duration};

use kube::{ResourceExt, runtime::reflector::ObjectRef};
use tidemill_client::{
    Control,
    v1::{self, topic_event::Event},
};
use tidemill_crd::{Cluster, plan::Declares};
use tokio::task::JoinHandle;

use super::{Shared, owners};
use crate::controller::driver::Kind;

/// Between two looks for Clusters without a feed.
const LOOK: Duration = Duration::from_secs(5);

/// One feed per Cluster that serves.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut feeds: HashMap<String, JoinHandle<()>> = HashMap::new();
    loop {
        let serving: HashMap<String, Arc<Cluster>> =
            shared.parents.serving().into_iter().filter_map(|c| Some((c.uid()?, c))).collect();
        feeds.retain(|uid, feed| {
            let keep = serving.contains_key(uid) && !feed.is_finished();
            if !keep {
                feed.abort();
            }
            keep
        });
        for (uid, cluster) in &serving {
            if !feeds.contains_key(uid) {
                let follow = follow(shared.clone(), cluster.clone());
                feeds.insert(uid.clone(), tokio::spawn(follow));
            }
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Follows until it breaks.
async fn follow(shared: Arc<Shared>, cluster: Arc<Cluster>) {
    let Ok(control) = shared.context.connection(&cluster).link.control().await else { return };
    let key = ObjectRef::new(&cluster.name_any()).within(&cluster.namespace().unwrap_or_default());
    tokio::select! {
        () = watch(&shared, &cluster, &control) => {}
        polled = owners::poll(&shared, key, &control) => {
            if let Err(e) = polled {
                tracing::debug!(error = %e, "cannot list the owners of the Cluster's partitions");
            }
        }
    }
}

async fn watch(shared: &Shared, cluster: &Cluster, control: &Control) {
    let mut events = match control.watch_topics(0).await {
        Ok(events) => events,
        Err(e) => {
            tracing::debug!(error = %e, "cannot watch the Cluster's topics");
            return;
        }
    };
    // What comes before `synced` is how things are, not news.
    let mut synced = false;
    while let Ok(Some(event)) = events.next().await {
        match event.event {
            Some(Event::Reload(_)) => synced = false,
            Some(Event::Synced(_)) => synced = true,
            Some(Event::Changed(state)) if synced => {
                if state.claim.is_none() {
                    // The topic may be theirs now (rule 8).
                    shared.wake_all(&|t| {
                        t.topic_name() == state.name && t.belongs_to(cluster) && !t.is_ready()
                    });
                }
                // A tombstone's former owner may want it back.
                let former = state.tombstone.as_ref().and_then(|t| t.former.as_ref());
                if let Some(key) = state.claim.as_ref().or(former).and_then(object) {
                    shared.wake(key);
                }
            }
            _ => {}
        }
    }
}

/// The object that a claim names.
pub(super) fn object(claim: &v1::TopicClaim) -> Option<(&str, &str)> {
    claim.owner.strip_prefix("Topic ")?.split_once('/')
}
