//! Describes a partition: its metadata, and what its owner knows beyond that.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    api::{OwnerStatus, PartitionDescription},
    error::RequestError,
    ownership::table::Held,
    peers::Forwarded,
    routing::{Call, Remote},
};
use tidemill_partition_log::LogState;
use tidemill_proto::v1;
use tidemill_types::PartitionId;

use super::{Admin, describe::partition_info};

/// Timeout for the owner's response.
const OWNER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the owner waits to catch up with the quorum and to finish a takeover.
const HOLD: Duration = Duration::from_millis(250);

impl Admin {
    /// Describes a partition, also of a deleted topic that is not purged yet. If the owner does not respond, the description
    /// has only what the quorum knows.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, `UNKNOWN_PARTITION`, or the quorum is unavailable.
    pub fn describe_partition<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        partition: u32,
    ) -> BoxFuture<'a, Result<PartitionDescription, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Describe, Resource::Topic(name)).await?;
            let topic = self.metadata.any_topic(name)?;
            let id = topic.partition(partition)?;
            let mut remote = None;
            if let Some(owner) = self.ownership.forward_to(ctx, id) {
                let ctx = ctx.with_deadline(ctx.deadline.at_most(OWNER_TIMEOUT));
                remote =
                    self.router.send(&ctx, &owner, AskOwner { topic: name.to_owned(), partition }).await.ok();
            }
            let view = ctx.deadline.bound(self.metadata.client().partition(id)).await?;
            let view = view.map_err(|e| RequestError::quorum("read the partition", &e))?;
            let view = view.ok_or_else(|| RequestError::unknown_topic(name))?;
            if view.owner_live && view.partition.owner.is_some_and(|owner| owner.broker == self.node.member())
            {
                // After that time it reports what it knows.
                let _is_current = ctx.deadline.at_most(HOLD).bound(self.catch_up(ctx, id)).await;
            }
            let status = remote.unwrap_or_else(|| {
                let deleted = self.metadata.mirror().table().is_tombstone(id.topic);
                let (state, log) = match self.ownership.owned().get(id) {
                    Some(Held::Log(log)) => (Some(log.state()), Some(log)),
                    Some(Held::Opening(_)) => (Some(LogState::Recovering), None),
                    Some(Held::Released(_)) | None => (None, None),
                };
                OwnerStatus {
                    state,
                    log_start: view.partition.log_start,
                    high_watermark: log.as_ref().map(|l| l.high_watermark()),
                    deleted,
                    compaction: log.and_then(|l| l.describe().compaction),
                }
            });
            let chain = view.ledgers.iter().zip(&view.partition.chain);
            let chain = chain.map(|(record, link)| v1::Ledger {
                base_offset: link.base_offset.0,
                ..self.show_ledger(record, &[])
            });
            let chain = chain.collect();
            Ok(PartitionDescription {
                partition: partition_info(&view.partition, &self.metadata.mirror().table()),
                status,
                chain,
            })
        })
    }

    /// Waits until this broker knows every earlier deletion, and has taken the partition over.
    async fn catch_up(&self, ctx: &RequestContext, id: PartitionId) -> Result<(), RequestError> {
        self.metadata.refresh_metadata(&ctx.elevated()).await?;
        let mut changes = self.ownership.owned().subscribe();
        loop {
            if let Some(log) = self.ownership.owned().log(id) {
                log.taken_over().await;
                return Ok(());
            }
            changes.changed().await.map_err(|_| RequestError::stopping())?;
        }
    }
}

/// Asks the owner of a partition what it knows.
struct AskOwner {
    topic: String,
    partition: u32,
}

impl Call for AskOwner {
    type Response = OwnerStatus;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        Box::pin(async move { to.peers.owner_status(to.ctx, to.address, &self.topic, self.partition).await })
    }
}
