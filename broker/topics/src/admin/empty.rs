//! Asks the owners of a topic's partitions whether it has records.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use tidemill_broker_base::{
    access::RequestContext,
    api::PartitionDescription,
    error::RequestError,
    metadata::live_owner,
    routing::BACKOFF,
    topic_settings::{compacted_growth, grown_compaction},
};
use tidemill_partition_log::LogState;
use tidemill_types::{ErrorCode, Offset, PartitionId, TopicConfig, TopicName, TopicRecord, mirror};

use super::Admin;

/// Partitions that are checked at the same time.
const CONCURRENCY: usize = 16;
/// How long a partition may take to have an owner, and that owner to learn of the deletion.
const OWNER_TIMEOUT: Duration = Duration::from_secs(10);

impl Admin {
    /// Refuses more partitions for a topic with records that is compacted before or after the change, and compaction for
    /// one that still has records from before a growth.
    pub(crate) async fn check_compacted_growth(
        &self,
        ctx: &RequestContext,
        old: &TopicRecord,
        (partitions, config): (u32, &TopicConfig),
    ) -> Result<(), RequestError> {
        let compacts = old.config.cleanup.policy.compacts() || config.cleanup.policy.compacts();
        // A mirror topic follows its source. A rebuild finds no empty partitions, so a manifest must be able to add them again.
        let is_exempt = mirror::is_mirrored(&old.config) || old.config.is_unknown();
        if !compacts || is_exempt {
            return Ok(());
        }
        if !old.config.cleanup.policy.compacts()
            && self.metadata.mirror().table().marked_topics().contains_key(&old.id)
        {
            return Err(grown_compaction(old.name.as_str()).into());
        }
        if partitions <= old.partitions {
            return Ok(());
        }
        match Box::pin(self.check_empty(ctx, &old.name, false)).await {
            Err(e) if e.code() == ErrorCode::TopicNotEmpty => Err(compacted_growth(old.name.as_str()).into()),
            checked => checked,
        }
    }

    /// Succeeds if the topic has no records or does not exist. With `deleted`, only an owner that knows of the deletion counts,
    /// because it accepts no more writes.
    ///
    /// # Errors
    /// `TOPIC_NOT_EMPTY`, or `NO_OWNER` if an owner did not respond.
    pub(crate) async fn check_empty(
        &self,
        ctx: &RequestContext,
        name: &TopicName,
        deleted: bool,
    ) -> Result<(), RequestError> {
        let Ok(topic) = self.metadata.any_topic(name.as_str()) else { return Ok(()) };
        let checks = topic.partitions().map(|id| self.check_partition_empty(ctx, name, id, deleted));
        stream::iter(checks).buffer_unordered(CONCURRENCY).try_collect().await
    }

    async fn check_partition_empty(
        &self,
        ctx: &RequestContext,
        name: &TopicName,
        id: PartitionId,
        deleted: bool,
    ) -> Result<(), RequestError> {
        // The operator epoch is checked by the command that deletes the topic.
        let ctx =
            RequestContext { operator_epoch: None, ..ctx.with_deadline(ctx.deadline.at_most(OWNER_TIMEOUT)) };
        let partition = id.index;
        let has_owner = || {
            let table = self.metadata.mirror().table();
            table.partition(id).is_none_or(|record| live_owner(record, &table).is_some())
        };
        let mut retry = BACKOFF.start();
        loop {
            // The owner holds this request briefly while it is behind the quorum or taking the partition over.
            let PartitionDescription { status, chain, .. } =
                match self.describe_partition(&ctx, name.as_str(), partition).await {
                    Err(e) if e.code() == ErrorCode::UnknownTopic => return Ok(()),
                    described => described?,
                };
            if let Some(end) = status.high_watermark.filter(|end| *end > status.log_start) {
                let why = format!(
                    "topic {name} has records: {} in partition {partition}",
                    end.0 - status.log_start.0
                );
                return Err(RequestError::new(ErrorCode::TopicNotEmpty, why));
            }
            let never_written = chain.is_empty() && status.log_start == Offset(0);
            // During a takeover, the high watermark is not known yet.
            let confirmed = status.high_watermark.is_some() && status.state != Some(LogState::Recovering);
            let empty = if deleted { confirmed && status.deleted } else { confirmed || never_written };
            if empty {
                return Ok(());
            }
            // An unreachable owner holds nothing.
            tokio::time::sleep(retry.next_delay()).await;
            if !self.metadata.wait_until(ctx.deadline, has_owner).await || ctx.deadline.passed() {
                let why = format!("the owner of {name}/{partition} did not report whether it is empty");
                return Err(RequestError::new(ErrorCode::NoOwner, why));
            }
        }
    }
}
