//! Requests to other brokers.

use bytes::Bytes;
use futures::{future::BoxFuture, stream::BoxStream};
use tidemill_group::{Assignment, CommitDone, Leave};
use tidemill_partition_log::{BatchOutcome, ProduceOutcome};
use tidemill_proto::v1;
use tidemill_types::{ClusterId, GroupName, Offset, PartitionId};

use crate::{
    access::RequestContext,
    api::{
        CheckMarks, CommitRequest, FetchRequest, FetchedPartition, FoundOffset, OffsetQuery, OutcomeQuery,
        OwnerStatus, PartitionRef, PassedMarks, ResetRequest, SubscribeRequest, Truncated,
    },
    error::RequestError,
};

/// The response of another broker.
pub type Forwarded<'a, T> = BoxFuture<'a, Result<T, RequestError>>;

/// A set of requests between brokers that the core encodes and decodes itself. A front only carries their bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// For `Exchanges::serve_queue_request`. A transport failure is `OUTCOME_UNKNOWN`.
    Queues,
    /// For `Transactions::serve_transaction_request`. A transport failure is
    /// `OUTCOME_UNKNOWN`.
    Transactions,
    /// For `Mirrors::serve_request`.
    Mirrors,
    /// For `Recovery::serve_step`.
    Recovery,
    /// For `Statistics::serve_report`.
    Statistics,
}

/// The result of [`Peers::probe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// The target responded.
    Reached,
    /// A broker refused the probe, or the relay responded itself.
    Inconclusive,
    /// The connection failed.
    Failed,
    /// The deadline passed while the connection was still open, or was being made.
    Late,
}

/// Sends requests to other brokers; a front implements it with its own protocol. The parts of the core reach it only through
/// their router, with a request type for each method.
///
/// `address` is the target's `host:port`. Each request is marked as forwarded, so the target does not forward it again, and it
/// ends by the context's deadline. The target's own errors are returned unchanged. A transport failure is a retryable error.
/// Implementations do not retry.
pub trait Peers: Send + Sync + 'static {
    /// Called once, before any request. From then on, a broker of another cluster counts as unreachable.
    fn set_cluster(&self, cluster: ClusterId);

    /// The addresses for which a request has ended with a transport failure since the last call.
    fn take_failed(&self) -> Vec<String>;

    /// Changes when an address is added to those of [`Self::take_failed`].
    fn failures(&self) -> tokio::sync::watch::Receiver<()>;

    /// Tests the direct route to `address`, or the one through the broker at `relay`.
    fn probe<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        relay: Option<&'a str>,
    ) -> BoxFuture<'a, Probe>;

    /// Sends all further requests for `address` through the broker at `relay`, or directly. A new relay ends the requests in
    /// progress with `OUTCOME_UNKNOWN`.
    fn set_relay(&self, address: &str, relay: Option<&str>);

    /// `Reads::list_offsets` on another broker.
    fn list_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        queries: Vec<OffsetQuery>,
    ) -> Forwarded<'a, Vec<Result<FoundOffset, RequestError>>>;

    /// The groups that another broker coordinates.
    fn list_groups<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
    ) -> Forwarded<'a, v1::ListGroupsResponse>;

    /// The members and the lag of a group that another broker coordinates.
    fn group_overview<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        group: &'a GroupName,
    ) -> Forwarded<'a, v1::DescribeGroupResponse>;

    /// `Groups::reset_offsets` on another broker. A transport failure is `OUTCOME_UNKNOWN`.
    fn reset_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: ResetRequest,
    ) -> Forwarded<'a, v1::ResetOffsetsResponse>;

    /// `Diagnostics::problems` of another broker, and its own warnings.
    fn problems<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
    ) -> Forwarded<'a, Vec<crate::api::Problem>>;

    /// What another broker knows about a partition that it owns.
    fn owner_status<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        topic: &'a str,
        partition: u32,
    ) -> Forwarded<'a, OwnerStatus>;

    /// `Admin::delete_records` on another broker.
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
        routed_over: u32,
    ) -> Forwarded<'a, ProduceOutcome>;

    /// `Writes::producer_outcome` on another broker.
    fn producer_outcome<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        query: OutcomeQuery,
    ) -> Forwarded<'a, BatchOutcome>;

    /// Sends an encoded request to a service of another broker, and returns the encoded response.
    fn request<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        service: Service,
        request: Bytes,
    ) -> Forwarded<'a, Bytes>;

    /// `Reads::fetch` on another broker.
    fn fetch<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: FetchRequest,
    ) -> Forwarded<'a, Vec<FetchedPartition>>;

    /// `Groups::subscribe` on another broker. The deadline applies only to opening the stream.
    fn subscribe<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        requests: BoxStream<'static, SubscribeRequest>,
    ) -> Forwarded<'a, BoxStream<'static, Result<Assignment, RequestError>>>;

    /// `Groups::check_marks` on another broker.
    fn check_marks<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: CheckMarks,
    ) -> Forwarded<'a, PassedMarks>;

    /// `Groups::leave_group` on another broker.
    fn leave_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        leave: Leave,
    ) -> Forwarded<'a, ()>;

    /// `Groups::commit_offsets` on another broker.
    fn commit_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: CommitRequest,
    ) -> Forwarded<'a, Vec<Result<CommitDone, RequestError>>>;

    /// A group's stable committed offset for each partition, from its coordinator.
    fn fetch_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        group: &'a GroupName,
        partitions: Vec<PartitionRef>,
    ) -> Forwarded<'a, Vec<Result<Option<Offset>, RequestError>>>;

    /// `Groups::export_offsets` on another broker.
    fn export_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        partition: u32,
    ) -> Forwarded<'a, Vec<tidemill_types::restore::GroupOffsets>>;

    /// `Offload::partition_tiers` on another broker.
    fn partition_tiers<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        topic: &'a str,
        partition: u32,
        upload: bool,
    ) -> Forwarded<'a, v1::PartitionTiers>;
}
