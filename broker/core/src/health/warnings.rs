//! Risks that make no request fail.

use futures::future::BoxFuture;
use tidemill_offload::StoreError;
use tidemill_types::restore::DRILL_NOTICE;

use super::{Diagnostics, check::QUORUM_TIMEOUT};
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    api::Problem,
    error::RequestError,
};

impl Diagnostics {
    /// The nodes and zones that hold an ack quorum or most of the metadata quorum. While the quorum has no leader, these are the
    /// last known ones, so that an election does not clear them. The limits that are nearly used up and the holds of a
    /// restore follow. A forwarded request gets none.
    ///
    /// # Errors
    /// The request is not authorized.
    pub(super) fn warnings<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<Problem>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            if ctx.forwarded {
                return Ok(Vec::new());
            }
            let deadline = ctx.deadline.at_most(QUORUM_TIMEOUT);
            let (current, limits) = tokio::join!(
                deadline.bound(self.metadata.client().warnings()),
                Box::pin(self.limit_warnings(ctx))
            );
            if let Ok(Some(current)) = current {
                let problem = |(reason, message)| Problem { reason, message, offload: false };
                *self.warnings.lock() = current.into_iter().map(problem).collect();
            }
            let mut warnings = self.warnings.lock().clone();
            warnings.extend(limits);
            warnings.extend(self.hold_warning());
            let warning =
                |reason: &str, message| Problem { reason: reason.to_owned(), message, offload: false };
            if matches!(deadline.bound(self.metadata.client().is_drill()).await, Ok(Ok(true))) {
                warnings.push(warning(StoreError::DRILL, DRILL_NOTICE.to_owned()));
            }
            let waiting = self.bucket_status().filter(|status| status.reason == StoreError::WAITING);
            warnings.extend(waiting.map(|status| warning(status.reason, status.error)));
            Ok(warnings)
        })
    }
}
