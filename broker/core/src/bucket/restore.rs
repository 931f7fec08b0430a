//! Restores a new cluster from the bucket of another one. Every broker runs this; the first import wins.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use tidemill_broker_base::{config::BrokerConfig, error::RequestError};
use tidemill_meta_client::MetaClient;
use tidemill_offload::Location;
use tidemill_partition_log::tier::restore::{PlanError, RestorePlan};
use tidemill_runtime::background::Next;
use tidemill_types::{
    meta::{Answer, MAX_BATCH, Query},
    restore::{GroupOffsets, ImportScope, REVOKED_ACCESS_RETURNS, RestoreCommand},
};

use super::{open::OpenError, recovery::Recovery};

/// Delay between attempts to store the restored offsets.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Returns once the quorum has the catalog's topics.
pub(super) async fn run(
    config: &BrokerConfig,
    client: &MetaClient,
    source: &Location,
) -> Result<(), OpenError> {
    let url = source.to_string();
    // A restore from a kept point records the prefix that has it.
    let prefix = source.split_kept().map(|(prefix, _)| prefix.to_string());
    let fatal = |why: &dyn std::fmt::Display| OpenError::Fatal(format!("cannot restore from {url}: {why}"));
    // Topics are counted first: if another broker's import creates them in between, the record shows that.
    let has_topics =
        matches!(client.read(&Query::Cluster).await?.0, Answer::Cluster(info) if info.counts.0 > 0);
    match client.restore_record().await?.sources.last() {
        Some(last) if last.location == url || Some(&last.location) == prefix.as_ref() => return Ok(()),
        Some(last) => return Err(fatal(&format_args!("the cluster was restored from {}", last.location))),
        None if has_topics => {
            return Err(fatal(&"the cluster already has topics; only a new cluster can be restored"));
        }
        None => {}
    }
    let store_config = config.store_config();
    let mut plan = RestorePlan::read(&store_config, source, false).await.map_err(|error| match error {
        PlanError::Store(error) => OpenError::from(error),
        other => fatal(&other),
    })?;
    if let Some(gaps) = plan.describe_gaps().filter(|_| !config.restore_accept_gaps) {
        return Err(fatal(&format_args!(
            "{gaps}; put them back, or set restore-accept-gaps to lose their records"
        )));
    }
    if config.restore_drill {
        plan.state.mark_drill();
    }
    client
        .import_backup(&plan.state, ImportScope::Data)
        .await?
        .map_err(|e| OpenError::Retry(e.to_string()))?;
    if plan.recovery_point_ms.is_none() {
        tracing::warn!(
            "the bucket has no recovery point, so the restored topics and groups may not be consistent"
        );
    }
    if plan.state.user_count() > 0 {
        tracing::warn!("{REVOKED_ACCESS_RETURNS}");
    }
    tracing::warn!("{}", tidemill_types::restore::PROTECTION_IS_OLD);
    for what in &plan.left_out {
        tracing::info!(what, "left out of the restore");
    }
    for gap in &plan.gaps {
        tracing::warn!(%gap, "records are lost: the restore accepted a gap");
    }
    tracing::info!(source = url, catalog = %plan.catalog, recovery_point_ms = plan.recovery_point_ms,
        topics = plan.state.topics().count(), users = plan.state.user_count(), "the cluster is restored");
    Ok(())
}

/// Hands the restored offsets and queues to the coordinators on this broker. Ends when all brokers have done so.
pub(crate) async fn store_offsets(recovery: Arc<Recovery>) {
    let task = recovery.offload.node.background().task("restored offsets").every(RETRY_DELAY);
    let round = || async {
        if !recovery.offload.groups.restoring.is_pending() {
            return Ok(Next::Done);
        }
        store_pending(&recovery).await.map(|()| Next::Interval)
    };
    task.run(round).await;
}

/// An entry without offsets stands for a queue.
async fn store(recovery: &Recovery, group: &GroupOffsets) -> Result<(), RequestError> {
    if group.offsets.is_empty() {
        Box::pin(recovery.queues.store_restored_queue(&group.group)).await
    } else {
        Box::pin(recovery.offload.groups.store_restored_offsets(group)).await
    }
}

async fn store_pending(recovery: &Recovery) -> Result<(), RequestError> {
    const ACTION: &str = "restore committed offsets";
    let offload = &recovery.offload;
    let pending =
        offload.metadata.client().pending_offsets().await.map_err(|e| RequestError::quorum(ACTION, &e))?;
    offload.groups.restoring.set(pending.iter().map(|g| g.group.clone()).collect());
    for groups in pending.chunks(MAX_BATCH) {
        let results = join_all(groups.iter().map(|group| store(recovery, group))).await;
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
