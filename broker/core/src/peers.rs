//! Requests to other brokers.

use bytes::Bytes;
use futures::{future::BoxFuture, stream::BoxStream};
use tidemill_group::{Assignment, CommitDone, Leave};
use tidemill_partition_log::ProduceOutcome;
use tidemill_types::{ClusterId, GroupName, Offset, PartitionId};

use crate::{
    api::{
        CommitRequest, FetchRequest, FetchedPartition, FoundOffset, GroupList, GroupOverview, OffsetQuery,
        OwnerStatus, PartitionRef, ResetRequest, ResetResult, SubscribeRequest, Truncated,
    },
    context::RequestContext,
    error::RequestError,
};

/// The response of another broker.
pub type Forwarded<'a, T> = BoxFuture<'a, Result<T, RequestError>>;

/// Sends requests to other brokers; a front implements it with its own protocol.
///
/// `address` is the target's `host:port`. Each request is marked as forwarded, so the target does not forward it again, and it
/// ends by the context's deadline. The target's own errors are returned unchanged. A transport failure is a retryable error.
/// Implementations do not retry.
pub trait Peers: Send + Sync + 'static {
    /// Called once, before any request. From then on, a broker of another cluster counts as unreachable.
    fn set_cluster(&self, cluster: ClusterId);

    /// [`Broker::list_offsets`](crate::Broker::list_offsets) on another broker.
    fn list_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        queries: Vec<OffsetQuery>,
    ) -> Forwarded<'a, Vec<Result<FoundOffset, RequestError>>>;

    /// The groups that another broker coordinates.
    fn list_groups<'a>(&'a self, ctx: &'a RequestContext, address: &'a str) -> Forwarded<'a, GroupList>;

    /// The members and the lag of a group that another broker coordinates.
    fn group_overview<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        group: &'a GroupName,
    ) -> Forwarded<'a, GroupOverview>;

    /// [`Broker::reset_offsets`](crate::Broker::reset_offsets) on another broker. A transport failure is `OUTCOME_UNKNOWN`.
    fn reset_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: ResetRequest,
    ) -> Forwarded<'a, ResetResult>;

    /// What another broker knows about a partition that it owns.
    fn owner_status<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        topic: &'a str,
        partition: u32,
    ) -> Forwarded<'a, OwnerStatus>;

    /// [`Broker::delete_records`](crate::Broker::delete_records) on another broker.
    fn delete_records<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        topic: &'a str,
        partition: u32,
        before: Option<Offset>,
    ) -> Forwarded<'a, Truncated>;

    /// Writes encoded batches on their owner. A transport failure is `OUTCOME_UNKNOWN`.
    fn produce<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        topic: &'a str,
        partition: PartitionId,
        batches: Bytes,
    ) -> Forwarded<'a, ProduceOutcome>;

    /// [`Broker::serve_queue_request`](crate::Broker::serve_queue_request) on another broker. A transport failure is
    /// `OUTCOME_UNKNOWN`.
    fn queue<'a>(&'a self, ctx: &'a RequestContext, address: &'a str, request: Bytes)
    -> Forwarded<'a, Bytes>;

    /// [`Broker::fetch`](crate::Broker::fetch) on another broker.
    fn fetch<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: FetchRequest,
    ) -> Forwarded<'a, Vec<FetchedPartition>>;

    /// [`Broker::subscribe`](crate::Broker::subscribe) on another broker. The deadline applies only to opening the stream.
    fn subscribe<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        requests: BoxStream<'static, SubscribeRequest>,
    ) -> Forwarded<'a, BoxStream<'static, Result<Assignment, RequestError>>>;

    /// [`Broker::leave_group`](crate::Broker::leave_group) on another broker.
    fn leave_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        leave: Leave,
    ) -> Forwarded<'a, ()>;

    /// [`Broker::commit_offsets`](crate::Broker::commit_offsets) on another broker.
    fn commit_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: CommitRequest,
    ) -> Forwarded<'a, Vec<Result<CommitDone, RequestError>>>;

    /// [`Broker::serve_transaction_request`](crate::Broker::serve_transaction_request) on another broker. The core encodes the
    /// request and the response. A transport failure is `OUTCOME_UNKNOWN`.
    fn transaction<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: Bytes,
    ) -> Forwarded<'a, Bytes>;

    /// A group's stable committed offset for each partition, from its coordinator.
    fn fetch_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        group: &'a GroupName,
        partitions: Vec<PartitionRef>,
    ) -> Forwarded<'a, Vec<Result<Option<Offset>, RequestError>>>;

    /// [`Broker::export_offsets`](crate::Broker::export_offsets) on another broker.
    fn export_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        partition: u32,
    ) -> Forwarded<'a, Vec<tidemill_types::restore::GroupOffsets>>;

    /// [`Broker::partition_tiers`](crate::Broker::partition_tiers) on another broker.
    fn partition_tiers<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        topic: &'a str,
        partition: u32,
        upload: bool,
    ) -> Forwarded<'a, crate::api::PartitionTiers>;
}
