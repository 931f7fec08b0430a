//! Restores a new cluster from the newest catalog of another one. Every broker runs this; the first import wins.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use tidemill_meta_client::MetaClient;
use tidemill_metadata::State;
use tidemill_offload::{Location, Store};
use tidemill_types::{
    meta::{Answer, MAX_BATCH, Query},
    restore::{GroupOffsets, ImportScope, RestoreCommand},
};

use super::{Offload, open::OpenError};
use crate::{config::BrokerConfig, error::RequestError};

/// Delay between attempts to store the restored offsets.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Returns once the quorum has the catalog's topics.
pub(super) async fn run(
    config: &BrokerConfig,
    client: &MetaClient,
    source: &Location,
) -> Result<(), OpenError> {
    let url = source.to_string();
    let fatal = |why: &dyn std::fmt::Display| OpenError::Fatal(format!("cannot restore from {url}: {why}"));
    // Topics are counted first: if another broker's import creates them in between, the record shows that.
    let has_topics =
        matches!(client.read(&Query::Cluster).await?.0, Answer::Cluster(info) if info.counts.0 > 0);
    match client.restore_record().await?.sources.last() {
        Some(last) if last.location == url => return Ok(()),
        Some(last) => return Err(fatal(&format_args!("the cluster was restored from {}", last.location))),
        None if has_topics => {
            return Err(fatal(&"the cluster already has topics; only a new cluster can be restored"));
        }
        None => {}
    }
    let store = Store::open_read_only(&config.store_config(), source)?;
    let key = store.latest_catalog().await?.ok_or_else(|| fatal(&"there is no catalog under this prefix"))?;
    let catalog = store.get_catalog(key).await?;
    let mut state = State::decode(&catalog.snapshot).map_err(|e| fatal(&e))?;
    let offsets: Vec<GroupOffsets> = postcard::from_bytes(&catalog.offsets).map_err(|e| fatal(&e))?;
    let moved = state.prepare_restore(&url, offsets);
    let snapshot = state.snapshot().encode().map_err(|e| fatal(&e))?;
    client.import(&snapshot, ImportScope::Data).await?.map_err(|e| OpenError::Retry(e.to_string()))?;
    for m in &moved {
        tracing::warn!(group = %m.group, topic = %m.topic, partition = m.partition, from = %m.from, to = %m.to,
            "a committed offset was after the last restored record, and was moved to the end of the partition");
    }
    tracing::info!(source = url, catalog = %key, topics = state.topics().count(), "the cluster is restored");
    Ok(())
}

/// Hands the restored offsets to the coordinators on this broker. Ends when all brokers have done so.
pub(crate) async fn store_offsets(offload: Arc<Offload>) {
    while offload.groups.is_restoring() {
        if let Err(error) = store_pending(&offload).await {
            tracing::debug!(%error, "cannot store the restored offsets yet");
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn store_pending(offload: &Offload) -> Result<(), RequestError> {
    const ACTION: &str = "restore committed offsets";
    let pending =
        offload.metadata.client().pending_offsets().await.map_err(|e| RequestError::quorum(ACTION, &e))?;
    offload.groups.set_restoring(pending.iter().map(|g| g.group.clone()).collect());
    for groups in pending.chunks(MAX_BATCH) {
        let results = join_all(groups.iter().map(|group| offload.groups.store_restored_offsets(group))).await;
        // The others have their coordinator on another broker, or none yet.
        let stored: Vec<_> =
            groups.iter().zip(results).filter(|(_, r)| r.is_ok()).map(|(g, _)| g.group.clone()).collect();
        if !stored.is_empty() {
            let reply = offload.metadata.client().restore(RestoreCommand::OffsetsStored(stored)).await;
            reply
                .map_err(|e| RequestError::quorum(ACTION, &e))?
                .map_err(|e| RequestError::rejected(ACTION, &e))?;
        }
    }
    Ok(())
}
