//! The APIs, with the versions that are declared here.

use std::ops::RangeInclusive;

use crate::{Wire, messages::*};

/// The body of a request.
pub trait Request: Wire {
    /// Its API.
    const API: ApiKey;
    /// The body of its response.
    type Response: Wire;

    /// Tells the client how long to pause, if the response has a field for that.
    fn throttle(response: &mut Self::Response, ms: i32);
}

macro_rules! throttle {
    (SaslHandshake) => {
        fn throttle(_: &mut Self::Response, _: i32) {}
    };
    (SaslAuthenticate) => {
        throttle!(SaslHandshake);
    };
    (DescribeQuorum) => {
        throttle!(SaslHandshake);
    };
    ($other:ident) => {
        fn throttle(response: &mut Self::Response, ms: i32) {
            response.throttle_ms = ms;
        }
    };
}

macro_rules! apis {
    ($($name:ident = $key:literal, $versions:expr, $flexible:expr, $request:ident -> $response:ident;)*) => {
        /// An API of the protocol.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(i16)]
        pub enum ApiKey {
            $(#[doc = concat!("[`", stringify!($request), "`]")] $name = $key,)*
        }

        impl ApiKey {
            /// Every API.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// The API with this number.
            #[must_use]
            pub fn from_number(key: i16) -> Option<Self> {
                match key { $($key => Some(Self::$name),)* _ => None }
            }

            /// The versions whose fields are declared.
            #[must_use]
            pub fn versions(self) -> RangeInclusive<i16> {
                match self { $(Self::$name => $versions,)* }
            }

            /// Whether `version` has compact lengths and tagged fields.
            #[must_use]
            pub fn is_flexible(self, version: i16) -> bool {
                let first: Option<i16> = match self { $(Self::$name => $flexible,)* };
                first.is_some_and(|first| version >= first)
            }

            /// Decodes the body of a request and discards it, for tests of the decoder.
            ///
            /// # Errors
            /// The body is malformed.
            pub fn check_request(self, body: &mut crate::Reader) -> Result<(), crate::DecodeError> {
                match self { $(Self::$name => $request::read(body).map(drop),)* }
            }
        }

        $(impl Request for $request {
            const API: ApiKey = ApiKey::$name;
            type Response = $response;

            throttle!($name);
        })*
    };
}

apis! {
    Produce = 0, 3..=12, Some(9), ProduceRequest -> ProduceResponse;
    Fetch = 1, 4..=16, Some(12), FetchRequest -> FetchResponse;
    ListOffsets = 2, 1..=7, Some(6), ListOffsetsRequest -> ListOffsetsResponse;
    Metadata = 3, 0..=12, Some(9), MetadataRequest -> MetadataResponse;
    OffsetCommit = 8, 1..=9, Some(8), OffsetCommitRequest -> OffsetCommitResponse;
    OffsetFetch = 9, 1..=9, Some(6), OffsetFetchRequest -> OffsetFetchResponse;
    FindCoordinator = 10, 0..=6, Some(3), FindCoordinatorRequest -> FindCoordinatorResponse;
    JoinGroup = 11, 0..=9, Some(6), JoinGroupRequest -> JoinGroupResponse;
    Heartbeat = 12, 0..=4, Some(4), HeartbeatRequest -> HeartbeatResponse;
    LeaveGroup = 13, 0..=5, Some(4), LeaveGroupRequest -> LeaveGroupResponse;
    SyncGroup = 14, 0..=5, Some(4), SyncGroupRequest -> SyncGroupResponse;
    DescribeGroups = 15, 0..=5, Some(5), DescribeGroupsRequest -> DescribeGroupsResponse;
    ListGroups = 16, 0..=5, Some(3), ListGroupsRequest -> ListGroupsResponse;
    SaslHandshake = 17, 0..=1, None, SaslHandshakeRequest -> SaslHandshakeResponse;
    ApiVersions = 18, 0..=4, Some(3), ApiVersionsRequest -> ApiVersionsResponse;
    CreateTopics = 19, 0..=7, Some(5), CreateTopicsRequest -> CreateTopicsResponse;
    DeleteTopics = 20, 0..=6, Some(4), DeleteTopicsRequest -> DeleteTopicsResponse;
    DeleteRecords = 21, 0..=2, Some(2), DeleteRecordsRequest -> DeleteRecordsResponse;
    InitProducerId = 22, 0..=5, Some(2), InitProducerIdRequest -> InitProducerIdResponse;
    OffsetForLeaderEpoch = 23, 2..=4, Some(4), OffsetForLeaderEpochRequest -> OffsetForLeaderEpochResponse;
    AddPartitionsToTxn = 24, 0..=3, Some(3), AddPartitionsToTxnRequest -> AddPartitionsToTxnResponse;
    AddOffsetsToTxn = 25, 0..=3, Some(3), AddOffsetsToTxnRequest -> AddOffsetsToTxnResponse;
    EndTxn = 26, 0..=5, Some(3), EndTxnRequest -> EndTxnResponse;
    TxnOffsetCommit = 28, 0..=5, Some(3), TxnOffsetCommitRequest -> TxnOffsetCommitResponse;
    DescribeAcls = 29, 0..=3, Some(2), DescribeAclsRequest -> DescribeAclsResponse;
    CreateAcls = 30, 0..=3, Some(2), CreateAclsRequest -> CreateAclsResponse;
    DeleteAcls = 31, 0..=3, Some(2), DeleteAclsRequest -> DeleteAclsResponse;
    DescribeConfigs = 32, 0..=4, Some(4), DescribeConfigsRequest -> DescribeConfigsResponse;
    AlterConfigs = 33, 0..=2, Some(2), AlterConfigsRequest -> AlterConfigsResponse;
    DescribeLogDirs = 35, 0..=4, Some(2), DescribeLogDirsRequest -> DescribeLogDirsResponse;
    SaslAuthenticate = 36, 0..=2, Some(2), SaslAuthenticateRequest -> SaslAuthenticateResponse;
    CreatePartitions = 37, 0..=3, Some(2), CreatePartitionsRequest -> CreatePartitionsResponse;
    DeleteGroups = 42, 0..=2, Some(2), DeleteGroupsRequest -> DeleteGroupsResponse;
    ElectLeaders = 43, 0..=2, Some(2), ElectLeadersRequest -> ElectLeadersResponse;
    IncrementalAlterConfigs = 44, 0..=1, Some(1), IncrementalAlterConfigsRequest -> AlterConfigsResponse;
    AlterPartitionReassignments = 45, 0..=1, Some(0), AlterPartitionReassignmentsRequest -> AlterPartitionReassignmentsResponse;
    ListPartitionReassignments = 46, 0..=0, Some(0), ListPartitionReassignmentsRequest -> ListPartitionReassignmentsResponse;
    OffsetDelete = 47, 0..=0, None, OffsetDeleteRequest -> OffsetDeleteResponse;
    DescribeClientQuotas = 48, 0..=1, Some(1), DescribeClientQuotasRequest -> DescribeClientQuotasResponse;
    AlterClientQuotas = 49, 0..=1, Some(1), AlterClientQuotasRequest -> AlterClientQuotasResponse;
    DescribeUserScramCredentials = 50, 0..=0, Some(0), DescribeUserScramCredentialsRequest -> DescribeUserScramCredentialsResponse;
    AlterUserScramCredentials = 51, 0..=0, Some(0), AlterUserScramCredentialsRequest -> AlterUserScramCredentialsResponse;
    DescribeQuorum = 55, 0..=2, Some(0), DescribeQuorumRequest -> DescribeQuorumResponse;
    DescribeCluster = 60, 0..=1, Some(0), DescribeClusterRequest -> DescribeClusterResponse;
    DescribeProducers = 61, 0..=0, Some(0), DescribeProducersRequest -> DescribeProducersResponse;
    DescribeTransactions = 65, 0..=0, Some(0), DescribeTransactionsRequest -> DescribeTransactionsResponse;
    ListTransactions = 66, 0..=1, Some(0), ListTransactionsRequest -> ListTransactionsResponse;
    ConsumerGroupHeartbeat = 68, 0..=1, Some(0), ConsumerGroupHeartbeatRequest -> ConsumerGroupHeartbeatResponse;
    ConsumerGroupDescribe = 69, 0..=1, Some(0), ConsumerGroupDescribeRequest -> ConsumerGroupDescribeResponse;
    ListConfigResources = 74, 0..=1, Some(0), ListConfigResourcesRequest -> ListConfigResourcesResponse;
    DescribeTopicPartitions = 75, 0..=0, Some(0), DescribeTopicPartitionsRequest -> DescribeTopicPartitionsResponse;
    ShareGroupHeartbeat = 76, 1..=1, Some(0), ShareGroupHeartbeatRequest -> ShareGroupHeartbeatResponse;
    ShareGroupDescribe = 77, 1..=1, Some(0), ShareGroupDescribeRequest -> ShareGroupDescribeResponse;
    ShareFetch = 78, 1..=2, Some(0), ShareFetchRequest -> ShareFetchResponse;
    ShareAcknowledge = 79, 1..=2, Some(0), ShareAcknowledgeRequest -> ShareAcknowledgeResponse;
    DescribeShareGroupOffsets = 90, 0..=1, Some(0), DescribeShareGroupOffsetsRequest -> DescribeShareGroupOffsetsResponse;
    AlterShareGroupOffsets = 91, 0..=0, Some(0), AlterShareGroupOffsetsRequest -> AlterShareGroupOffsetsResponse;
    DeleteShareGroupOffsets = 92, 0..=0, Some(0), DeleteShareGroupOffsetsRequest -> DeleteShareGroupOffsetsResponse;
}
