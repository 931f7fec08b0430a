//! Reads what a restored cluster may do outside its own disks.

use futures::future::BoxFuture;
use tidemill_types::{
    meta::{Answer, Query},
    restore::{DRILL_LEVEL, OutsideAccess, RestoreAnswer, RestoreQuery},
};

use crate::{MetaClient, MetaError};

impl MetaClient {
    /// The cluster's [`OutsideAccess`] and its generation; a linearizable read. `None` below feature level 18.
    ///
    /// # Errors
    /// As [`MetaClient::read`].
    pub fn outside_access(&self) -> BoxFuture<'_, Result<Option<(OutsideAccess, u64)>, MetaError>> {
        Box::pin(async move {
            if self.cluster_level().await? < DRILL_LEVEL {
                return Ok(None);
            }
            match self.read(&Query::Restore(RestoreQuery::OutsideAccess)).await?.0 {
                Answer::Restore(RestoreAnswer::OutsideAccess { access, generation }) => {
                    Ok(Some((access, generation)))
                }
                other => Err(MetaError::unexpected(&other)),
            }
        })
    }

    /// Whether the cluster was restored as a drill; a linearizable read.
    ///
    /// # Errors
    /// As [`MetaClient::read`].
    pub fn is_drill(&self) -> BoxFuture<'_, Result<bool, MetaError>> {
        Box::pin(async move { Ok(self.outside_access().await?.is_some_and(|(access, _)| access.is_drill)) })
    }
}
