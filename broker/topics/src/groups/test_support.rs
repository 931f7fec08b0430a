//! [`Groups`] and the parts below it, for the tests of the parts that use them.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use futures::stream::BoxStream;
use tidemill_broker_base::{
    access::RequestContext,
    api::{
        CommitRequest, FetchRequest, FetchedPartition, FoundOffset, OffsetQuery, OwnerStatus, PartitionRef,
        ResetRequest, SubscribeRequest, Truncated,
    },
    common::Common,
    config::BrokerConfig,
    error::RequestError,
    metadata::Metadata,
    node::test_support::{node, unreachable_quorum},
    ownership::Ownership,
    peers::{Forwarded, Peers, Service},
    quorum::{CurrentSession, QuorumAccess},
    routing::Router,
};
use tidemill_group::{Assignment, CommitDone, Leave};
use tidemill_ledger::{LedgerClient, LedgerConfig};
use tidemill_partition_log::{LogContext, PartitionLogConfig, ProduceOutcome};
use tidemill_proto::v1;
use tidemill_runtime::{Health, Supervisor};
use tidemill_types::{ClusterId, GroupName, Offset, PartitionId, restore::GroupOffsets};

use super::Groups;
use crate::fetch::Reads;

/// The parts of a broker that owns no partition and cannot reach the quorum.
pub struct Parts {
    /// The parts of the base.
    pub common: Common,
    /// The consumer groups.
    pub groups: Arc<Groups>,
}

/// Creates the parts with the default configuration.
pub fn parts() -> Parts {
    let (node, client) = (node(BrokerConfig::default()), unreachable_quorum());
    let quorum = QuorumAccess::start(&client, &Supervisor::new(Health::new()));
    let ledgers = LedgerClient::new(quorum.clone(), LedgerConfig::new(node.cluster_id()));
    let session = Arc::new(CurrentSession(client.clone()));
    let logs = LogContext::new(ledgers, quorum, client.clock(), session, PartitionLogConfig::default());

    let metadata = Arc::new(Metadata::new(node.clone(), client));
    let ownership = Arc::new(Ownership::new(node.clone(), metadata.clone(), logs));
    let router = Arc::new(Router::new(node.clone(), metadata.clone(), Arc::new(NoPeers)));
    let common = Common { node, metadata, ownership, router };
    let reads = Arc::new(Reads::new(common.clone()));
    let groups = Arc::new(Groups::new(common.clone(), reads, BTreeSet::new()));
    Parts { common, groups }
}

/// Fails the test if a request is sent to another broker.
struct NoPeers;

macro_rules! unexpected {
    ($a:lifetime; $($method:ident($($argument:ty),*) -> $response:ty;)*) => {$(
        fn $method<$a>(&$a self, _: &$a RequestContext, address: &$a str $(, _: $argument)*) -> Forwarded<$a, $response> {
            unreachable!("unexpected request {} to {}", stringify!($method), address)
        }
    )*};
}

impl Peers for NoPeers {
    fn set_cluster(&self, _: ClusterId) {}

    fn failures(&self) -> tokio::sync::watch::Receiver<()> {
        tokio::sync::watch::channel(()).1
    }

    fn take_failed(&self) -> Vec<String> {
        Vec::new()
    }

    fn probe<'a>(
        &'a self,
        _: &'a RequestContext,
        address: &'a str,
        _: Option<&'a str>,
    ) -> futures::future::BoxFuture<'a, tidemill_broker_base::peers::Probe> {
        unreachable!("unexpected probe of {address}")
    }

    fn set_relay(&self, _: &str, _: Option<&str>) {}

    unexpected! {
        'a;
        list_offsets(Vec<OffsetQuery>) -> Vec<Result<FoundOffset, RequestError>>;
        list_groups() -> v1::ListGroupsResponse;
        problems() -> Vec<tidemill_broker_base::api::Problem>;
        group_overview(&'a GroupName) -> v1::DescribeGroupResponse;
        reset_offsets(ResetRequest) -> v1::ResetOffsetsResponse;
        owner_status(&'a str, u32) -> OwnerStatus;
        delete_records(&'a str, u32, Option<Offset>) -> Truncated;
        produce(&'a str, PartitionId, Bytes, u32) -> ProduceOutcome;
        check_marks(tidemill_broker_base::api::CheckMarks) -> tidemill_broker_base::api::PassedMarks;
        producer_outcome(tidemill_broker_base::api::OutcomeQuery) -> tidemill_partition_log::BatchOutcome;
        request(Service, Bytes) -> Bytes;
        fetch(FetchRequest) -> Vec<FetchedPartition>;
        subscribe(BoxStream<'static, SubscribeRequest>) -> BoxStream<'static, Result<Assignment, RequestError>>;
        leave_group(Leave) -> ();
        commit_offsets(CommitRequest) -> Vec<Result<CommitDone, RequestError>>;
        fetch_offsets(&'a GroupName, Vec<PartitionRef>) -> Vec<Result<Option<Offset>, RequestError>>;
        export_offsets(u32) -> Vec<GroupOffsets>;
        partition_tiers(&'a str, u32, bool) -> v1::PartitionTiers;
    }
}
