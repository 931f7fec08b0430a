//! Shows where a partition's records are stored, and uploads them on request. Both run on the owner.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    audit::Change,
    error::RequestError,
    metadata::name_of,
    peers::Forwarded,
    routing::{Call, Remote},
};
use tidemill_partition_log::{FetchError, tier::OffloadError};
use tidemill_proto::v1::PartitionTiers;
use tidemill_types::Epoch;

use super::Offload;

const TIMEOUT: Duration = Duration::from_secs(30);

impl Offload {
    /// The offsets and bytes of a partition in each tier. With `upload`, it first seals the open ledger and starts to upload
    /// everything acknowledged so far. The request is forwarded to the owner.
    ///
    /// # Errors
    /// The partition is unknown or has no owner. With `upload`: `UNSUPPORTED` if the topic is not offloaded.
    pub fn partition_tiers<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        partition: u32,
        upload: bool,
    ) -> BoxFuture<'a, Result<PartitionTiers, RequestError>> {
        Box::pin(async move {
            let permission = if upload { Permission::Manage } else { Permission::Describe };
            self.metadata.admit_admin(ctx, permission, Resource::Topic(topic)).await?;
            let ctx = &ctx.with_deadline(ctx.deadline.at_most(TIMEOUT));
            let topic = self.metadata.topic(topic)?;
            let id = topic.partition(partition)?;
            if upload {
                self.writable_bucket()?;
            }
            if let Some(owner) = self.ownership.forward_to(ctx, id) {
                let request = DescribeTiers { topic: topic.name.to_string(), partition, upload };
                return self.router.send(ctx, &owner, request).await;
            }
            let log = self.ownership.ready_log(&topic, id, Epoch(0), ctx.deadline).await?;
            let read_failed = |e: FetchError| self.ownership.read_error(&topic, id, &e);
            let mut target = None;
            if upload {
                let audit = ctx
                    .audit(Change::topic("offload partition", &topic.name).with("partition", partition))
                    .await;
                let started = ctx
                    .deadline
                    .bound(log.offload_now())
                    .await
                    .map_err(|_| RequestError::deadline_unknown())?;
                target = Some(
                    audit
                        .finish(started.map_err(|error| match error {
                            OffloadError::Partition(e) => read_failed(e),
                            e => RequestError::new(e.code(), format!("{}: {e}", name_of(&topic, id))),
                        }))
                        .await?,
                );
            }
            let status = ctx.deadline.bound(log.tier_status()).await?;
            let status = status.map_err(read_failed)?;
            Ok(PartitionTiers {
                log_start: log.log_start().0,
                high_watermark: log.high_watermark().0,
                local_start: status.local_start.0,
                offloaded_end: status.offloaded_end.0,
                local_bytes: status.local_bytes,
                offloaded_bytes: status.offloaded_bytes,
                pending_bytes: status.pending_bytes,
                error: status.error.unwrap_or_default(),
                target: target.map(|offset| offset.0),
            })
        })
    }
}

/// The request to the owner, if that is another broker.
struct DescribeTiers {
    topic: String,
    partition: u32,
    upload: bool,
}

impl Call for DescribeTiers {
    type Response = PartitionTiers;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        Box::pin(async move {
            to.peers.partition_tiers(to.ctx, to.address, &self.topic, self.partition, self.upload).await
        })
    }
}
