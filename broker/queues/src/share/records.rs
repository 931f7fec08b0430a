//! Leasing and settling records through any broker.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{AcquireRequest, AcquiredBatch, ShareHolder, ShareSettlements},
    error::RequestError,
    limits::MAX_FETCH_PARTITIONS,
    routing::Scoped,
};
use tidemill_queue::{SettleError, stable_hash};
use tidemill_types::GroupName;
use tokio::time::Instant;

use super::ShareGroups;
use crate::{
    calls::requests::{AcquireShare, ReleaseShare, SettleShare},
    catalog::usage::DeliveryMeters,
    coordinator::share_records::MAX_WAIT,
};

fn hash(text: &str) -> u32 {
    let [a, b, c, d, ..] = stable_hash(text.as_bytes()).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
    u32::from_be_bytes([a, b, c, d])
}

impl ShareGroups {
    /// The holder for a new session of a member.
    #[must_use]
    pub fn new_share_holder(&self, member: &str) -> ShareHolder {
        ShareHolder { member: hash(member), session: hash(&self.catalog.unique_id()) }
    }

    /// Leases records for the duration that the group configures, and waits for the first if the request allows that. The
    /// batches are in order of partition and offset.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, an invalid request, or no coordinator responded in time.
    pub fn acquire_records<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        request: AcquireRequest,
    ) -> BoxFuture<'a, Result<Vec<AcquiredBatch>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Read, Resource::Group(group.as_str()))?;
            RequestError::check_count("partitions", request.partitions.len(), 0, MAX_FETCH_PARTITIONS)?;
            self.metadata.authorize_partitions(ctx, request.partitions.iter().copied())?;
            let queue_id = self.catalog.find_queue(ctx, group.as_str()).await?.options.id;
            let _listed = ctx.polls_queue(group, queue_id);
            let until = Instant::now() + request.wait.min(MAX_WAIT);
            let attempt = || {
                let request = AcquireRequest {
                    wait: until.saturating_duration_since(Instant::now()),
                    ..request.clone()
                };
                Scoped(group.clone(), AcquireShare(request))
            };
            let batches: Vec<AcquiredBatch> = tokio::select! {
                biased;
                response = self.calls.call_responsible(ctx, attempt) => response?,
                () = self.node.stopping().cancelled() => return Err(RequestError::stopping()),
            };
            // The client has chosen this broker for its partitions, so this broker's zone says nothing about the client's.
            let mut meters = DeliveryMeters::new(&self.catalog, ctx, group).in_unknown_zone();
            for batch in &batches {
                let records = batch.offsets.end().saturating_sub(*batch.offsets.start()) + 1;
                meters.of(batch.partition).count(records, batch.bytes.len() as u64);
            }
            Ok(batches)
        })
    }

    /// Settles records that are leased to a member, and returns one result for each partition once it is durable. In a
    /// partition, either all take effect or none.
    ///
    /// # Errors
    /// As [`Self::acquire_records`].
    pub fn settle_acquired<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        holder: ShareHolder,
        items: Vec<ShareSettlements>,
    ) -> BoxFuture<'a, Result<Vec<Result<(), SettleError>>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Read, Resource::Group(group.as_str()))?;
            RequestError::check_count("partitions", items.len(), 1, MAX_FETCH_PARTITIONS)?;
            self.metadata.authorize_partitions(ctx, items.iter().map(|(id, _)| *id))?;
            self.catalog.find_queue(ctx, group.as_str()).await?;
            self.calls.call_queue(ctx, group, SettleShare(holder, items)).await
        })
    }

    /// Ends the leases of a session. Their deliveries count.
    ///
    /// # Errors
    /// As [`Self::acquire_records`].
    pub fn release_acquired<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        holder: ShareHolder,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Read, Resource::Group(group.as_str()))?;
            self.catalog.stored_definition(group)?;
            self.calls.call_queue(ctx, group, ReleaseShare(holder)).await
        })
    }

    /// The duration of a share group's leases in ms, unless this broker does not know the group.
    #[must_use]
    pub fn share_lease_ms(&self, ctx: &RequestContext, group: &GroupName) -> Option<u64> {
        Some(self.catalog.stored_definition(group).ok().filter(|_| ctx.is_authenticated())?.options.lease_ms)
    }
}
