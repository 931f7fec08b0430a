//! The replicas and leaders of partitions, and the members of the quorum.

use super::TopicPartitions;
use crate::{Code, Nullable, Uuid, declare::messages};

messages! {
    DescribeTopicPartitionsRequest {
        topics: Vec<TopicToDescribe>,
        partition_limit: i32,
        cursor: Nullable<PartitionCursor>,
    }
    TopicToDescribe { name: String }
    PartitionCursor { topic: String, index: i32 }
    DescribeTopicPartitionsResponse { throttle_ms: i32, topics: Vec<PagedTopic>, next: Nullable<PartitionCursor> }
    PagedTopic {
        error: Code,
        name: Option<String>,
        id: Uuid,
        internal: bool,
        partitions: Vec<PagedPartition>,
        operations: i32 = i32::MIN,
    }
    PagedPartition {
        error: Code,
        index: i32,
        leader: i32,
        leader_epoch: i32,
        replicas: Vec<i32>,
        in_sync: Vec<i32>,
        eligible_leaders: Vec<i32>,
        last_eligible_leaders: Vec<i32>,
        offline: Vec<i32>,
    }

    AlterPartitionReassignmentsRequest {
        timeout_ms: i32,
        allow_factor_change: bool [1..] = true,
        topics: Vec<TopicReassignment>,
    }
    TopicReassignment { name: String, partitions: Vec<PartitionReassignment> }
    PartitionReassignment { index: i32, replicas: Option<Vec<i32>> }
    AlterPartitionReassignmentsResponse {
        throttle_ms: i32,
        allow_factor_change: bool [1..] = true,
        error: Code,
        message: Option<String>,
        topics: Vec<PlacedTopic>,
    }
    PlacedTopic { name: String, partitions: Vec<PlacedPartition> }
    PlacedPartition { index: i32, error: Code, message: Option<String> }

    ListPartitionReassignmentsRequest { timeout_ms: i32, topics: Option<Vec<TopicPartitions>> }
    ListPartitionReassignmentsResponse { throttle_ms: i32, error: Code, message: Option<String>, topics: Vec<MovingTopic> }
    MovingTopic { name: String, partitions: Vec<MovingPartition> }
    MovingPartition { index: i32, replicas: Vec<i32>, adding: Vec<i32>, removing: Vec<i32> }

    ElectLeadersRequest { election_type: i8 [1..], topics: Option<Vec<TopicPartitions>>, timeout_ms: i32 }
    ElectLeadersResponse { throttle_ms: i32, error: Code [1..], topics: Vec<PlacedTopic> }

    DescribeQuorumRequest { topics: Vec<QuorumTopicRef> }
    QuorumTopicRef { name: String, partitions: Vec<QuorumPartitionRef> }
    QuorumPartitionRef { index: i32 }
    DescribeQuorumResponse {
        error: Code,
        message: Option<String> [2..],
        topics: Vec<QuorumTopic>,
        nodes: Vec<QuorumNode> [2..],
    }
    QuorumTopic { name: String, partitions: Vec<QuorumPartition> }
    QuorumPartition {
        index: i32,
        error: Code,
        message: Option<String> [2..],
        leader: i32,
        leader_epoch: i32,
        high_watermark: i64,
        voters: Vec<QuorumReplica>,
        observers: Vec<QuorumReplica>,
    }
    QuorumReplica {
        id: i32,
        directory: Uuid [2..],
        log_end: i64,
        last_fetch_ms: i64 [1..] = -1,
        last_caught_up_ms: i64 [1..] = -1,
    }
    QuorumNode { id: i32, listeners: Vec<QuorumListener> }
    QuorumListener { name: String, host: String, port: u16 }
}
