//! Closes a ledger that has lost more replicas than its ack quorum tolerates.

use futures::future::BoxFuture;
use tidemill_partition_log::{ForceCloseError, LostRecords, force_close, forecast_loss};
use tidemill_types::{
    ErrorCode, LedgerId,
    meta::{Answer, Query},
};

use super::Admin;
use crate::{
    access::{Permission, RequestContext, Resource},
    api::LedgerInfo,
    error::RequestError,
};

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
    ) -> BoxFuture<'a, Result<(LedgerInfo, Vec<LostRecords>), RequestError>> {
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
                let closed = ctx.deadline.bound(force_close(self.ownership.logs(), &view, id)).await;
                closed.map_err(|_| RequestError::deadline_unknown())?.map_err(failed)?
            };
            Ok((self.ledger_info(record), lost))
        })
    }
}
