//! Share groups (KIP-932).

use bytes::Bytes;

use super::{AssignmentById, NamedAssignment, PartitionsById, TopicPartitions};
use crate::{Code, Nullable, Records, Uuid, declare::messages};

messages! {
    ShareGroupHeartbeatRequest {
        group: String,
        member: String,
        epoch: i32,
        rack: Option<String>,
        topics: Option<Vec<String>>,
    }
    ShareGroupHeartbeatResponse {
        throttle_ms: i32,
        error: Code,
        message: Option<String>,
        member: Option<String>,
        epoch: i32,
        interval_ms: i32,
        assignment: Nullable<AssignmentById>,
    }

    ShareGroupDescribeRequest { groups: Vec<String>, include_operations: bool }
    ShareGroupDescribeResponse { throttle_ms: i32, groups: Vec<DescribedShareGroup> }
    DescribedShareGroup {
        error: Code,
        message: Option<String>,
        group: String,
        state: String,
        epoch: i32,
        assignment_epoch: i32,
        assignor: String,
        members: Vec<DescribedShareMember>,
        operations: i32 = i32::MIN,
    }
    DescribedShareMember {
        member: String,
        rack: Option<String>,
        epoch: i32,
        client_id: String,
        client_host: String,
        topics: Vec<String>,
        assignment: NamedAssignment,
    }

    ShareFetchRequest {
        group: String,
        member: String,
        session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32,
        max_records: i32,
        batch_size: i32,
        acquire_mode: i8 [2..],
        is_renewal: bool [2..],
        topics: Vec<ShareTopic>,
        forgotten: Vec<PartitionsById>,
    }
    ShareTopic { id: Uuid, partitions: Vec<SharePartition> }
    SharePartition { index: i32, acknowledgements: Vec<Acknowledgements> }
    Acknowledgements { first_offset: i64, last_offset: i64, kinds: Vec<i8> }
    ShareFetchResponse {
        throttle_ms: i32,
        error: Code,
        message: Option<String>,
        lease_ms: i32,
        topics: Vec<AcquiredTopic>,
        brokers: Vec<ShareEndpoint>,
    }
    AcquiredTopic { id: Uuid, partitions: Vec<AcquiredPartition> }
    AcquiredPartition {
        index: i32,
        error: Code,
        message: Option<String>,
        acknowledge_error: Code,
        acknowledge_message: Option<String>,
        leader: ShareLeader,
        records: Records,
        acquired: Vec<AcquiredRange>,
    }
    AcquiredRange { first_offset: i64, last_offset: i64, deliveries: i16 }
    ShareLeader { id: i32 = -1, epoch: i32 = -1 }
    ShareEndpoint { id: i32, host: String, port: i32, rack: Option<String> }

    ShareAcknowledgeRequest {
        group: String,
        member: String,
        session_epoch: i32,
        is_renewal: bool [2..],
        topics: Vec<ShareTopic>,
    }
    ShareAcknowledgeResponse {
        throttle_ms: i32,
        error: Code,
        message: Option<String>,
        lease_ms: i32 [2..],
        topics: Vec<AcknowledgedTopic>,
        brokers: Vec<ShareEndpoint>,
    }
    AcknowledgedTopic { id: Uuid, partitions: Vec<AcknowledgedPartition> }
    AcknowledgedPartition { index: i32, error: Code, message: Option<String>, leader: ShareLeader }

    DescribeShareGroupOffsetsRequest { groups: Vec<ShareOffsetsQuery> }
    ShareOffsetsQuery { group: String, topics: Option<Vec<TopicPartitions>> }
    DescribeShareGroupOffsetsResponse { throttle_ms: i32, groups: Vec<ShareOffsetsOfGroup> }
    ShareOffsetsOfGroup { group: String, topics: Vec<ShareOffsetsOfTopic>, error: Code, message: Option<String> }
    ShareOffsetsOfTopic { name: String, id: Uuid, partitions: Vec<ShareOffsetOfPartition> }
    ShareOffsetOfPartition {
        index: i32,
        start_offset: i64 = -1,
        leader_epoch: i32 = -1,
        lag: i64 [1..] = -1,
        error: Code,
        message: Option<String>,
    }
    // Tidemill's own fields, which only a mirror gets.
    [tagged
        10_000 settled: Bytes = Bytes::new(),
        10_001 has_more_settled: bool = bool::default()
    ]

    AlterShareGroupOffsetsRequest { group: String, topics: Vec<ShareStartsOfTopic> }
    ShareStartsOfTopic { name: String, partitions: Vec<ShareStart> }
    ShareStart { index: i32, start_offset: i64 }
    AlterShareGroupOffsetsResponse {
        throttle_ms: i32,
        error: Code,
        message: Option<String>,
        topics: Vec<AlteredShareTopic>,
    }
    AlteredShareTopic { name: String, id: Uuid, partitions: Vec<AlteredSharePartition> }
    AlteredSharePartition { index: i32, error: Code, message: Option<String> }

    DeleteShareGroupOffsetsRequest { group: String, topics: Vec<ShareTopicName> }
    ShareTopicName { name: String }
    DeleteShareGroupOffsetsResponse {
        throttle_ms: i32,
        error: Code,
        message: Option<String>,
        topics: Vec<DeletedShareTopic>,
    }
    DeletedShareTopic { name: String, id: Uuid, error: Code, message: Option<String> }
}
