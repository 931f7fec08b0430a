//! Moves the log start of a partition, on its owner.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    api::Truncated,
    audit::Change,
    error::RequestError,
    metadata::name_of,
    peers::Forwarded,
    routing::{Call, Remote},
};
use tidemill_partition_log::FetchError;
use tidemill_types::{Epoch, ErrorCode, Offset};

use super::Admin;

/// Longest time that it may take.
const TIMEOUT: Duration = Duration::from_secs(30);

impl Admin {
    /// Deletes the records of a partition before an offset, or all acknowledged ones if `before` is `None`. The request is
    /// forwarded to the owner.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE`, `UNSUPPORTED` for a topic that is only compacted, `TOPIC_READ_ONLY`, `DELETION_PROTECTED`, or the
    /// partition has no owner.
    pub fn delete_records<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        partition: u32,
        before: Option<Offset>,
    ) -> BoxFuture<'a, Result<Truncated, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Delete, Resource::Topic(topic)).await?;
            let ctx = &ctx.with_deadline(ctx.deadline.at_most(TIMEOUT));
            let topic = self.metadata.topic(topic)?;
            let id = topic.partition(partition)?;
            if !topic.deletes {
                let why = "its cleanup.policy is compact, which keeps the last record of each key";
                let allowed = "a topic whose cleanup.policy includes delete";
                return Err(RequestError::field(ErrorCode::Unsupported, "topic", why, allowed));
            }
            if let Some(offset) = before.filter(|o| o.0 < 0) {
                return Err(RequestError::invalid(
                    "before",
                    offset,
                    "0 or above, or -1 for all acknowledged records",
                ));
            }
            let change = Change::topic("delete records", &topic.name).with("partition", partition);
            if let Some(owner) = self.ownership.forward_to(ctx, id) {
                let request = DeleteRecords { topic: topic.name.to_string(), partition, before };
                // The owner logs it too, but does not know the client's address.
                let audit = ctx.audit(change.with_some("before", before)).await;
                let truncated = self.router.send(ctx, &owner, request).await;
                return audit
                    .finish_with(truncated, |done, change| change.with("log start", done.log_start))
                    .await;
            }
            let log = self.ownership.ready_log(&topic, id, Epoch(0), ctx.deadline).await?;
            // The topic may have become read-only, or writable, through another broker a moment ago.
            self.metadata.refresh_metadata(ctx).await?;
            self.metadata.check_writable("delete records of", &topic)?;
            let before = before.unwrap_or_else(|| log.high_watermark());
            let ask_gate = || self.metadata.permit_on_topic(ctx, "delete records of", &topic.name);
            let permit = ask_gate()?;
            let deletion = log.delete_records(before, permit);
            let start = log.log_start();
            let audit =
                ctx.audit(change.with_move("log start", Some(start.0), Some(before.max(start).0))).await;
            let moved = ctx.deadline.bound(deletion).await.map_err(|_| RequestError::deadline_unknown())?;
            // The quorum refuses if the topic has become protected meanwhile, and a retry would not help then.
            if matches!(moved, Err(FetchError::Unavailable(_)))
                && self.metadata.refresh_metadata(ctx).await.is_ok()
                && let Err(protected) = ask_gate()
            {
                return audit.finish(Err(protected)).await;
            }
            let moved = moved.map_err(|e| match e {
                FetchError::NotOwner => self.ownership.not_here(&topic, id),
                FetchError::OutOfRange { log_start, high_watermark, .. } => {
                    let why = format!("offset {before} is beyond the end of {}", name_of(&topic, id));
                    RequestError::field(
                        ErrorCode::OffsetOutOfRange,
                        "before",
                        &why,
                        &format!("-1, or 0 to {high_watermark}"),
                    )
                    .with_log(log_start, high_watermark)
                }
                e => RequestError::new(e.code(), format!("delete records of {}: {e}", name_of(&topic, id))),
            });
            let log_start = audit.finish_if(moved, |log_start| *log_start > start).await?;
            Ok(Truncated { log_start, high_watermark: log.high_watermark() })
        })
    }
}

/// The request to the owner, if that is another broker.
struct DeleteRecords {
    topic: String,
    partition: u32,
    before: Option<Offset>,
}

impl Call for DeleteRecords {
    type Response = Truncated;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, Self::Response> {
        Box::pin(async move {
            to.peers.delete_records(to.ctx, to.address, &self.topic, self.partition, self.before).await
        })
    }
}
