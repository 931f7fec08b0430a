//! Versions, brokers and partition leaders.

use crate::{Code, Uuid, declare::messages};

/// The value of a field of authorized operations that is not provided.
const NO_OPERATIONS: i32 = i32::MIN;

messages! {
    ApiVersionsRequest { software_name: String [3..], software_version: String [3..] }
    ApiVersionsResponse { error: Code, apis: Vec<ApiRange>, throttle_ms: i32 [1..] }
    [tagged
        0 supported_features: Vec<SupportedFeature> = Vec::new(),
        1 finalized_features_epoch: i64 = -1,
        2 finalized_features: Vec<FinalizedFeature> = Vec::new()
    ]
    ApiRange { key: i16, min: i16, max: i16 }
    SupportedFeature { name: String, min: i16, max: i16 }
    FinalizedFeature { name: String, max: i16, min: i16 }

    MetadataRequest {
        topics: Option<Vec<MetadataTopicRef>>,
        allow_auto_topic_creation: bool [4..] = true,
        include_cluster_operations: bool [8..=10],
        include_topic_operations: bool [8..],
    }
    MetadataTopicRef { id: Uuid [10..], name: Option<String> }
    MetadataResponse {
        throttle_ms: i32 [3..],
        brokers: Vec<MetadataBroker>,
        cluster_id: Option<String> [2..],
        controller: i32 [1..] = -1,
        topics: Vec<MetadataTopic>,
        cluster_operations: i32 [8..=10] = NO_OPERATIONS,
    }
    MetadataBroker { id: i32, host: String, port: i32, rack: Option<String> [1..] }
    MetadataTopic {
        error: Code,
        name: Option<String>,
        id: Uuid [10..],
        internal: bool [1..],
        partitions: Vec<MetadataPartition>,
        operations: i32 [8..] = NO_OPERATIONS,
    }
    MetadataPartition {
        error: Code,
        index: i32,
        leader: i32,
        leader_epoch: i32 [7..] = -1,
        replicas: Vec<i32>,
        in_sync: Vec<i32>,
        offline: Vec<i32> [5..],
    }

    DescribeClusterRequest { include_operations: bool, endpoint_type: i8 [1..] = 1 }
    DescribeClusterResponse {
        throttle_ms: i32,
        error: Code,
        message: Option<String>,
        endpoint_type: i8 [1..] = 1,
        cluster_id: String,
        controller: i32 = -1,
        brokers: Vec<ClusterBroker>,
        operations: i32 = NO_OPERATIONS,
    }
    ClusterBroker { id: i32, host: String, port: i32, rack: Option<String> }

    FindCoordinatorRequest { key: String [0..=3], key_type: i8 [1..], keys: Vec<String> [4..] }
    FindCoordinatorResponse {
        throttle_ms: i32 [1..],
        error: Code [0..=3],
        message: Option<String> [1..=3],
        broker: i32 [0..=3],
        host: String [0..=3],
        port: i32 [0..=3],
        coordinators: Vec<FoundCoordinator> [4..],
    }
    FoundCoordinator { key: String, broker: i32 = -1, host: String, port: i32 = -1, error: Code, message: Option<String> }
}
