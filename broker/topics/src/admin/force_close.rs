//! Closes a ledger that has lost more replicas than its ack quorum tolerates.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    audit::Change,
    error::RequestError,
};
use tidemill_partition_log::{ForceCloseError, LostRecords, force_close, forecast_loss};
use tidemill_proto::v1;
use tidemill_types::{
    ErrorCode, LedgerId,
    meta::{Answer, Query},
};

use super::Admin;

impl Admin {
    /// Closes a ledger by force, and returns it with the records that are lost. With `dry_run` it only reports them.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` without `accept_loss` or `dry_run`, `UNKNOWN_LEDGER`, or the ledger can still be recovered.
    pub fn force_close_ledger<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: LedgerId,
        accept_loss: bool,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<v1::ForceCloseLedgerResponse, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Cluster).await?;
            if !accept_loss && !dry_run {
                return Err(RequestError::invalid("accept_loss", false, "true, or dry_run"));
            }
            let record = self.ledger(ctx, id).await?;
            let Answer::Partition(Some(view)) =
                self.metadata.read(ctx, Query::Partition(record.partition)).await?
            else {
                return Err(RequestError::new(
                    ErrorCode::UnknownLedger,
                    format!("ledger {id} belongs to no partition"),
                ));
            };
            let failed =
                |e: ForceCloseError| RequestError::new(e.code(), format!("force-close ledger {id}: {e}"));
            let (record, lost) = if dry_run {
                let lost = ctx.deadline.bound(forecast_loss(self.ownership.logs(), &view, id)).await?;
                (record, lost.map_err(failed)?)
            } else {
                tracing::warn!(ledger = id.0, partition = %record.partition, "closing a ledger by force, as requested");
                let partition = self.metadata.partition_label(record.partition);
                let audit = ctx
                    .audit(Change::new("force-close ledger", "ledger", id).with("partition", partition))
                    .await;
                let closed = ctx.deadline.bound(force_close(self.ownership.logs(), &view, id)).await;
                let closed = closed.map_err(|_| RequestError::deadline_unknown())?.map_err(failed);
                let range = |lost: &LostRecords| {
                    format!("{}..{}", lost.from, lost.to.map(|to| to.to_string()).unwrap_or_default())
                };
                audit
                    .finish_with(closed, |(_, lost), change| {
                        change.with_each("lost offsets", lost.iter().map(range))
                    })
                    .await?
            };
            let lost =
                lost.iter().map(|l| v1::LostRecords { from: l.from.0, to: l.to.map(|o| o.0) }).collect();
            Ok(v1::ForceCloseLedgerResponse { ledger: Some(self.show_ledger(&record, &[])), lost })
        })
    }
}
