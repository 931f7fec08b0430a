//! Publishing all records of a request or none, in a transaction that this broker runs.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use tidemill_broker_base::{
    access::RequestContext,
    api::{Published, Record},
    error::RequestError,
};
use tidemill_record::Provenance;

use super::transactional::write_all;
use crate::{messages::Messages, produce::LengthCheck};

/// The timeout of such a transaction.
pub(in crate::messages) const ATOMIC_TIMEOUT: Duration = Duration::from_secs(15);

impl Messages {
    /// Like [`Self::publish`], but `read_committed` consumers see all of the records or none.
    ///
    /// # Errors
    /// After `OUTCOME_UNKNOWN`, either all records are committed or none. After any other error, none.
    pub fn publish_atomically<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        topic: &'a str,
        records: Vec<Record>,
        partition: Option<u32>,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>> {
        Box::pin(async move {
            let routing = super::Routing { partition, ..super::Routing::default() };
            let mut routed = self
                .route_records(ctx, topic, records, routing, LengthCheck::Needed, Provenance::Client)
                .await?;
            // The transaction is the broker's own.
            routed.ctx = routed.ctx.elevated();
            let (messages, ctx) = (self.clone(), routed.ctx.clone());
            let write =
                |mut transaction| async move { write_all(&messages, routed, &mut transaction).await }.boxed();
            self.atomic.transact(self, ctx, write).await
        })
    }
}
